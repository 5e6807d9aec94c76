//! Fuzzes attribute expressions. Any text that is escaped as a literal must evaluate to itself.

#![no_main]

use collective_nodes::expression::Expression;

libfuzzer_sys::fuzz_target!(|text: &str| {
    if let Ok(Some(expression)) = Expression::parse(text).map_err(|error| error.to_string()) {
        expression.attributes();
        for (node, value) in
            [("r2u07", Some("12")), ("n99999999999999999999999999999999999999", Some("äb")), ("x", None)]
        {
            let _ =
                expression.evaluate(node, &mut |_| Ok(value.map(Into::into))).map_err(|failure| failure.to_string());
        }
        let literal = Expression::literal(text.to_owned());
        // It may have become too long.
        let Ok(literal) = Expression::parse(&literal) else { return };
        let literal = literal.expect("double braces are no plain text");
        if let Ok(value) = literal.evaluate("n1", &mut |_| Ok(None)) {
            assert_eq!(value, text);
        }
    }
});
