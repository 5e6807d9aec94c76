//! The keys that Collective itself stores in the database, beside the attributes of users.
//!
//! All but `action.` begin with `!`, which no attribute name can. They are part of the storage format.
//!
//! | key | stored on | value |
//! |---|---|---|
//! | [`PRESENT`] | node, group | marks that the entity exists |
//! | [`NAME`] | node, group | its name, if that is not its ID, and then the name before |
//! | [`LAST_HOLDER`], [`GONE`] | a name, used as an ID | what remains of the last entity with this name |
//! | [`REMOVING`] | node, group | the command that has announced its removal; see `removal.rs` |
//! | [`MOVED`] | group | a counter of changes to its nodes |
//! | [`RENAMED_FROM`], [`RENAMED_TO`], [`FORMERLY`] | node, group | written by release 0.3; see `migration.rs` |
//! | [`EDITS`], [`NAME_FLAG`] | node; settings | written by release 0.3; see `migration.rs` |
//! | [`FORMAT`] | settings | `2` once the migration is complete |
//! | [`collective_types::manager_record::ManagerRecord::ATTRIBUTE`] | node | the manager and its fencing token |
//! | [`RESERVATION_PREFIX`], [`STATE_PREFIX`], [`SERVICE_FAILURES`] | node | JSON |
//! | `!assignment`; `!assignment-met` | node, group; node | the label of a command; see `assignment_records.rs` |
//! | `!secret-routes` | a removed node | a digest of its secret routes; see `secret_routes.rs` in the planner |
//! | `!bmc-password` | a removed node | JSON: its encrypted BMC password; see `credentials.rs` in the planner |
//! | `!ssh-authority` | a removed node or group | its encrypted SSH authority; see `credentials.rs` in the planner |
//! | `!bmc-move`, `!bmc-pending` | a removed node | the moves of its BMC; see `moved_bmcs.rs` in the planner |
//! | `!deployment-cancelled` | node | the jobs that it was withdrawn from; see `jobs/record.rs` |
//! | [`ADOPTED`](collective_nodes::identity::ADOPTED) | node | marks that it has adopted a discovered machine |
//! | [`SERVICES_STOPPED`] | node | a term of the fencing token |
//! | [`DEPLOYMENT`], [`DEPLOYMENT_PROGRESS`], [`LAST_BOOT`] | node | JSON |
//! | [`BOOT_STARTED`], [`TRUSTED_HOST_KEY`] | node | milliseconds since 1970; a public SSH key |
//! | [`PIN_EXCEPTION`], [`ADDRESSES_SINCE`] | node | JSON |
//! | [`BOOT_ENDED`] | node | the hash of a boot's ticket |
//! | `!revision-assigned`, `!revision-good`, `!erase-consent`, `!private-files` | node | JSON |
//! | `!revision-rejected`; `!before-removal` | node; a removed node | JSON |
//! | `!profile-changes/NAME`, `!profile-changes/NAME/groups/HASH` | settings | JSON |
//! | `!job`, `!job/...` | a name that begins with [`JOB_PREFIX`](super::JOB_PREFIX) | JSON; see `jobs/record.rs` |
//! | [`PROFILE_VERSION_PREFIX`], [`LEASE_PREFIX`] | settings | JSON |
//! | `!profile-before-staging/NAME` | settings | a version of the profile |
//! | [`PROFILE_PREFIX`], [`BOOT_SERVER_PREFIX`] | settings | JSON; addresses, separated by spaces |
//! | [`REQUESTER`] | beside the values of a change | see [`Requester`](super::Requester) |
//! | [`ACTION_PREFIX`], [`HOOK_PREFIX`] | settings | the text of the file |
//! | [`RIGHT_PREFIX`], [`INVITE_PREFIX`] | settings | a grant; an invitation |
//! | `!replaces/INVITATION` | settings | the ID of the member that the invitation replaces |
//! | `!restore-proof/MEMBER` | settings | CBOR in hexadecimal; see `restore_proof.rs` in the core |
//! | [`TOKEN_PREFIX`] | settings | a line of JSON, then a line for each right |
//! | [`TOKEN_OWNER_PREFIX`] | settings | JSON |
//! | [`SITE_MERGED_PREFIX`] | settings | when the site whose name follows last merged its changes |
//! | [`LOST_SITE_PREFIX`], [`LOST_SITE_MEMBER_PREFIX`] | settings | a part of a noderange; the name of a site |
//! | [`SITE_RETURN_PREFIX`] | settings | the name of a site, and an epoch; see `sites/lost.rs` in the planner |
//! | [`PLACEMENT_BEFORE_WAITING`] | node | JSON; see `sites/waiting.rs` in the planner |
//! | [`REVOCATIONS`], [`SITE_REVOCATION_PREFIX`] | settings | recent revocations; the last one that a site has |
//! | `!retention/...` | settings | a decimal number; see `retention.rs` |
//! | `!audit-restored` | settings | the ID of the member that last restored audit records, and a logical time |
//! | [`IMPORT_PREFIX`] | settings | JSON |
//! | [`DATA_KEY`], [`DATA_KEY_RENEWAL`] | settings | the encryption keys for secrets |
//! | [`IDEAL_VOTERS`], [`REPLACE_VOTER_AFTER`], [`LAST_INDEX`] | settings | a decimal number |
//! | [`DRAIN_PREFIX`], [`STANDBY_PREFIX`] | settings | a flag for the member whose ID follows |
//! | [`NONVOLUNTEER_PREFIX`], [`ORDERED_VOTER_PREFIX`] | settings | a flag for the member whose ID follows |

/// The name of a node or group. A put of this key renames it.
pub const NAME: &str = "!name";
/// The ID of the node or group that had a name last, unless that is the name itself.
pub const LAST_HOLDER: &str = "!last-holder";
/// Marks the name of a node that is gone, if the name would now select other nodes.
pub const GONE: &str = "!gone";
/// Announces the removal of a node or group.
pub const REMOVING: &str = "!removing";
/// The document format, once the data of earlier releases is migrated.
pub const FORMAT: &str = "!format";
/// The previous name of a node or group that release 0.3 renamed by copying it.
pub const RENAMED_FROM: &str = "!renamed-from";
/// The new name, stored under the old name that a rename freed.
pub const RENAMED_TO: &str = "!renamed-to";
/// The last names of a node or group, each with the definition that its rename ended.
pub const FORMERLY: &str = "!formerly";
/// The groups that a node joined and left last, so that concurrent edits of the list can be merged.
pub const EDITS: &str = "!edits";
/// How often nodes joined or left a group. It outlives the group.
pub const MOVED: &str = "!moved";
/// The prefix of a node's reservations. Each owner has a key, so that none replaces the reservation of another.
pub const RESERVATION_PREFIX: &str = "!reserved/";
/// The prefix of a node's monitored states. The name of the monitor follows.
pub const STATE_PREFIX: &str = "!state/";
/// The term of the last manager that stopped all services of the node before releasing it.
pub const SERVICES_STOPPED: &str = "!stopped";
/// The members from which the node has recently failed over because of a service.
pub const SERVICE_FAILURES: &str = "!service-failures";
/// The last OS deployment of a node.
pub const DEPLOYMENT: &str = "!deployment";
/// The starts and notes of that deployment's installer.
pub const DEPLOYMENT_PROGRESS: &str = "!deployment-progress";
/// The last boot of a diskless profile, or the first boot of an image that was written to a disk.
pub const LAST_BOOT: &str = "!last-boot";
/// When the collective last started a boot of the node. It authorizes only the first host key that the boot reports.
pub const BOOT_STARTED: &str = "!boot-started";
/// The last diskless boot that the reset of a job has ended.
pub const BOOT_ENDED: &str = "!boot-ended";
/// The last SSH host key that a trusted boot has reported.
pub const TRUSTED_HOST_KEY: &str = "!trusted-host-key";
/// The host key of a node with a pinned TPM that was trusted without a proof.
pub const PIN_EXCEPTION: &str = "!pin-exception";
/// The last order about the revision of a node.
pub const ASSIGNED_REVISION: &str = "!revision-assigned";
/// The last revision that was good on a node before its present boot.
pub const GOOD_REVISION: &str = "!revision-good";
/// The revisions that have failed a check on a node.
pub const REJECTED_REVISIONS: &str = "!revision-rejected";
/// The machine and the disks that a job may erase.
pub const ERASE_CONSENT: &str = "!erase-consent";
/// The images and overlays whose private files a node is denied, or may get again.
pub const PRIVATE_FILES: &str = "!private-files";
/// Since when a node has had the IP addresses that a write has left as they were, if it shares any.
pub const ADDRESSES_SINCE: &str = "!addresses-since";
/// Who requested a change.
pub const REQUESTER: &str = "!requester";

/// The prefix of shared actions. The name of the action follows.
pub const ACTION_PREFIX: &str = "action.";
/// The prefix of shared hooks. The name of the hook follows.
pub const HOOK_PREFIX: &str = "!hook/";
/// The prefix of OS profiles. The name of the profile follows.
pub const PROFILE_PREFIX: &str = "!profile/";
/// The prefix of the other versions of OS profiles. The name of the profile, a slash and the version or `staged`
/// follow.
pub const PROFILE_VERSION_PREFIX: &str = "!profile-version/";
/// The prefix of the version that nodes boot until a staged one is deployed to them. The name of the profile follows.
pub const PROFILE_BEFORE_STAGING_PREFIX: &str = "!profile-before-staging/";
/// The prefix of the numbers of the changes of a profile. Its name follows.
pub const PROFILE_CHANGES_PREFIX: &str = "!profile-changes/";
/// The prefix of the reservations of temporary addresses. The address follows.
pub const LEASE_PREFIX: &str = "!lease/";
/// The prefix of the addresses of boot services. The ID of the member follows, and `/networks` for its networks and
/// pools.
pub const BOOT_SERVER_PREFIX: &str = "!boot/";
/// The prefix of granted rights.
pub const RIGHT_PREFIX: &str = "!right/";
/// The prefix of API tokens. The name of the token follows.
pub const TOKEN_PREFIX: &str = "!token/";
/// The prefix of the changes that members have seen in the account of a token's owner. The name of the token follows.
pub const TOKEN_OWNER_PREFIX: &str = "!token-owner/";
/// The prefix of the groups and attributes that imports of a file have covered. A digest of the file name follows.
pub const IMPORT_PREFIX: &str = "!import/";
/// The prefix of invitations. The ID of the invitation follows.
pub const INVITE_PREFIX: &str = "!invite/";
/// The prefix of the member that an invitation replaces. The ID of the invitation follows.
pub const REPLACES_PREFIX: &str = "!replaces/";
/// The prefix of the proofs that stop a restored member. The ID of the member follows.
pub const RESTORE_PROOF_PREFIX: &str = "!restore-proof/";
/// The ID of the current data key. The settings of all data keys begin with this name.
pub const DATA_KEY: &str = "!secrets";
/// Exists while older secrets are being encrypted again with the current data key.
pub const DATA_KEY_RENEWAL: &str = "!secrets-renewal";
/// The last `id.index` that was assigned automatically.
pub const LAST_INDEX: &str = "!last-index";
/// The prefix of the retention settings.
pub const RETENTION_PREFIX: &str = "!retention/";
/// The number of days for which the history is kept.
pub const HISTORY_DAYS: &str = "!retention/history-days";
/// The number of days for which the audit log is kept.
pub const AUDIT_LOG_DAYS: &str = "!retention/audit-log-days";
/// The size limit of each series of the audit log.
pub const AUDIT_LOG_MIB: &str = "!retention/audit-log-mib";
/// Changes when a member has restored audit records, so that the others copy them.
pub const AUDIT_RESTORED: &str = "!audit-restored";
/// The desired number of voters.
pub const IDEAL_VOTERS: &str = "!voters/ideal";
/// The number of seconds after which a dead voter is replaced.
pub const REPLACE_VOTER_AFTER: &str = "!voters/replace-after";
/// The prefix of the flag with which a member of release 0.3 announces a rename or removal.
pub const NAME_FLAG: &str = "!naming/";
/// The prefix of the flag of a draining member.
pub const DRAIN_PREFIX: &str = "!drain/";
/// The prefix of the flag of a member on standby, which lost its vote because there were enough voters.
pub const STANDBY_PREFIX: &str = "!voters/bench/";
/// The prefix of the flag of a member that does not want a vote.
pub const NONVOLUNTEER_PREFIX: &str = "!voters/stay-out/";
/// The prefix of the flag of a member that votes by an administrator's order, whatever its own configuration says.
pub const ORDERED_VOTER_PREFIX: &str = "!voters/asked/";

/// Returns whether a key describes a name, and not the entity that is stored under that name.
pub(crate) fn belongs_to_name(key: &str) -> bool {
    matches!(key, LAST_HOLDER | GONE)
}
/// The prefix of the time at which a site last merged its changes after a partition. Its name follows.
pub const SITE_MERGED_PREFIX: &str = "!site-merged/";
/// The revocations that a site may lack. Each line has a rising number, a space and a description.
pub const REVOCATIONS: &str = "!revocations";
/// The prefix of the number of the last revocation that a site has. Its name follows.
pub const SITE_REVOCATION_PREFIX: &str = "!site-revocation/";
/// The prefix of the node names of a lost site. Its name, a slash and the number of the part follow.
pub const LOST_SITE_PREFIX: &str = "!lost-site/";
/// The prefix of the lost site to which a member belongs. The name of the member follows.
pub const LOST_SITE_MEMBER_PREFIX: &str = "!lost-site-member/";
/// The prefix of the site to which a replaced member returns. The name of the member follows.
pub const SITE_RETURN_PREFIX: &str = "!site-return/";
/// The own candidates and manager that a node had before it began to wait for its site.
pub const PLACEMENT_BEFORE_WAITING: &str = "!before-waiting";
