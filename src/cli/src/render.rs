//! Formats responses as text for users. Every text is tested, because scripts rely on some of them.

mod deployments;
mod discovery;
mod jobs;
pub(super) mod machines;
mod rights;
pub(super) mod values;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use collective_api::text::shortened;
use collective_api::{
    ActionResult, Actions, Balance, Done, Events, Groups, Health, Invites, LoggedEvent, ManagerStatus, Managers,
    MemberStatus, Members, NodeMoves, QuorumReport, Response, Show, Standing, Status, Tolerance, View, Votes,
};
use collective_nodes::noderange;
use collective_types::count::count;
use collective_types::name::NodeName;

use super::format::{age, fold_for_people, maybe_age, rtt, table, yes_no};
use super::text::Text;

/// The style of a text.
#[derive(Clone, Copy, Debug)]
pub(super) struct Style {
    /// Whether to add more columns.
    pub(super) wide: bool,
    /// Whether tables have a header line.
    pub(super) header: bool,
    /// The variant of the text.
    pub(super) form: Form,
}

/// The variants of the text of a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) enum Form {
    /// The default.
    #[default]
    Plain,
    /// Attributes with their origins.
    Blame,
    /// A view as a matrix.
    Matrix,
    /// The managers, with their nodes counted by member.
    ByMember,
    /// The managers with reasons.
    Why,
    /// The number of nodes.
    Count,
    /// The nodes, folded.
    Folded,
}

impl Style {
    fn table(self, header: &[&str], rows: Vec<Vec<String>>) -> String {
        table(self.header.then_some(header), rows)
    }
}

/// Formats a response as text for users. `None` for those that commands format themselves, or never print.
pub(super) fn text(response: &Response, style: Style) -> Option<String> {
    let text = match response {
        Response::Show(found) => show(found),
        Response::Status(found) => status(found, style),
        Response::Members(found) => members(found, style),
        Response::View(found) => view(found, style),
        Response::Quorum(found) => quorum(found, style),
        Response::Ping(found) => format!("{}: {}\n", found.member, rtt(found.rtt_us)),
        Response::Invited(found) => format!("{}\n", found.token.0),
        Response::Invites(found) => invites(found, style),
        Response::Attributes(found) => values::attributes(found, style),
        Response::History(found) => values::history(found, style),
        Response::Conflicts(found) => values::conflicts(found),
        Response::Nodes(found) => match style.form {
            Form::Count => format!("{}\n", found.nodes.len()),
            Form::Folded => format!("{}\n", found.folded),
            _ => Text::of_lines(&found.nodes),
        },
        Response::Groups(found) => groups(found, style),
        Response::Managers(found) => managers(found, style),
        Response::Balance(found) => balance(found, style),
        Response::Events(found) => events(found),
        Response::Actions(found) => actions(found, style),
        Response::Rights(found) => rights::table(found, style),
        Response::Machines(found) => machines::tables(&found.summary, style),
        Response::Log(found) => {
            Text::of_lines(found.entries.iter().map(|entry| format!("{} {}: {}", entry.time, entry.node, entry.action)))
        }
        Response::Ran(found) if style.form == Form::Folded => folded(&found.results.iter().collect::<Vec<_>>(), false),
        Response::Ran(found) => {
            let of =
                |one: &ActionResult| one.lines(false).map(|line| format!("{}: {line}", one.node)).collect::<Vec<_>>();
            Text::of_lines(found.results.iter().flat_map(of))
        }
        Response::Jobs(found) => jobs::table(&found.jobs, style),
        Response::ConsoleLog(found) => Text::of_lines(found.lines.iter().map(|line| {
            let member = line.member.as_ref().map(|member| format!("{member} ")).unwrap_or_default();
            format!("{} {member}{}", line.at, line.text)
        })),
        Response::Profiles(found) => Text::of_lines(found.profiles.iter().map(|profile| &profile.name)),
        Response::Deployments(found) => deployments::summary(found, style.header),
        Response::Discovered(found) => discovery::table(found, style),
        Response::Tokens(found) => rights::tokens(found, style),
        Response::Retention(found) => Text::of_lines([found]),
        Response::Done(done) => done_text(done),
        _ => return None,
    };
    Some(text)
}

/// Formats the output of an action, grouping the nodes whose output is identical.
pub(super) fn folded(results: &[&ActionResult], on_stderr: bool) -> String {
    let mut answers: Vec<(Vec<&str>, Vec<&str>)> = Vec::new();
    for result in results {
        let lines: Vec<_> = result.lines(on_stderr).collect();
        match answers.iter_mut().find(|(known, _)| *known == lines) {
            Some((_, nodes)) => nodes.push(result.node.as_str()),
            None => answers.push((lines, vec![result.node.as_str()])),
        }
    }
    let of = |(lines, nodes): (Vec<&str>, Vec<&str>)| {
        let nodes = fold_for_people(nodes);
        lines.into_iter().map(|line| format!("{nodes}: {line}")).collect::<Vec<_>>()
    };
    Text::of_lines(answers.into_iter().flat_map(of))
}

/// Returns the names in a response, for `-o names` and `-o fold`.
pub(super) fn names(response: &Response) -> Vec<String> {
    fn all<T>(items: &[T], name: impl Fn(&T) -> String) -> Vec<String> {
        items.iter().map(name).collect()
    }
    match response {
        Response::Show(found) => {
            let members = found.leader.iter().chain(&found.active).chain(&found.offline);
            members.map(ToString::to_string).collect()
        }
        Response::Status(found) => all(&found.members, |member| member.name.to_string()),
        Response::Members(found) => all(&found.members, |member| member.name.to_string()),
        Response::View(found) => all(&found.rows, |row| row.member.to_string()),
        Response::Quorum(found) => all(&found.voters, |voter| voter.member.to_string()),
        Response::Ping(found) => vec![found.member.to_string()],
        Response::Invited(found) => vec![found.member.to_string()],
        Response::Invites(found) => all(&found.invites, |invite| invite.member.to_string()),
        Response::Attributes(found) => all(&found.nodes, |entity| entity.node.clone()),
        Response::History(found) => all(&found.written, |written| written.attribute.clone()),
        Response::Conflicts(found) => all(&found.conflicts, |conflict| conflict.node.clone()),
        Response::Nodes(found) => all(&found.nodes, ToString::to_string),
        Response::Groups(found) => all(&found.groups, |group| group.group.to_string()),
        Response::Managers(found) => all(&found.nodes, |node| node.node.to_string()),
        Response::Balance(found) => found.moves.iter().flat_map(|one| &one.nodes).map(ToString::to_string).collect(),
        Response::Forecast(found) => {
            found.stranded.iter().flat_map(|one| &one.nodes).map(ToString::to_string).collect()
        }
        Response::Events(found) => all(&found.events, |event| event.kind.word().to_owned()),
        Response::Actions(found) => all(&found.actions, |action| action.action.clone()),
        Response::Machines(found) if found.nodes.is_empty() => {
            let spelt = |folded: &str| noderange::parse(folded).and_then(|parsed| noderange::expand_names(&parsed));
            found.summary.reserved.iter().flat_map(|one| spelt(&one.folded).unwrap_or_default()).collect()
        }
        Response::Machines(found) => all(&found.nodes, |machine| machine.node.to_string()),
        Response::Rights(found) => all(&found.rights, |granted| granted.to.to_string()),
        Response::Log(found) => all(&found.entries, |entry| entry.node.to_string()),
        Response::Ran(found) => all(&found.results, |result| result.node.to_string()),
        Response::Jobs(found) => all(&found.jobs, |job| job.id.clone()),
        Response::Profiles(found) => all(&found.profiles, |profile| profile.name.clone()),
        Response::Deployments(found) => all(&found.nodes, |deployment| deployment.node.to_string()),
        Response::Discovered(found) => {
            let nodes = found.machines.iter().filter_map(|machine| machine.node.as_ref());
            nodes.collect::<BTreeSet<_>>().into_iter().map(ToString::to_string).collect()
        }
        Response::Tokens(found) => all(&found.tokens, |token| token.name.clone()),
        _ => Vec::new(),
    }
}

/// Formats exactly the text of Confluent, except for the additional ` (nonvoting)`.
fn show(show: &Show) -> String {
    let mut text = format!("Quorum: {}\n", if show.quorum { "True" } else { "False" });
    let leader = show.leader.as_ref().map_or("none", |leader| leader.as_str());
    text.push_str(&format!("Leader: {leader}\n"));
    for (title, members) in
        [("Active collective members:\n", &show.active), ("Offline collective members:\n", &show.offline)]
    {
        if members.is_empty() {
            continue;
        }
        text.push_str(title);
        for member in members {
            let mark = if show.nonvoting.contains(member) { " (nonvoting)" } else { "" };
            text.push_str(&format!("    {member}{mark}\n"));
        }
    }
    text
}

/// Formats the vote count and the failure tolerance. If the effect on nodes is unknown, it reports only the votes.
pub(super) fn votes(votes: Votes, tolerance: Option<&Tolerance>) -> String {
    let may_fail = match (tolerance, votes.failure_tolerance) {
        _ if !votes.quorate => String::new(),
        (Some(tolerance), _) => format!(", can lose {} more", tolerance.servers),
        (None, 0) => ", can lose 0 more".to_owned(),
        (None, spare) => format!(", {} to spare", count(spare, "vote")),
    };
    format!("{} of {}, {} needed{may_fail}", votes.votes, count(votes.expected, "vote"), votes.needed)
}

/// Returns the first line of the status without quorum.
fn no_quorum(status: &Status) -> String {
    let since = status.no_quorum_for_ms.map(|ms| format!(" for {}", age(ms))).unwrap_or_default();
    let silent = status.view.silent.iter().map(|silent| silent.member.as_str());
    let missing = fold_for_people(silent);
    let missing = if missing.is_empty() { missing } else { format!("; unreachable: {missing}") };
    let except = status.partitioned_site().map(|site| format!(", except at site {}", site.name)).unwrap_or_default();
    format!("! NO QUORUM{since}: writes and actions that change nodes are blocked{except}{missing}")
}

fn status(status: &Status, style: Style) -> String {
    let mut text = Text::default();
    // This explains everything else, so it stands first.
    findings(&mut text, status.out_of_service());
    match status.standing {
        _ if status.out_of_service().is_some() => {}
        Standing::Isolated => text.line(no_quorum(status)),
        Standing::Rejoining => {
            text.line("! STALE: quorum is restored; writes wait until the data has resynced");
        }
        Standing::Seated => {}
    }
    let me = status.me.as_ref().map_or("a removed member", |me| me.as_str());
    text.line(format!("collective {}   as seen by {me}   {}", status.collective, clock(&status.time)));
    let word = if status.quorum.quorate { "YES" } else { "NO" };
    let mut line = format!("Quorum    {word}   {}", votes(status.quorum, status.tolerance.as_ref()));
    if status.quorum.quorate && status.quorum.failure_tolerance == 0 && status.quorum.expected > 1 {
        line.push_str("   ! one more failure stops writes");
    }
    text.line(line);
    if let Some(spots) = status.tolerance.as_ref().and_then(Tolerance::weak_spots) {
        text.line(format!("Weakest   {spots}"));
    }
    let agreed = fold_for_people(status.view.agreed_by.iter().chain(&status.me).map(|member| member.as_str()));
    let mut line = format!("View      agreed by {agreed}");
    for silent in &status.view.silent {
        match silent.for_ms {
            Some(ms) => line.push_str(&format!("; {} unreachable for {}", silent.member, age(ms))),
            None => line.push_str(&format!("; {} never reached", silent.member)),
        }
    }
    text.line(line);
    if let Some(timing) = status.timing() {
        text.line(format!("Timing    {timing}"));
    }
    let data = &status.data;
    let converged = convergence(status);
    let (nodes, groups) = (count(data.nodes, "node"), count(data.groups, "group"));
    let history = if data.history_mb > 0 { format!(", {} MB of history", data.history_mb) } else { String::new() };
    text.line(format!("Data      {converged}, {nodes}, {groups}{history}"));
    text.line(format!("Managers  {}", managed(status, &nodes)));
    for site in &status.sites {
        let members = fold_for_people(site.members.iter().map(|member| member.as_str()));
        text.line(format!("Site      {} ({members}, {}): {}", site.name, count(site.defined, "node"), site.summary()));
    }
    machines::in_status(&mut text, status);
    let has_quorum = status.quorum.quorate;
    text.lines(&members_table(&status.members, status.me.as_ref().map(|me| me.as_str()), has_quorum, style));
    // The lines about nodes that follow say the same.
    let of_nodes = status.machines.service_checks();
    findings(
        &mut text,
        status.health.iter().filter(|finding| !finding.is_out_of_service() && !of_nodes.contains(finding)),
    );
    machines::in_trouble(&mut text, &status.machines);
    text.finish()
}

/// Returns how many nodes have a manager, as far as the member knows. `nodes` is their number in words.
fn managed(status: &Status, nodes: &str) -> String {
    let until = match status.standing {
        Standing::Isolated => "without quorum",
        Standing::Rejoining => "until the resync completes",
        Standing::Seated => "at unreachable sites",
    };
    match (status.managed, status.unknown_managers) {
        (managed, 0) => format!("{managed} of {nodes} managed"),
        (0, _) => format!("unknown {until}, for {nodes}"),
        (managed, unknown) => format!("{managed} of {nodes} managed, {unknown} unknown {until}"),
    }
}

/// Returns whether the member's data equals that of the others, as far as it can know.
fn convergence(status: &Status) -> String {
    if status.standing != Standing::Isolated {
        return if status.data.converged { "converged" } else { "not converged" }.to_owned();
    }
    match status.no_quorum_for_ms {
        Some(ms) => format!("possibly stale (no quorum for {})", age(ms)),
        None => "possibly stale (no quorum)".to_owned(),
    }
}

/// Adds the conditions that need attention, each with the next command to type.
fn findings<'a>(text: &mut Text, health: impl IntoIterator<Item = &'a Health>) {
    for Health { message, hint, .. } in health {
        text.line(if hint.is_empty() { format!("! {message}") } else { format!("! {message}. {hint}") });
    }
}

/// Formats `2026-11-21T09:15:44.123Z` as `2026-11-21 09:15:44Z`.
fn clock(time: &str) -> String {
    match (time.get(..10), time.get(11..19)) {
        (Some(day), Some(second)) => format!("{day} {second}Z"),
        _ => time.to_owned(),
    }
}

fn members(members: &Members, style: Style) -> String {
    let mut text = Text::default();
    let removal = members.health.iter().find(|finding| finding.is_out_of_service());
    findings(&mut text, removal);
    if !members.quorum && removal.is_none() {
        text.line("! NO QUORUM: members that this one cannot reach may still be running");
    }
    text.lines(&members_table(&members.members, None, members.quorum, style));
    findings(&mut text, members.health.iter().filter(|finding| !finding.is_out_of_service()));
    text.finish()
}

/// Returns the word for a state. A member in the state `left` was stopped, but is still a member, so `left` would
/// mislead.
fn state_word(state: &str) -> &str {
    if state == "left" { "stopped" } else { state }
}

/// Returns the table of members, with a star at `me`. Without quorum, the nodes of an unreachable member are unknown.
fn members_table(members: &[MemberStatus], me: Option<&str>, has_quorum: bool, style: Style) -> String {
    let mut header = vec!["MEMBER", "STATE", "SINCE", "VOTE", "MANAGES", "RTT", "LAG", "VERSION", "ADDRESS"];
    if style.wide {
        header.extend(["ROLE", "HEARD", "FINGERPRINT", "TROUBLE"]);
    }
    let unknown = || "-".to_owned();
    let rows = members.iter().map(|member| {
        let star = if me == Some(member.name.as_str()) { " *" } else { "" };
        let draining = if member.draining { " (draining)" } else { "" };
        // Without quorum, the fault may be this member's own.
        let state = if !has_quorum && member.state == "down" { "unreachable" } else { state_word(&member.state) };
        let is_known = has_quorum || member.manages > 0 || matches!(&*member.state, "alive" | "left");
        let manages = if is_known { member.manages.to_string() } else { unknown() };
        let mut row = vec![
            format!("{}{star}", member.name),
            state.to_owned(),
            maybe_age(member.since_ms),
            member.vote().to_owned(),
            format!("{manages}{draining}"),
            member.rtt_us.map_or_else(unknown, rtt),
            member.lag.map_or_else(unknown, |lag| lag.to_string()),
            member.version.clone().unwrap_or_else(unknown),
            member.address.clone().unwrap_or_else(unknown),
        ];
        if style.wide {
            row.extend([
                member.role.to_string(),
                maybe_age(member.last_heard_ms),
                member.fingerprint.clone(),
                member.trouble.clone().unwrap_or_else(unknown),
            ]);
        }
        row
    });
    style.table(&header, rows.collect())
}

fn view(view: &View, style: Style) -> String {
    let mut text = Text::default();
    text.lines(&view_table(view, style));
    findings(&mut text, &view.health);
    text.finish()
}

fn view_table(view: &View, style: Style) -> String {
    if style.form == Form::Matrix {
        let mut header = vec!["FROM \\ TO"];
        header.extend(view.rows.iter().map(|row| row.member.as_str()));
        let rows = view.rows.iter().map(|row| {
            let states = view.rows.iter().map(|column| {
                if column.member == row.member {
                    return "-".to_owned();
                }
                let seen = row.sees.iter().find(|sees| sees.member == column.member);
                seen.map_or_else(|| "unknown".to_owned(), |sees| state_word(&sees.state).to_owned())
            });
            std::iter::once(row.member.to_string()).chain(states).collect()
        });
        return style.table(&header, rows.collect());
    }
    let rows = view.rows.iter().map(|row| {
        let mut states: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
        for sees in &row.sees {
            states.entry(state_word(&sees.state)).or_default().push(sees.member.as_str());
        }
        let sees: Vec<_> =
            states.into_iter().map(|(state, members)| format!("{} {state}", fold_for_people(members))).collect();
        vec![row.member.to_string(), age(row.age_ms), row.hash.chars().take(12).collect(), sees.join("; ")]
    });
    style.table(&["MEMBER", "AGE", "VIEW", "SEES"], rows.collect())
}

fn quorum(report: &QuorumReport, style: Style) -> String {
    let line = |title: &str, found: Votes, tolerance: Option<&Tolerance>| {
        let weakest = tolerance.and_then(Tolerance::weak_spots).map(|spots| format!("  {spots}\n")).unwrap_or_default();
        format!("{title} {}   {}\n{weakest}", if found.quorate { "YES" } else { "NO" }, votes(found, tolerance))
    };
    let mut text = line("Quorum:", report.quorum, report.tolerance.as_ref());
    if let Some(then) = report.then {
        let without = fold_for_people(report.without.iter().map(|member| member.as_str()));
        text.push_str(&line(&format!("Without {without}:"), then, report.tolerance_then.as_ref()));
        if let Some(nodes) = report.stranded_then.filter(|nodes| *nodes > 0) {
            let nodes = count(nodes, "node");
            text.push_str(&format!("! {nodes} would have no manager: collective what-if --lose '{without}'\n"));
        }
    }
    let rows = report.voters.iter().map(|voter| {
        let granted = if voter.granted { format!("for {}ms", voter.for_ms) } else { "-".to_owned() };
        vec![voter.member.to_string(), yes_no(voter.granted).to_owned(), granted]
    });
    text.push_str(&style.table(&["VOTER", "GRANTED", "STILL"], rows.collect()));
    text
}

fn invites(invites: &Invites, style: Style) -> String {
    let rows = invites.invites.iter().map(|invite| {
        vec![
            invite.member.to_string(),
            invite.role.to_string(),
            clock(&invite.expires),
            invite.uses_left.to_string(),
            invite.attempts_left.to_string(),
        ]
    });
    style.table(&["MEMBER", "ROLE", "EXPIRES", "USES", "ATTEMPTS"], rows.collect())
}

fn groups(groups: &Groups, style: Style) -> String {
    if !style.wide {
        return Text::of_lines(groups.groups.iter().map(|group| &group.group));
    }
    let rows = groups.groups.iter().map(|group| vec![group.group.to_string(), group.nodes.to_string()]);
    style.table(&["GROUP", "NODES"], rows.collect())
}

fn actions(found: &Actions, style: Style) -> String {
    let rows = found.actions.iter().map(|action| vec![action.action.clone(), action.description.clone()]);
    style.table(&["ACTION", "DESCRIPTION"], rows.collect())
}

/// Formats moves of nodes, and how many nodes the members manage after them.
fn balance(balance: &Balance, style: Style) -> String {
    let row = |one: &NodeMoves| {
        vec![
            one.from.to_string(),
            one.to.to_string(),
            one.nodes.len().to_string(),
            fold_for_people(one.nodes.iter().map(NodeName::as_str)),
        ]
    };
    let rows: Vec<_> = balance.moves.iter().map(row).collect();
    let members = fold_for_people(balance.members.iter().map(|member| member.member.as_str()));
    let then = || balance.members.iter().map(|member| member.then);
    let share = match (then().min(), then().max()) {
        (Some(min), Some(max)) if min < max => format!("{members}: {min} to {max} nodes each"),
        (Some(min), _) => format!("{members}: {} each", count(min, "node")),
        _ => "no member can manage nodes".to_owned(),
    };
    let moved: usize = balance.moves.iter().map(|one| one.nodes.len()).sum();
    match (moved, balance.dry_run) {
        (0, _) if balance.stayed.is_empty() => format!("nothing to move; {share}\n"),
        (0, _) => format!("no node moved; {share}\n"),
        (_, true) => {
            style.table(&["FROM", "TO", "MOVES", "NODES"], rows)
                + &format!("{} would move; {share}\n", count(moved, "node"))
        }
        (_, false) => {
            style.table(&["FROM", "TO", "MOVED", "NODES"], rows) + &format!("{} moved; {share}\n", count(moved, "node"))
        }
    }
}

/// Returns the word for the manager of a node that has none, or none that the member knows of.
fn no_manager(node: &ManagerStatus, is_stale: bool) -> &'static str {
    if is_stale || node.manager_unknown { "unknown" } else { "unmanaged" }
}

fn managers(managers: &Managers, style: Style) -> String {
    let first = if managers.stale {
        "! STALE: no quorum, or still resyncing; showing this member's last known state\n"
    } else {
        ""
    };
    let body = match style.form {
        Form::Why => managers.nodes.iter().map(|node| why(node, managers.stale)).collect(),
        Form::ByMember => by_member(managers, style),
        _ => managers_table(managers, style),
    };
    format!("{first}{body}")
}

fn managers_table(managers: &Managers, style: Style) -> String {
    let mut header = vec!["NODE", "MANAGER", "DESIRED", "TOKEN", "REASON"];
    if style.wide {
        header.extend(["PREFERRED", "CANDIDATES"]);
    }
    let rows = managers.nodes.iter().map(|node| {
        let name =
            |member: &Option<_>, none: &str| member.as_ref().map_or_else(|| none.to_owned(), ToString::to_string);
        let mut row = vec![
            node.node.to_string(),
            name(&node.manager, no_manager(node, managers.stale)),
            name(&node.desired, "-"),
            node.token.clone().unwrap_or_else(|| "-".to_owned()),
            node.reason.clone(),
        ];
        if style.wide {
            let candidates: Vec<_> = node.candidates.iter().map(|member| member.as_str()).collect();
            row.extend([name(&node.preferred, "-"), candidates.join(",")]);
        }
        row
    });
    style.table(&header, rows.collect())
}

/// Lists the nodes of each member. Candidates without nodes are included; without quorum, they may have some.
fn by_member(managers: &Managers, style: Style) -> String {
    let candidates = managers.nodes.iter().flat_map(|node| &node.candidates);
    let mut members: BTreeMap<_, Vec<&str>> = candidates.map(|member| (member, Vec::new())).collect();
    let mut without: BTreeMap<_, Vec<&str>> = BTreeMap::new();
    for node in &managers.nodes {
        match &node.manager {
            Some(member) => members.entry(member).or_default().push(node.node.as_str()),
            None => without.entry(no_manager(node, managers.stale)).or_default().push(node.node.as_str()),
        }
    }
    let row = |name: &str, nodes: Vec<&str>| {
        let count = if nodes.is_empty() && managers.stale { "-".to_owned() } else { nodes.len().to_string() };
        let folded = if nodes.is_empty() { "-".to_owned() } else { fold_for_people(nodes) };
        vec![name.to_owned(), count, if style.wide { folded } else { shortened(&folded) }]
    };
    let lines = members.into_iter().map(|(member, nodes)| (member.as_str(), nodes)).chain(without);
    style.table(&["MEMBER", "MANAGES", "NODES"], lines.map(|(name, nodes)| row(name, nodes)).collect())
}

fn why(node: &ManagerStatus, is_stale: bool) -> String {
    let mut text = Text::default();
    text.line(&node.node);
    let mut line = |key: &str, value: String| text.line(format!("  {key:<11} {value}"));
    match (&node.manager, &node.token) {
        (Some(manager), Some(token)) => line("manager", format!("{manager}, under token {token}")),
        (Some(manager), None) => line("manager", manager.to_string()),
        (None, _) => line("manager", no_manager(node, is_stale).to_owned()),
    }
    if let Some(desired) = &node.desired {
        line("desired", desired.to_string());
    }
    if let Some(preferred) = &node.preferred {
        line("preferred", preferred.to_string());
    }
    let candidates: Vec<_> = node.candidates.iter().map(|member| member.as_str()).collect();
    line("candidates", if candidates.is_empty() { "none".to_owned() } else { candidates.join(", ") });
    line("reason", node.reason.clone());
    for out in &node.ruled_out {
        line("ruled out", format!("{}: {}", out.member, out.reason));
    }
    for unknown in &node.unknown {
        line("ignored", format!("{unknown}: no such member"));
    }
    text.finish()
}

fn events(events: &Events) -> String {
    Text::of_lines(events.events.iter().map(event))
}

fn event(event: &LoggedEvent) -> String {
    let token = event.token.as_ref().map(|token| format!(" [{token}]")).unwrap_or_default();
    let kind = event.kind.word();
    match &event.seen_by {
        Some(member) => format!("{}  {member:<10}  {kind:<18}  {}{token}", clock(&event.time), event.message),
        None => format!("{:>6}  {}  {kind:<18}  {}{token}", event.seq, clock(&event.time), event.message),
    }
}

/// Formats what was done: one line for each change, then the sentence.
pub(super) fn done_text(done: &Done) -> String {
    let message = Some(&done.message).filter(|message| !message.is_empty());
    Text::of_lines(done.changes.iter().chain(message))
}
