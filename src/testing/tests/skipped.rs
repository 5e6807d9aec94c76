//! Prints the tests that were skipped. Cargo runs packages in the order of their names, so this one comes last.

fn main() {
    let mut skipped = test_support::take_skipped();
    skipped.sort();
    match skipped.len() {
        0 => println!("No test was skipped."),
        count => println!("Skipped for lack of root or a tool ({count}):\n  {}", skipped.join("\n  ")),
    }
}
