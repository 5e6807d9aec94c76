//! The table of all requests: what each needs, who may send it, what it does, and what its response reveals.
//!
//! `table/columns.rs` explains the columns. None has a default, and three of them demand code of the member; see
//! [`dispatch`](crate::dispatch). Other code reads the table through the methods in `properties.rs`.
//!
//! The OpenAPI description lists the names in this order. Programs construct `Attributes` and `DefineNodes` with
//! braces, so these two variants repeat the fields of their structs.

pub(crate) mod columns;
#[macro_use]
mod generate;

use crate::Target;

table! {
    // Request
    //     name                          needs    served_by asker   quorum member effect   response  dry_run load

    // The state of the members.
    Show
        => "show",                       Nothing, View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Status
        => "status",                     Nothing, View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Members(Members)
        => "members",                    Nothing, View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    View
        => "view",                       Nothing, View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Quorum(Quorum)
        => "quorum",                     Nothing, View,     Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Converge
        => "converge",                   Seat,    Skip,     Anyone, Whole, Any,   Reads,   Open,     Never,  Long;
    Ping(Ping)
        => "ping",                       Nothing, Skip,     Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;

    // Members and sites.
    Invite(Invite)
        => "invite",                     Seat,    Skip,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    Invites
        => "invites",                    Nothing, View,     Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    RevokeInvite(RevokeInvite)
        => "revoke-invite",              Nothing, Skip,     Admin,  Whole, Any,   Manages, Open,     Never,  Brief;
    Join(Join)
        => "join",                       Nothing, Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Init(Init)
        => "init",                       Nothing, View,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Gencert(Gencert)
        => "gencert",                    Nothing, Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Leave
        => "leave",                      Seat,    Skip,     Admin,  Whole, Own,   Writes,  Open,     Never,  Brief;
    Delete(Delete)
        => "delete",                     Seat,    Skip,     Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    SetRole(SetRole)
        => "set-role",                   Seat,    Skip,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    SetTiming(SetTiming)
        => "set-timing",                 Seat,    Skip,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    AddSite(AddSite)
        => "add-site",                   Seat,    Sites,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    ChangeSite(ChangeSite)
        => "change-site",                Seat,    Sites,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    EndSite(EndSite)
        => "end-site",                   Seat,    Sites,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    RenameMember(RenameMember)
        => "rename-member",              Seat,    Skip,     Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    SetAddresses(SetAddresses)
        => "set-addresses",              Nothing, Skip,     Admin,  Whole, Own,   Manages, Open,     Never,  Brief;
    Drain(Drain)
        => "drain",                      Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Shared actions and hooks.
    Actions
        => "actions",                    Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    ShareAction(ShareAction)
        => "share-action",               Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Check,  Brief;
    ShareHook(ShareHook)
        => "share-hook",                 Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Rights.
    Rights(Rights)
        => "rights",                     Nothing, Snapshot, Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    May(May)
        => "may",                        Nothing, View,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Preview(Preview)
        => "preview",                    Seat,    Preview,  Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Grant(Grant)
        => "grant",                      Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Revoke(Revoke)
        => "revoke",                     Seat,    Settings, Admin,  Whole, Any,   Revokes, Open,     Plan,   Brief;

    // Settings, logs and voters.
    RestoreSettings(RestoreSettings)
        => "restore-settings",           Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    Running(Running)
        => "running",                    Nothing, Skip,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Log(Log)
        => "log",                        Nothing, Skip,     Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    Voters(Voters)
        => "voters",                     Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Reading attributes. History queries load whole documents, so not every user may send them.
    Attributes {
        target: Target,
        #[serde(default)] names: Vec<String>,
        #[serde(default)] blame: bool,
        #[serde(default)] stale: bool
    }
        => "attributes",                 Quorum,  Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    AttributesAt(AttributesAt)
        => "attributes-at",              Read,    Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    Reveal(Reveal)
        => "reveal",                     Read,    Snapshot, Admin,  Site,  Any,   Exposes, Secrets,  Never,  Brief;

    // Backups and the audit log.
    SecretKeys
        => "secret-keys",                Quorum,  View,     Admin,  Whole, Any,   Exposes, Secrets,  Never,  Brief;
    Documents(Documents)
        => "documents",                  Read,    Snapshot, Admin,  Whole, Any,   Reads,   Secrets,  Never,  Brief;
    AuditFiles
        => "audit-files",                Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditFile(AuditFile)
        => "audit-file",                 Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    AuditRanges(AuditRanges)
        => "audit-ranges",               Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    RestoreAuditFile(RestoreAuditFile)
        => "restore-audit-file",         Nothing, Daemon,   Admin,  Whole, Own,   Manages, Open,     Never,  Large;
    FinishAuditRestore
        => "finish-audit-restore",       Seat,    Settings, Admin,  Whole, Own,   Writes,  Open,     Plan,   Brief;
    RestoreRevisions(RestoreRevisions)
        => "restore-revisions",          Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Large;
    Retention
        => "retention",                  Nothing, View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    SetRetention(SetRetention)
        => "set-retention",              Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    PastChanges(PastChanges)
        => "past-changes",               Nothing, Snapshot, Admin,  Whole, Asked, Reads,   Secrets,  Never,  Brief;

    // Changing attributes, and undoing that.
    History(History)
        => "history",                    Read,    Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    PlanUndo(PlanUndo)
        => "plan-undo",                  Seat,    Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Brief;
    Undo(Undo)
        => "undo",                       Seat,    Daemon,   Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    SetAttributes(SetAttributes)
        => "set-attributes",             Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    SetAttributesIf(SetAttributesIf)
        => "set-attributes-if",          Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    Conflicts(Conflicts)
        => "conflicts",                  Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;

    // Nodes and groups.
    ListNodes(ListNodes)
        => "list-nodes",                 Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    FindNodes(FindNodes)
        => "find-nodes",                 Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineNodes { nodes: String, #[serde(default)] assignments: Vec<String> }
        => "define-nodes",               Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RemoveNodes(RemoveNodes)
        => "remove-nodes",               Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;
    Renames
        => "renames",                    Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    RenameNode(RenameNode)
        => "rename-node",                Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Import(Import)
        => "import",                     Seat,    Daemon,   Admin,  Site,  Any,   Writes,  Open,     Flag,   Bulk;
    ListGroups(ListGroups)
        => "list-groups",                Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    OwnAttributes(OwnAttributes)
        => "own-attributes",             Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    GroupAttributes(GroupAttributes)
        => "group-attributes",           Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DeclaredInventory(DeclaredInventory)
        => "declared-inventory",         Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    DefineGroups(DefineGroups)
        => "define-groups",              Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RenameGroup(RenameGroup)
        => "rename-group",               Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RemoveGroups(RemoveGroups)
        => "remove-groups",              Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Flag,   Brief;

    // Managers.
    Managers(Managers)
        => "managers",                   Nothing, Managers, Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;
    Move(Move)
        => "move",                       Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    PlanBalance(PlanBalance)
        => "plan-balance",               Seat,    Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    HandOver(HandOver)
        => "hand-over",                  Seat,    Skip,     Admin,  Site,  Any,   Manages, Open,     Never,  Long;
    Expand(Expand)
        => "expand",                     Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    WhatIf(WhatIf)
        => "what-if",                    Nothing, Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;

    // A single member.
    At(At)
        => "at",                         Nothing, Skip,     Admin,  Whole, Any,   Reads,   Open,     Never,  Brief;
    Configuration
        => "configuration",              Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Private,  Never,  Brief;
    Events(Events)
        => "events",                     Nothing, View,     Anyone, Whole, Asked, Reads,   Filtered, Never,  Brief;

    // Actions, jobs, reservations and consoles.
    Run(Run)
        => "run",                        Seat,    Wait,     Admin,  Site,  Any,   Acts,    Open,     Never,  Long;
    SubmitJob(SubmitJob)
        => "submit-job",                 Seat,    Jobs,     Admin,  Site,  Any,   Writes,  Open,     Plan,   Large;
    Jobs(Jobs)
        => "jobs",                       Read,    Snapshot, Admin,  Site,  Any,   Reads,   Filtered, Never,  Poll;
    ControlJob(ControlJob)
        => "control-job",                Seat,    Jobs,     Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    AbortJob(AbortJob)
        => "abort-job",                  Seat,    Jobs,     Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    RetryJobNodes(RetryJobNodes)
        => "retry-job-nodes",            Seat,    Jobs,     Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
    JobOutput(JobOutput)
        => "job-output",                 Nothing, Skip,     Admin,  Whole, Asked, Notes,   Open,     Never,  Poll;
    Machines(Machines)
        => "machines",                   Nothing, Managers, Anyone, Whole, Asked, Reads,   Filtered, Never,  Brief;
    Changing(Changing)
        => "changing",                   Nothing, Skip,     Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    Reserve(Reserve)
        => "reserve",                    Seat,    Settings, Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Release(Release)
        => "release",                    Seat,    Settings, Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RunSoFar(RunSoFar)
        => "run-so-far",                 Nothing, Skip,     Admin,  Whole, Any,   Reads,   Open,     Never,  Poll;
    Console(Console)
        => "console",                    Nothing, Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Poll;
    ConsoleLog(ConsoleLog)
        => "console-log",                Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;

    // OS deployment.
    Profiles
        => "profiles",                   Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    AddProfile(AddProfile)
        => "add-profile",                Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddProfileForDeployment(AddProfileForDeployment)
        => "add-profile-for-deployment", Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    StageProfile(StageProfile)
        => "stage-profile",              Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileSettings(ProfileSettings)
        => "profile-settings",           Quorum,  Snapshot, Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    RemoveProfile(RemoveProfile)
        => "remove-profile",             Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Deploy(Deploy)
        => "deploy",                     Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    CancelDeployment(CancelDeployment)
        => "cancel-deployment",          Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    TrustHostKeys(TrustHostKeys)
        => "trust-host-keys",            Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    Deployments(Deployments)
        => "deployments",                Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;

    // The boot service.
    BootVersion
        => "boot-version",               Nothing, View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    BootNodes(BootNodes)
        => "boot-nodes",                 Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    BootSettings(BootSettings)
        => "boot-settings",              Quorum,  Wait,     Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    StartInstallation(StartInstallation)
        => "start-installation",         Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    StartBoot(StartBoot)
        => "start-boot",                 Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    ExpireDeployment(ExpireDeployment)
        => "expire-deployment",          Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    ReportInstallation(ReportInstallation)
        => "report-installation",        Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    LeaseAddress(LeaseAddress)
        => "lease-address",              Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootNetworks(RegisterBootNetworks)
        => "register-boot-networks",     Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    RegisterBootServer(RegisterBootServer)
        => "register-boot-server",       Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Discovery.
    Discover
        => "discover",                   Nothing, Daemon,   Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    Sightings
        => "sightings",                  Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Filtered, Never,  Brief;
    ForgetSightings
        => "forget-sightings",           Nothing, Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Brief;
    ReportSightings(ReportSightings)
        => "report-sightings",           Nothing, Daemon,   Admin,  Whole, Any,   Notes,   Open,     Never,  Brief;
    Scan(Scan)
        => "scan",                       Nothing, Daemon,   Admin,  Whole, Asked, Notes,   Open,     Never,  Long;
    Adopt(Adopt)
        => "adopt",                      Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Flag,   Brief;
    Claim(Claim)
        => "claim",                      Seat,    Nodes,    Admin,  Site,  Own,   Writes,  Open,     Plan,   Brief;

    // The remote API.
    CreateToken(CreateToken)
        => "create-token",               Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    Tokens
        => "tokens",                     Nothing, Snapshot, Admin,  Whole, Any,   Reads,   Filtered, Never,  Brief;
    RevokeToken(RevokeToken)
        => "revoke-token",               Seat,    Settings, Admin,  Whole, Any,   Revokes, Open,     Plan,   Brief;
    Endpoint
        => "endpoint",                   Nothing, Daemon,   Admin,  Whole, Asked, Reads,   Open,     Never,  Brief;
    Capabilities
        => "capabilities",               Nothing, Daemon,   Anyone, Whole, Asked, Reads,   Open,     Never,  Brief;

    // Standby voters.
    VoterSettings
        => "voter-settings",             Nothing, View,     Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;

    // Versions of profiles, and revisions of nodes.
    Revisions(Revisions)
        => "revisions",                  Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    RollBackProfile(RollBackProfile)
        => "roll-back-profile",          Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ReleaseProfile(ReleaseProfile)
        => "release-profile",            Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    AddOverlayToAllVersions(AddOverlayToAllVersions)
        => "add-overlay-to-all-versions",Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;
    ProfileVersions(ProfileVersions)
        => "profile-versions",           Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    RecordSync(RecordSync)
        => "record-sync",                Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    AllowPrivateFiles(AllowPrivateFiles)
        => "allow-private-files",        Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordAuthority(RecordAuthority)
        => "record-authority",           Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Plan,   Brief;
    RecordOverlayGroups(RecordOverlayGroups)
        => "record-overlay-groups",      Seat,    Nodes,    Admin,  Whole, Any,   Writes,  Open,     Plan,   Brief;

    // Mistyped noderanges.
    CheckExclusions(CheckExclusions)
        => "check-exclusions",           Nothing, Snapshot, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;

    @internal
    Overview
        => "overview",                   Nothing, Managers, Anyone, Whole, Any,   Reads,   Open,     Never,  Brief;
    Resources
        => "resources",                  Read,    Snapshot, Anyone, Site,  Any,   Reads,   Open,     Never,  Brief;
    ImportParsed
        => "import",                     Seat,    Import,   Admin,  Site,  Any,   Writes,  Open,     Flag,   Bulk;
    CatchUp
        => "catch-up",                   Seat,    Wait,     Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    SubmitDescribedJob
        => "submit-job",                 Seat,    Jobs,     Admin,  Site,  Any,   Writes,  Open,     Plan,   Large;
    Monitor
        => "monitor",                    Seat,    Skip,     Admin,  Site,  Any,   Notes,   Open,     Never,  Brief;
    CheckToken
        => "check-token",                Quorum,  Snapshot, Admin,  Site,  Any,   Reads,   Open,     Never,  Brief;
    UpdateTokenOwner
        => "update-token-owner",         Seat,    Settings, Admin,  Whole, Any,   Writes,  Open,     Never,  Brief;
    ArmForJob
        => "deploy",                     Seat,    Nodes,    Admin,  Site,  Any,   Writes,  Open,     Never,  Brief;
}
