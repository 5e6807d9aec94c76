//! The election of a manager for each node.

pub use collective_protocols::election::{
    By, Candidate, Candidates, ElectionInput, ElectionResult, Exclusion, Expressions, FailBack, FencingToken, Home,
    ManagerRecord, Policy, Ranked, Reason, RecordError, elect, elect_manager, highest, score,
};
