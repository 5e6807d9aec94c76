//! The users of a Confluent dump, whose roles become rights.

/// A user of Confluent, or a group of users, with their role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UserRole {
    /// The name.
    pub name: String,
    /// Whether it is that of a group.
    pub is_group: bool,
    /// The role, in Confluent's word.
    pub role: String,
}

impl UserRole {
    /// Returns the warnings about users who may get more rights here than they had in Confluent.
    ///
    /// In Confluent only one role applies: the user's own, or else that of one group. Here rights add up. A dump does
    /// not say who is in which group.
    pub fn warnings(roles: &[Self]) -> Vec<String> {
        let groups: Vec<_> = roles.iter().filter(|role| role.is_group && role.rank().is_some()).collect();
        let mut warnings = Vec::new();
        for role in roles.iter().filter(|role| role.rank().is_some()) {
            let higher = groups.iter().filter(|group| group.rank() > role.rank());
            let higher: Vec<_> = higher.map(|group| format!("group:{}", group.name)).collect();
            if !higher.is_empty() {
                let who = if role.is_group { "a member of group" } else { "user" };
                warnings.push(format!(
                    "{who}:{} may get more rights than the Confluent role {} allowed, if also in {}: \
                        Collective combines the rights of all groups",
                    role.name,
                    role.role,
                    higher.join(" or ")
                ));
            }
        }
        if roles.iter().any(|role| role.role == "Monitor") {
            let warning = "the right `look` allows more than the Confluent role Monitor: it includes watching \
                    consoles and reading event logs and inventory";
            warnings.push(warning.to_owned());
        }
        warnings
    }

    /// Returns the rank of the role among those that become rights, the weakest first.
    fn rank(&self) -> Option<usize> {
        ["Monitor", "Operator", "Administrator"].iter().position(|role| *role == self.role)
    }
}
