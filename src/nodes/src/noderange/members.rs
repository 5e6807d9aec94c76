//! Selects members by a noderange, such as the candidates of a node.
//!
//! The event loop evaluates these noderanges, and any user who may edit a node can store one. The work therefore
//! depends only on the number of terms and of members, and never on how many names a range stands for.

use std::collections::BTreeSet;

use collective_types::name::MemberName;

use super::evaluate::{Reading, test_names};
use super::{NoderangeError, parse_restricted};

/// What a list of members selects.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SelectedMembers {
    /// The members without duplicates, in the order of the list.
    pub members: Vec<MemberName>,
    /// The first names in the list that belong to no member.
    pub unknown: Vec<String>,
}

/// Returns the members that a list selects.
///
/// # Errors
/// The same as [`parse_restricted`]. Such a list selects no member.
pub fn select_members(list: &str, members: &BTreeSet<MemberName>) -> Result<SelectedMembers, NoderangeError> {
    evaluate(list, members, Reading::Full)
}

/// Returns the members whose names a list spells out, alone or in a range. A list with a pattern spells out none.
pub fn spelled_members(list: &str, members: &BTreeSet<MemberName>) -> Vec<MemberName> {
    evaluate(list, members, Reading::Spelled).unwrap_or_default().members
}

fn evaluate(list: &str, members: &BTreeSet<MemberName>, reading: Reading) -> Result<SelectedMembers, NoderangeError> {
    let found = test_names(&parse_restricted(list)?, members, reading)?;
    let members = found.names.iter().filter_map(|name| MemberName::new(name).ok()).collect();
    Ok(SelectedMembers { members, unknown: found.unknown })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::super::{NoderangeProblem, expand_lenient, expand_names, parse};
    use super::*;

    fn members() -> BTreeSet<MemberName> {
        let names = ["m1", "m2", "m02", "m11", "m111", "m300", "m1x2", "m12x2", "m99999"];
        names.into_iter().map(|name| MemberName::new(name).expect("a name")).collect()
    }

    fn texts(members: &[MemberName]) -> Vec<&str> {
        members.iter().map(MemberName::as_str).collect()
    }

    #[test]
    fn large_ranges_select_members_without_being_expanded() {
        // Expanded, this would be a hundred million names.
        let list = format!("m99999,m1-m99999{}", ",-x1-x99999".repeat(1_000));
        assert_eq!(expand_lenient(&parse(&list).expect("valid"), &members()).ok(), None);

        let found = select_members(&list, &members()).expect("members");
        assert_eq!(texts(&found.members), ["m99999", "m1", "m2", "m11", "m111", "m300"]);
        assert_eq!(found.unknown[..2], ["m3", "m4"]);
        assert_eq!(spelled_members(&list, &members()), found.members);
    }

    #[test]
    fn groups_and_patterns_spell_out_no_member() {
        for (list, spelled) in [("everything,m2", &["m2"][..]), ("all", &[]), ("~^m,m2", &[]), ("@everything,m2", &[])]
        {
            assert_eq!(texts(&spelled_members(list, &members())), spelled, "{list}");
            assert_eq!(select_members(list, &members()).expect(list).members.len(), members().len(), "{list}");
        }
    }

    #[test]
    fn a_list_is_refused_just_beyond_its_limits() {
        let repeated = |term, count| vec![term; count].join(",");
        for (allowed, refused) in [
            (repeated("m1", 1_024), repeated("m1", 1_025)),
            (repeated("~^m\\w+$", 8), repeated("~^m", 9)),
            ("m[1-1000,-5]".to_owned(), "m[1-1024,-5]".to_owned()),
            ("~(?i)M1".to_owned(), "~(?iu)M1".to_owned()),
            ("~m[a-z0-9]{1,62}".to_owned(), "~(m{99}){99}".to_owned()),
            ("~m[[:digit:]]".to_owned(), "~m\\pN".to_owned()),
        ] {
            assert!(!select_members(&allowed, &members()).expect(&allowed).members.is_empty(), "{allowed}");
            assert!(select_members(&refused, &members()).is_err(), "{refused}");
        }
        let long_names = format!("m1,-{}[1-99990]", "a".repeat(4_000));
        let refusal = select_members(&long_names, &members()).expect_err("too long");
        assert_eq!(refusal.problem, NoderangeProblem::NameTooLong);
    }

    proptest! {
        #[test]
        fn testing_the_members_agrees_with_expanding_the_list(terms in proptest::collection::vec(
            (
                ",|,-|@",
                "m(\\[(1|02|11|1-12|01-20|2-30:2|1,-1,3)(,1|,0-3)?\\]){1,2}(x2|0)?|m1-m[1-3]00|m02\\+9|m1x1-m12x2|m2",
            ),
            1..5
        )) {
            // The first term uses up the lookups.
            let list = terms.iter().fold("x[1-300],m[1-2]".to_owned(), |list, (sign, term)| list + sign + term);
            let parsed = parse(&list).expect("valid");

            let found = select_members(&list, &members()).expect("members").members;
            prop_assert_eq!(texts(&found), expand_lenient(&parsed, &members()).expect("names").names, "{}", list);

            let mut spelled = expand_names(&parsed).expect("names");
            spelled.retain(|name| members().iter().any(|member| member.as_str() == name));
            let found = spelled_members(&list, &members());
            prop_assert_eq!(texts(&found), spelled, "{}", list);
        }
    }
}
