//! Formats counts for messages, such as `1 node` and `2 nodes`.

/// Formats a count: `1 node`, `2 nodes`.
pub fn count(number: usize, thing: &str) -> String {
    format!("{number} {thing}{}", if number == 1 { "" } else { "s" })
}

/// Lists names with their numbers, the highest first, and counts those beyond a line: `id.serial (40), groups (2)`.
pub fn tally(numbers: impl IntoIterator<Item = (impl std::fmt::Display, usize)>) -> String {
    const NAMED_MAX: usize = 6;
    let mut numbers: Vec<_> = numbers.into_iter().collect();
    numbers.sort_by_key(|(_, number)| std::cmp::Reverse(*number));
    let named = numbers.iter().take(NAMED_MAX).map(|(name, number)| format!("{name} ({number})"));
    let others: usize = numbers.iter().skip(NAMED_MAX).map(|(_, number)| number).sum();
    named.chain((others > 0).then(|| format!("others ({others})"))).collect::<Vec<_>>().join(", ")
}
