//! The election of a manager for each node.

pub use collective_planner::placement::election::{
    By, Candidate, Candidates, ElectionInput, ElectionResult, Exclusion, Expressions, FailBack, FencingToken, Home,
    ManagerRecord, Policy, Ranked, Reason, RecordError, elect, elect_manager, highest, score,
};
