//! The value of an attribute, which may be an expression. Written as a literal, it must stand for itself.

#![no_main]

use collective::nodes::expression::Expression;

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
        let read = Expression::parse(&literal).map(|parsed| parsed.map_or(Some(literal.clone()), |it| it.text()));
        assert_eq!(read, Ok(Some(text.to_owned())));
    }
});
