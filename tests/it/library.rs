//! The released paths of the library that are aliases or re-exports, which the semver check cannot follow. If one of
//! them disappears, this file does not compile.

#![allow(deprecated, unused_imports)]

use collective::daemon::{Asked, machine::Home, persist::Kept};
use collective::nodes::inventory::{NODES_MAX, changes, reading_notes, shared_name_note};
use collective::nodes::{attributes::lineage, sought::Sought};
use collective::proto::core::{
    ActionResults, Answer, AnswerStream, OwnCopy, ReadFilter, RosterPlacement, Stored, members_of,
};
use collective::proto::document::{Chronicle, Past, PastPart, ReadPast};
use collective::proto::elastic::{Slot, Status, Step, VoterPolicy, next};
use collective::proto::election::{
    By, Candidate, Candidates, ElectionInput, ElectionResult, Exclusion, Expressions, FailBack, FencingToken,
    Home as _, ManagerRecord, Policy, Ranked, Reason, RecordError, elect, elect_manager, highest, score,
};
use collective::proto::event::{HeardAt, RequestId, RouteReport, Routes};
use collective::proto::planning::{PlanJob, PlanTask, Planned};
use collective::proto::request::{ReceiptLine, ReceiptQuery, ReceiptSearch};
use collective::proto::{attributes, count, expression, inventory, name, noderange, schema, secrets};
use collective::proto::{hooks::ToldEvent, parts::Parts};
use collective::store::{ReceiptLimits, Receipts};
use collective::tasks::spawn;

/// A program that depends only on `collective-client` can name the types in requests and responses.
mod through_the_client {
    use collective_client::api::{
        Actor, AttributeName, DumpKey, FileFormat, GroupName, Key, MemberName, NodeName, Owner, Reading, Replace, Role,
        SiteName, Subnet, Timing,
    };
}
