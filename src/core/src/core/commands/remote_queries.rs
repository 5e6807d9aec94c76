//! Starts the requests that other members must answer: ping, running actions, forwarded queries and the audit log.

use collective_api::{AuditQuery, ErrorCode, Ran, Refusal, Response, call};
use collective_planner::planning::Resolved;
use collective_types::name::MemberName;

use crate::calls::encoding::MemberQuery;
use crate::calls::relay::is_reachable;
use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};

/// The default number of audit records that each member reads.
const LOG_LINES: usize = 10_000;

impl Execute for call::Ping {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let name = &self.member;
        let member = core.view().member_named(name)?;
        if member != core.cx.me && !core.cx.links.contains_key(&member) {
            let why = core.cx.trouble.get(&member).cloned().unwrap_or_else(|| "there is no connection to it".into());
            let hint = "check the members: collective members";
            return Err(Refusal::new(ErrorCode::Failure, format!("{name} cannot be reached: {why}"), hint));
        }
        core.questions.ask(&mut core.cx, command.id, [member].into(), MemberQuery::Echo, command.within);
        Ok(None)
    }
}

impl Execute for call::Running {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let name = &self.member;
        let member = core.view().member_named(name)?;
        if member == core.cx.me {
            return Ok(Some(Response::Ran(Ran { results: vec![core.actions.running(&core.cx)], ..Ran::default() })));
        }
        if !is_reachable(&core.cx, &core.peers, member) {
            return Err(no_link(ErrorCode::TryAgain, name));
        }
        core.questions.ask(&mut core.cx, command.id, [member].into(), MemberQuery::Running, command.within);
        Ok(None)
    }
}

impl Execute for call::At {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { member: ref name, call: question } = self;
        if !question.is_about_member() {
            let message = format!("`{}` cannot be directed to a specific member", question.kind());
            return Err(Refusal::new(ErrorCode::Usage, message, format!("omit @{name}")));
        }
        let member = core.view().member_named(name)?;
        if !is_reachable(&core.cx, &core.peers, member) {
            return Err(no_link(ErrorCode::Unreachable, name));
        }
        core.questions.ask(&mut core.cx, command.id, [member].into(), MemberQuery::Request(question), command.within);
        Ok(None)
    }
}

impl Execute for call::Log {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        let Self { since_ms, last, filter, .. } = self;
        let Execution { id, resolved, within, .. } = command;

        let (names, unknown) =
            if let Resolved::Names(names, unknown) = resolved { (Some(names), unknown) } else { (None, None) };
        let collective = Some(core.cx.roster.cluster.to_string());
        let query = AuditQuery { names, since_ms, last: last.unwrap_or(LOG_LINES), collective, filter };
        let others = core.cx.roster.ids().filter(|id| is_reachable(&core.cx, &core.peers, *id));
        let members = others.chain([core.cx.me]).collect();
        // The daemon needs the rest of the time to join the answers.
        core.questions.ask(&mut core.cx, id, members, MemberQuery::AuditLog(query), within - within / 4);
        core.questions.refuse_if_empty(id, unknown);
        Ok(None)
    }
}

fn no_link(code: ErrorCode, name: &MemberName) -> Refusal {
    Refusal::new(code, format!("{name} does not respond to this member"), format!("collective ping {name}"))
}
