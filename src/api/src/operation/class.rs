//! What the definition of an action says about one call of it.
//!
//! The daemon reports this to the core in an [`ActionResult`], because that event is released. Only this module knows
//! the encoding.

use crate::ActionResult;

/// The properties by which the core audits and schedules a call.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ActionClass {
    /// Whether it may change a machine.
    pub changes: bool,
    /// Whether it must not wait behind long actions.
    pub is_urgent: bool,
    /// Whether it is a BMC request, which mostly waits.
    pub is_light: bool,
    /// Whether it is a graceful shutdown, behind which no forced operation may wait.
    pub is_shutdown: bool,
    /// Whether it gets the address of the node's BMC.
    pub uses_bmc: bool,
}

impl ActionClass {
    /// The line for [`Self::is_urgent`].
    pub const URGENT: &str = "urgent";
    /// The line for [`Self::is_light`].
    pub const LIGHT: &str = "light";
    /// The line for [`Self::is_shutdown`].
    pub const SHUTDOWN: &str = "shutdown";
    /// The line for [`Self::uses_bmc`].
    const BMC: &str = "bmc";

    /// Writes it into the result of a classification.
    pub fn encode(self, result: ActionResult) -> ActionResult {
        let lines = [
            (Self::URGENT, self.is_urgent),
            (Self::LIGHT, self.is_light),
            (Self::SHUTDOWN, self.is_shutdown),
            (Self::BMC, self.uses_bmc),
        ];
        let output = lines.into_iter().filter(|(_, applies)| *applies).map(|(line, _)| line.to_owned()).collect();
        ActionResult { status: Some(i32::from(self.changes)), output, ..result }
    }

    /// Reads the result of a classification. If that has failed, the call counts as a change through the BMC,
    /// so that it is audited and checked.
    pub fn decode(result: &ActionResult) -> Self {
        let has = |word| result.output.iter().any(|line| line == word);
        Self {
            changes: result.status != Some(0),
            is_urgent: has(Self::URGENT),
            is_light: has(Self::LIGHT),
            is_shutdown: has(Self::SHUTDOWN),
            uses_bmc: has(Self::BMC) || result.status.is_none(),
        }
    }
}

#[cfg(test)]
mod tests {
    use collective_types::name::NodeName;

    use super::*;

    #[test]
    fn every_class_survives_its_encoding_and_a_failure_counts_as_a_change() {
        let blank = ActionResult::new(NodeName::new("n1").expect("a name"), None);
        for bits in 0..32 {
            let [changes, is_urgent, is_light, is_shutdown, uses_bmc] = [1, 2, 4, 8, 16].map(|bit| bits & bit != 0);
            let class = ActionClass { changes, is_urgent, is_light, is_shutdown, uses_bmc };
            assert_eq!(ActionClass::decode(&class.encode(blank.clone())), class);
        }
        assert!(ActionClass::decode(&blank).changes);
    }
}
