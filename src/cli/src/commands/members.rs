//! Commands about members.

use std::time::{Duration, Instant};

use clap::Args;
use collective_api::{ErrorCode, MemberStatus, Refused, Request, Response, TokenText};
use collective_types::count::count;
use collective_types::invite_token::{InviteToken, TokenError};
use collective_types::roster::Role;

use super::timing;
use super::what_if::note_stranded;
use crate::context::{ANSWER_TIMEOUT, Context, Failure, member, refuse, unexpected};
use crate::offline::{InitArgs, RecoverArgs};
use crate::options::{Format, duration};
use crate::render::Form;

/// How long a change of the roster may take: two epochs, with the pause between them, on the slowest profile.
pub(crate) const EPOCH_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a member may take to store a roster that is decided, and how often this is checked.
pub(crate) const STORED_WITHIN: Duration = Duration::from_secs(5);
pub(crate) const STORED_INTERVAL: Duration = Duration::from_millis(10);
/// How long joining may take, besides the wait for the data and the vote: others may join at the same time.
const JOIN_TIMEOUT: Duration = Duration::from_secs(30);
/// How long a member may take to find another one, and then the others through it, and how often this is checked.
const FOUND_WITHIN: Duration = Duration::from_secs(6);
const OTHERS_WITHIN: Duration = Duration::from_secs(2);
const FOUND_INTERVAL: Duration = Duration::from_millis(250);
/// How long a member may take to be drained, and how often this is checked. Actions may take long.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(600);
const DRAIN_INTERVAL: Duration = Duration::from_millis(200);
/// The longest validity of an invitation.
const TTL_MAX: Duration = Duration::from_secs(86_400);

/// What `collective invite` is told.
#[derive(Debug, Args)]
pub(crate) struct InviteArgs {
    /// The name that the new member will have
    name: String,
    /// It manages nodes and holds all data, but has no vote
    #[arg(short, long, conflicts_with = "witness")]
    nonvoting: bool,
    /// It votes, but never manages a node
    #[arg(long)]
    witness: bool,
    /// How long the invitation holds; at most 24h
    #[arg(long, default_value = "1h", value_name = "TIME", value_parser = duration)]
    ttl: Duration,
    /// How many members may join by it
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    reusable: u32,
}

/// What `collective join` is told.
#[derive(Debug, Args)]
pub(crate) struct JoinArgs {
    /// Any member of the collective, `host` or `host:port`; may be left out when the token carries an address
    server: Option<String>,
    /// The token, if it was typed after the server without -i
    #[arg(hide = true)]
    word: Option<String>,
    /// The token: itself, @FILE, or - for stdin [env: COLLECTIVE_TOKEN]
    #[arg(short = 'i', long = "invitation", value_name = "TOKEN|@FILE|-", allow_hyphen_values = true)]
    token: Option<String>,
    /// Replace this member's own database, after a backup
    #[arg(long)]
    replace: bool,
    /// How long to wait for the data and the vote
    #[arg(long, default_value = "30s", value_name = "TIME", value_parser = duration)]
    wait: Duration,
    /// Do not wait for the data and the vote
    #[arg(long, conflicts_with = "wait")]
    no_wait: bool,
}

/// Creates an identity, through the daemon if one is running.
pub(crate) fn init(cx: &mut Context<'_, '_>, args: InitArgs) -> Result<u8, Failure> {
    let name = args.name.as_deref().map(member).transpose()?;
    let request = Request::Init { name, advertise: args.advertise.clone() };
    match cx.ask(&request, ANSWER_TIMEOUT) {
        Err(Failure::Refused(refusal)) if refusal.code == ErrorCode::Unreachable => {
            match (cx.offline.init)(args, cx.environment) {
                Response::Error(Refused { error }) => Err(error.into()),
                response => cx.print_change(&response),
            }
        }
        answer => {
            let code = cx.print_change(&answer?)?;
            if let Some(profile) = args.profile {
                let in_force = timing::profile_in_force(cx);
                timing::warn_if_differs(cx, profile, "--profile", in_force)?;
            }
            Ok(code)
        }
    }
}

/// Continues without lost members. This works without the daemon, which must not be running.
pub(crate) fn recover(cx: &mut Context<'_, '_>, args: RecoverArgs) -> Result<u8, Failure> {
    match (cx.offline.recover)(args, cx.environment) {
        Response::Error(Refused { error }) => Err(error.into()),
        response => cx.print_change(&response),
    }
}

/// Creates or rotates the key and the certificate.
pub(crate) fn gencert(cx: &mut Context<'_, '_>, rotate: bool) -> Result<u8, Failure> {
    cx.change(&Request::Gencert { rotate }, EPOCH_TIMEOUT)
}

/// Creates an invitation, and prints only its token to stdout.
pub(crate) fn invite(cx: &mut Context<'_, '_>, args: &InviteArgs) -> Result<u8, Failure> {
    if args.ttl > TTL_MAX || args.ttl.is_zero() {
        return Err(refuse(
            ErrorCode::Usage,
            "an invitation must be valid for more than 0 s and at most 24h",
            "--ttl 1h",
        ));
    }
    let role = match (args.nonvoting, args.witness) {
        (true, _) => Role::Nonvoting,
        (_, true) => Role::Witness,
        _ => Role::Voter,
    };
    let ttl_ms = u64::try_from(args.ttl.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Invite { name: member(&args.name)?, role, ttl_ms, uses: args.reusable };
    let response = cx.ask(&request, EPOCH_TIMEOUT)?;
    let Response::Invited(invited) = &response else { return Err(unexpected()) };
    if invited.replaced {
        cx.note(&format!("the earlier invitation for {} is revoked", invited.member))?;
    }
    if let Some(stale) = &invited.replaces {
        cx.note(&format!("{stale} is already a member; the server that joins with this token replaces it"))?;
    }
    cx.note(&format!("holds until {}", invited.expires))?;
    cx.print(&response, Form::Plain)?;
    Ok(0)
}

/// Lists pending invitations.
pub(crate) fn invites(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    cx.ask_and_print(&Request::Invites, Form::Plain)
}

/// Revokes an invitation.
pub(crate) fn revoke(cx: &mut Context<'_, '_>, name: &str) -> Result<u8, Failure> {
    cx.change(&Request::RevokeInvite { name: member(name)? }, EPOCH_TIMEOUT)
}

/// Joins a collective.
pub(crate) fn join(cx: &mut Context<'_, '_>, mut args: JoinArgs) -> Result<u8, Failure> {
    let server = sort_words(&mut args)?;
    let token = token(cx, args.token)?;
    let wait = if args.no_wait { Duration::ZERO } else { args.wait };
    let wait_ms = u64::try_from(wait.as_millis()).unwrap_or(u64::MAX);
    let request = Request::Join { server, token, replace: args.replace, wait_ms };
    let code = cx.change(&request, wait.saturating_add(JOIN_TIMEOUT))?;
    note_even_votes(cx)?;
    Ok(code)
}

/// Returns the warning that the number of votes is even: now, or once these members have left for good. A member of an
/// older release gives none.
fn even_votes(cx: &mut Context<'_, '_>, without: Option<String>) -> Option<String> {
    let Response::Quorum(report) = cx.ask_besides(&Request::Quorum { without }, ANSWER_TIMEOUT)? else { return None };
    report.even_votes.map(|finding| format!("{}. {}", finding.message, finding.hint))
}

/// Warns after a change of members if the number of votes is even.
fn note_even_votes(cx: &mut Context<'_, '_>) -> Result<(), Failure> {
    even_votes(cx, None).map_or(Ok(()), |warning| cx.note(&format!("! {warning}")))
}

/// Returns the server among the words. A word that is a token counts as one, even without `-i`.
fn sort_words(args: &mut JoinArgs) -> Result<Option<String>, Failure> {
    // A host name of that length has dots, which no token has.
    let is_long = |word: &str| word.len() > 63;
    let is_token = |word: &String| {
        word.starts_with('@')
            || word == "-"
            || (is_long(word) && !matches!(InviteToken::parse(word), Err(TokenError::NotAToken)))
    };
    let words = [args.server.take(), args.word.take()].into_iter().flatten();
    let (tokens, servers): (Vec<_>, Vec<_>) = words.partition(is_token);
    let mut tokens = tokens.into_iter().chain(args.token.take());
    args.token = tokens.next();
    let mut servers = servers.into_iter().chain(tokens);
    let server = servers.next();
    match servers.next() {
        None => Ok(server),
        Some(_) => {
            let message = "one server and one token are enough to join";
            Err(refuse(ErrorCode::Usage, message, "collective join MEMBER -i TOKEN"))
        }
    }
}

/// Reads the token from the given source, or prompts for it.
fn token(cx: &mut Context<'_, '_>, given: Option<String>) -> Result<TokenText, Failure> {
    let text = match given.or_else(|| cx.environment.get("COLLECTIVE_TOKEN").cloned()) {
        Some(word) if word == "-" => cx.read_line()?,
        Some(word) => match word.strip_prefix('@') {
            Some(path) => cx.read_file(path.as_ref(), 64 << 10)?,
            None => word,
        },
        None => {
            const PROMPT: &str = "Paste the invitation here: ";
            if cx.io.stdin_is_terminal {
                let failed =
                    |error| refuse(ErrorCode::Failure, format!("cannot ask for the token: {error}"), "-i @FILE");
                (cx.io.read_secret)(PROMPT).map_err(failed)?
            } else {
                cx.note(PROMPT.trim_end())?;
                cx.read_line()?
            }
        }
    };
    let text = TokenText(text);
    let token = TokenText(text.0.trim().to_owned());
    if token.0.is_empty() {
        let hint = "make one on a member: collective invite NAME; then: collective join MEMBER -i TOKEN";
        return Err(refuse(ErrorCode::BadData, "the token is empty", hint));
    }
    Ok(token)
}

/// Leaves the collective.
pub(crate) fn leave(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    let mut warning = None;
    if let Response::Status(status) = cx.ask(&Request::Status, ANSWER_TIMEOUT)?
        && let Some(me) = &status.me
    {
        note_stranded(cx, me)?;
        // Afterwards this member knows nothing of the others.
        warning = even_votes(cx, Some(me.to_string()));
    }
    let code = cx.change(&Request::Leave, EPOCH_TIMEOUT)?;
    // A note would name this member's socket in the commands.
    if let Some(warning) = warning.filter(|_| !cx.quiet) {
        writeln!(cx.io.stderr, "! {warning} (on a member that stays)")?;
    }
    Ok(code)
}

/// Does something to each member that an expression names, one after the other: a name, or as in `collective members`.
pub(crate) fn each(
    cx: &mut Context<'_, '_>,
    expression: &str,
    act: impl Fn(&mut Context<'_, '_>, &str) -> Result<u8, Failure>,
) -> Result<u8, Failure> {
    if !expression.contains(['[', ',', '~', '@', '(', ':']) && !matches!(expression, "all" | "everything") {
        return act(cx, expression);
    }
    let request = Request::Members { expression: Some(expression.to_owned()) };
    let Response::Members(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    for member in found.members {
        act(cx, member.name.as_str())?;
    }
    Ok(0)
}

/// Removes members from the roster.
pub(crate) fn delete(cx: &mut Context<'_, '_>, names: &str, force: bool, dry_run: bool) -> Result<u8, Failure> {
    let code = each(cx, names, |cx, name| {
        let code = cx.change(&Request::Delete { member: member(name)?, force, dry_run }, EPOCH_TIMEOUT)?;
        if !dry_run {
            await_roster(cx, name, |_| true)?;
        }
        Ok(code)
    })?;
    let when = if dry_run { "afterwards: " } else { "" };
    // After a dry run, or if this member could not store the new roster.
    let is_listed = cx.ask_besides(&Request::Members { expression: Some(names.to_owned()) }, ANSWER_TIMEOUT).is_some();
    if let Some(warning) = even_votes(cx, is_listed.then(|| names.to_owned())) {
        cx.note(&format!("! {when}{warning}"))?;
    }
    Ok(code)
}

/// Waits while this member shows another one as it was before a change. The change is confirmed when a majority has
/// accepted it, and this member stores the new roster only then; the next question would get the old one.
///
/// Returns false if the time ran out.
fn await_roster(cx: &mut Context<'_, '_>, name: &str, is_old: impl Fn(&MemberStatus) -> bool) -> Result<bool, Failure> {
    let limit = cx.timeout.unwrap_or(STORED_WITHIN).min(STORED_WITHIN);
    let (request, until) = (Request::Members { expression: Some(name.to_owned()) }, Instant::now() + limit);
    while let Some(Response::Members(found)) = cx.ask_besides(&request, limit)
        && found.members.iter().any(|member| member.name.as_str() == name && is_old(member))
    {
        if Instant::now() >= until {
            cx.note(&format!("! the change holds, but this member still shows {name} as before: collective status"))?;
            return Ok(false);
        }
        std::thread::sleep(STORED_INTERVAL);
    }
    Ok(true)
}

/// Prints the members in Confluent's format.
pub(crate) fn show(cx: &mut Context<'_, '_>) -> Result<u8, Failure> {
    cx.ask_and_print(&Request::Show, Form::Plain)?;
    if cx.verbose && matches!(cx.format, Format::Table | Format::Wide) {
        let members = cx.ask(&Request::Members { expression: None }, ANSWER_TIMEOUT)?;
        cx.print_text("\n")?;
        cx.print(&members, Form::Plain)?;
    }
    Ok(0)
}

/// Lists members.
pub(crate) fn members(cx: &mut Context<'_, '_>, expression: Option<String>) -> Result<u8, Failure> {
    cx.ask_and_print(&Request::Members { expression }, Form::Plain)
}

/// Prints what each member believes of the others.
pub(crate) fn view(cx: &mut Context<'_, '_>, matrix: bool) -> Result<u8, Failure> {
    cx.ask_and_print(&Request::View, if matrix { Form::Matrix } else { Form::Plain })
}

/// Prints whether there is quorum, or would be. The exit code is 0 for yes and 1 for no.
pub(crate) fn quorum(cx: &mut Context<'_, '_>, without: Option<String>) -> Result<u8, Failure> {
    let response = cx.ask(&Request::Quorum { without }, ANSWER_TIMEOUT)?;
    cx.print(&response, Form::Plain)?;
    let Response::Quorum(report) = &response else { return Err(unexpected()) };
    Ok(u8::from(!report.then.unwrap_or(report.quorum).quorate))
}

/// Probes a member.
pub(crate) fn ping(cx: &mut Context<'_, '_>, name: &str, count: u32) -> Result<u8, Failure> {
    let request = Request::Ping { member: member(name)? };
    for _ in 0..count {
        cx.ask_and_print(&request, Form::Plain)?;
    }
    Ok(0)
}

/// Changes a member's role.
pub(crate) fn role(cx: &mut Context<'_, '_>, name: &str, role: Role) -> Result<u8, Failure> {
    let code = cx.change(&Request::SetRole { member: member(name)?, role }, EPOCH_TIMEOUT)?;
    if await_roster(cx, name, |member| member.role != role)? {
        note_even_votes(cx)?;
    }
    Ok(code)
}

/// Renames a member.
pub(crate) fn rename(cx: &mut Context<'_, '_>, name: &str, to: &str) -> Result<u8, Failure> {
    cx.change(&Request::RenameMember { member: member(name)?, to: member(to)? }, EPOCH_TIMEOUT)
}

/// Sets the addresses at which this member can reach another one.
pub(crate) fn address(cx: &mut Context<'_, '_>, name: &str, addresses: Vec<String>) -> Result<u8, Failure> {
    let has_addresses = !addresses.is_empty();
    let code = cx.change(&Request::SetAddresses { member: member(name)?, addresses }, ANSWER_TIMEOUT)?;
    if has_addresses && !cx.quiet {
        report_missing(cx, name)?;
    }
    Ok(code)
}

/// Waits for a member to answer, and then for the others. Prints which ones are still missing, and what helps.
fn report_missing(cx: &mut Context<'_, '_>, name: &str) -> Result<(), Failure> {
    let limit = cx.timeout.unwrap_or(FOUND_WITHIN);
    let mut until = Instant::now() + limit;
    let mut is_found = false;
    let missing = loop {
        let Ok(Response::Status(status)) = cx.ask(&Request::Status, ANSWER_TIMEOUT) else { return Ok(()) };
        let missing = status.members.iter().filter(|member| member.state != "alive");
        let missing: Vec<_> = missing.map(|member| member.name.to_string()).collect();
        if !is_found && !missing.iter().any(|missing| missing == name) {
            is_found = true;
            // The member that was found sends the addresses of the others.
            until = Instant::now() + limit.min(OTHERS_WITHIN);
        }
        if missing.is_empty() || Instant::now() >= until {
            break missing;
        }
        std::thread::sleep(FOUND_INTERVAL);
    };
    if is_found {
        cx.note(&format!("{name} answers"))?;
    }
    for missing in missing {
        cx.note(&if missing == name {
            format!("{name} does not answer yet; the last error: collective members {name} -o wide")
        } else {
            format!("{missing} does not answer either; if it moved, too: collective address {missing} ADDR")
        })?;
    }
    Ok(())
}

/// Prints the voters, or changes how many there should be.
pub(crate) fn voters(
    cx: &mut Context<'_, '_>,
    ideal: Option<usize>,
    replace_after: Option<Duration>,
) -> Result<u8, Failure> {
    let replace_after_ms = replace_after.map(|after| u64::try_from(after.as_millis()).unwrap_or(u64::MAX));
    let code = cx.change(&Request::Voters { ideal, replace_after_ms }, EPOCH_TIMEOUT)?;
    // The answer itself warns of an even wish.
    if ideal.is_none_or(|ideal| ideal == 0 || !ideal.is_multiple_of(2)) {
        note_even_votes(cx)?;
    }
    Ok(code)
}

/// Lets a drained member manage nodes again.
pub(crate) fn undrain(cx: &mut Context<'_, '_>, name: &str) -> Result<u8, Failure> {
    cx.change(&Request::Drain { member: member(name)?, drain: false, now: false }, EPOCH_TIMEOUT)
}

/// Makes a member hand over its nodes, and waits until it has none. Unless they are ended `now`, the actions under way
/// there end first.
pub(crate) fn drain(cx: &mut Context<'_, '_>, name: &str, now: bool) -> Result<u8, Failure> {
    note_stranded(cx, &member(name)?)?;
    let (start, limit) = (Instant::now(), cx.timeout.unwrap_or(DRAIN_TIMEOUT));
    let drained = cx.ask(&Request::Drain { member: member(name)?, drain: true, now }, EPOCH_TIMEOUT)?;
    let mut told = Vec::new();
    loop {
        let running = if now { Vec::new() } else { running_on(cx, name)? };
        if running != told && !running.is_empty() {
            cx.note(&format!("waiting for {}", running.join(", ")))?;
        }
        let nodes = managed_by(cx, name)?;
        if running.is_empty() && nodes == 0 {
            return cx.print_change(&drained);
        }
        if start.elapsed() + DRAIN_INTERVAL > limit {
            let left = if running.is_empty() { count(nodes, "node") } else { running.join(", ") };
            let message = format!("{name} takes no new nodes, but still has {left}");
            let hint = format!("wait longer with --timeout, or end the actions: collective drain {name} --now");
            return Err(refuse(ErrorCode::TimedOut, message, hint));
        }
        told = running;
        std::thread::sleep(DRAIN_INTERVAL);
    }
}

/// Returns the actions under way on a member. Neither a member that is down nor an older release can tell.
fn running_on(cx: &mut Context<'_, '_>, name: &str) -> Result<Vec<String>, Failure> {
    match cx.ask(&Request::Running { member: member(name)? }, ANSWER_TIMEOUT) {
        Ok(Response::Ran(ran)) => Ok(ran.results.into_iter().flat_map(|result| result.output).collect()),
        Ok(_) | Err(Failure::Refused(_)) => Ok(Vec::new()),
        Err(failure) => Err(failure),
    }
}

/// Returns how many nodes a member manages.
fn managed_by(cx: &mut Context<'_, '_>, name: &str) -> Result<usize, Failure> {
    let request = Request::Members { expression: Some(name.to_owned()) };
    let Response::Members(found) = cx.ask(&request, ANSWER_TIMEOUT)? else { return Err(unexpected()) };
    Ok(found.members.iter().map(|member| member.manages).sum())
}
