//! The names of simulated members. The simulator refers to a member by its index, which is that of its host.

pub(crate) use crate::notation::names::name;

/// Lists members for a sentence: `a, b and c`, or `nobody`.
pub(crate) fn names(members: &[usize]) -> String {
    match members {
        [] => "nobody".to_owned(),
        [only] => name(*only),
        [others @ .., last] => {
            let others: Vec<_> = others.iter().map(|member| name(*member)).collect();
            format!("{} and {}", others.join(", "), name(*last))
        }
    }
}
