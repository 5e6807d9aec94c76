//! `collective rights`: lists, grants, revokes and checks the rights of users who are not administrators.

use std::collections::BTreeSet;
use std::mem::discriminant;
use std::os::unix::fs::MetadataExt;

use clap::{Args, Subcommand};
use collective_api::{
    ErrorCode, GrantedRight, Grantee, Note, Person, Refusal, Request, Response, Right, Rights, TOKEN_USER_PREFIX, call,
};
use collective_client::people::{Account, group_name, id_of};
use collective_client::transport::ADMIN_SOCKET;
use nix::unistd::{Gid, Uid, User};

use crate::context::{ANSWER_TIMEOUT, Context, Failure, refuse};
use crate::options::Format;
use crate::render::Form;
use crate::timeouts::WRITE_TIMEOUT;

/// The arguments of `collective rights`.
#[derive(Debug, Args)]
#[command(after_help = "  look        read power, sensors, health, event logs, consoles, the audit log and history
  switch      power, setboot, identify, media, bmcreset, eventlog clear, console input, reserve
  deploy      start and cancel OS deployments; includes switch
  edit        attrib, undo, define, rename, remove, import, move; excludes secrets
  run:ACTION  run one action with any arguments, such as run:shell or a custom action
  secrets     read secrets and make backups; with edit, also set secrets and BMC addresses
  members     invite, delete and drain members; change roles and votes
  programs    share actions, hooks and OS profiles; with edit, also configure services
  all         all of the above, and change rights

Every right includes look. The first five can be limited to a noderange:

  collective rights grant nightshift switch --nodes rack1,rack2

Root and the group `collective` have full access. All users can read nodes, attributes and status.")]
pub(crate) struct RightsArgs {
    #[command(subcommand)]
    action: Option<RightsAction>,
}

#[derive(Debug, Subcommand)]
enum RightsAction {
    /// List the granted rights
    List,
    /// Grant rights to a Unix group or user, on all members
    #[command(arg = crate::options::yes_flag())]
    Grant {
        /// Unix group, or user:NAME
        #[arg(value_name = "GROUP")]
        to: Grantee,
        /// Rights to grant (see `collective help rights`)
        #[arg(value_name = "RIGHT", required = true, value_delimiter = ',')]
        rights: Vec<Right>,
        /// Limit the rights to this noderange, which is evaluated for each command
        #[arg(long, value_name = "NODERANGE")]
        nodes: Option<String>,
    },
    /// Revoke rights
    Revoke {
        /// Unix group, or user:NAME
        #[arg(value_name = "GROUP")]
        from: Grantee,
        /// Rights to revoke [default: all]
        #[arg(value_name = "RIGHT", value_delimiter = ',')]
        rights: Vec<Right>,
        /// Only revoke the grant for this noderange
        #[arg(long, value_name = "NODERANGE")]
        nodes: Option<String>,
    },
    /// Show the effective rights of a user and their origin; exits with 77 if a right is missing
    Check {
        /// User name, or token/NAME [default: the current user]
        #[arg(short, long)]
        user: Option<String>,
        /// Right to check
        right: Option<Right>,
        /// Nodes to check it for [default: any]
        noderange: Option<String>,
    },
}

/// Lists, changes or checks rights.
pub(crate) fn run(cx: &mut Context<'_, '_>, args: RightsArgs) -> Result<u8, Failure> {
    match args.action.unwrap_or(RightsAction::List) {
        RightsAction::List => {
            let found = cx.call(call::Rights { person: None, right: None, nodes: None }, ANSWER_TIMEOUT)?;
            let grantees: BTreeSet<_> = found.rights.iter().map(|granted| &granted.to).collect();
            if !cx.is_remote() {
                grantees.into_iter().filter_map(if_unknown).try_for_each(|note| cx.note(&note))?;
            }
            print(cx, found, "no rights are granted: only root and the group `collective` have more than read access")
        }
        RightsAction::Grant { to, rights, nodes } => {
            let to = by_name(to);
            let unknown: Vec<_> =
                if_unknown(&to).into_iter().chain(unknown_actions(cx, &rights).into_iter().map(Note::info)).collect();
            let code = cx.change(&Request::Grant(call::Grant { to, rights, nodes }), WRITE_TIMEOUT)?;
            unknown.iter().try_for_each(|note| cx.note(note))?;
            Ok(code)
        }
        RightsAction::Revoke { from, rights, nodes } => revoke(cx, from, rights, nodes),
        RightsAction::Check { user, right, noderange } => check(cx, user.as_deref(), right, noderange),
    }
}

/// Revokes rights. They may have been granted under another name of the same user or group.
fn revoke(cx: &mut Context<'_, '_>, typed: Grantee, rights: Vec<Right>, nodes: Option<String>) -> Result<u8, Failure> {
    let id = id_of(&typed);
    let is_same = |other: &Grantee| {
        *other == typed || id.is_some() && discriminant(other) == discriminant(&typed) && id_of(other) == id
    };
    let mut names: BTreeSet<_> = grantees(cx)?.into_iter().filter(is_same).collect();
    let from = names.take(&typed).or_else(|| names.pop_first()).unwrap_or_else(|| by_name(typed));
    for other in names {
        cx.note(format!("{other} is the same account and keeps its rights: collective rights revoke '{other}'"))?;
    }
    cx.change(&Request::Revoke(call::Revoke { from, rights, nodes }), WRITE_TIMEOUT)
}

/// Returns the users and groups that have rights.
fn grantees(cx: &mut Context<'_, '_>) -> Result<BTreeSet<Grantee>, Failure> {
    let found = cx.call(call::Rights { person: None, right: None, nodes: None }, ANSWER_TIMEOUT)?;
    Ok(found.rights.into_iter().map(|granted| granted.to).collect())
}

/// Replaces an ID by its name, because the same ID may be somebody else's on another member.
fn by_name(grantee: Grantee) -> Grantee {
    let named = match &grantee {
        Grantee::Group(id) => id.parse().ok().and_then(group_name).map(Grantee::Group),
        Grantee::User(id) => {
            id.parse().ok().and_then(|id| Some(Grantee::User(User::from_uid(Uid::from_raw(id)).ok()??.name)))
        }
    };
    named.unwrap_or(grantee)
}

/// Returns a note for each action among rights that this member does not have. Another one may.
fn unknown_actions(cx: &mut Context<'_, '_>, rights: &[Right]) -> Vec<String> {
    let mut named: Vec<_> =
        rights.iter().filter_map(|it| if let Right::Run(action) = it { Some(action) } else { None }).collect();
    if !named.is_empty()
        && let Some(found) = cx.call_optional(call::Actions, ANSWER_TIMEOUT)
    {
        named.retain(|action| !found.actions.iter().any(|known| known.action == **action));
        return named
            .iter()
            .map(|action| {
                format!("action {action} is not defined on this member; list the actions: collective action list")
            })
            .collect();
    }
    Vec::new()
}

/// Returns a note if this server does not know a group or user. Another server may.
fn if_unknown(grantee: &Grantee) -> Option<Note> {
    let is_user = |name: &str| id_of(&Grantee::User(name.to_owned())).is_some();
    match grantee {
        _ if id_of(grantee).is_some() => None,
        Grantee::User(name) => Some(Note::caution(format!("granted, but this host has no user {name}"))),
        Grantee::Group(name) => {
            let remedy = if is_user(name) {
                format!("for the user, write user:{name}")
            } else {
                "create it with groupadd".to_owned()
            };
            Some(
                Note::caution(format!("granted, but this host has no group {name}; {remedy}; to take it back"))
                    .with_command(format!("collective rights revoke {name}")),
            )
        }
    }
}

/// Prints the rights of a user of this server, or fails as a command of theirs would.
fn check(
    cx: &mut Context<'_, '_>,
    user: Option<&str>,
    right: Option<Right>,
    nodes: Option<String>,
) -> Result<u8, Failure> {
    let user = user.map(str::to_owned).or_else(|| cx.hosts()?.user());
    let user = user.as_deref();
    if let Some(name) = user.filter(|name| name.starts_with(TOKEN_USER_PREFIX)) {
        let person = Some(Person { user: name.to_owned(), ..Person::default() });
        let found = cx.call(call::Rights { person, right, nodes }, ANSWER_TIMEOUT)?;
        return print(cx, found, &format!("{name} can only read nodes, attributes and status"));
    }
    if cx.hosts().is_some() {
        let message = "a user's groups can only be looked up locally on a member";
        return Err(Refusal::new(ErrorCode::Usage, message, "run this on the member: collective rights check")
            .for_other_host()
            .into());
    }
    let own = || Account::of_process(Uid::effective().as_raw(), Some(Gid::effective().as_raw())).map(Some);
    let account = user.map_or_else(own, Account::named);
    let account = account.map_err(|error| refuse(ErrorCode::Failure, format!("cannot look up users: {error}"), ""))?;
    let unknown = || format!("user {} does not exist on this host", user.unwrap_or_default());
    let account = account.ok_or_else(|| refuse(ErrorCode::NotFound, unknown(), "list the users: getent passwd"))?;
    let Account { uid, gids, person } = &account;
    let socket = std::fs::metadata(cx.socket().with_file_name(ADMIN_SOCKET));
    let user = person.user.clone();
    if *uid == 0 || socket.is_ok_and(|socket| socket.uid() == *uid || gids.contains(&socket.gid())) {
        let nodes = cx.call(call::Rights { person: None, right: None, nodes: None }, ANSWER_TIMEOUT)?.nodes;
        cx.note(format!("{user} is an administrator on this member (root, or in the group that owns {ADMIN_SOCKET})"))?;
        let all = GrantedRight { to: Grantee::User(user), right: Right::All, noderange: None, nodes, problem: None };
        return print(cx, Rights { rights: vec![all], nodes, ..Rights::default() }, "");
    }
    let groups = format!("{user} is in the groups {}", person.groups.join(", "));
    let person = account.among(&grantees(cx)?);
    let found = cx.call(call::Rights { person: Some(person), right, nodes }, ANSWER_TIMEOUT)?;
    cx.note(&groups)?;
    print(cx, found, &format!("{user} has no granted rights, and can only read nodes, attributes and status"))
}

fn print(cx: &mut Context<'_, '_>, found: Rights, if_none: &str) -> Result<u8, Failure> {
    if found.stale {
        cx.note_stale(None, "the rights shown may be out of date")?;
    }
    if found.rights.is_empty() && matches!(cx.format, Format::Table | Format::Wide) {
        cx.note(if_none)?;
    } else {
        cx.print(&Response::Rights(found), Form::Plain)?;
    }
    Ok(0)
}
