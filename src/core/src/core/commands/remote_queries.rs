//! Starts the requests that other members must answer: ping, running actions, forwarded queries and the audit log.

use std::time::Duration;

use collective_api::{AuditQuery, ErrorCode, LogFilter, Ran, Refusal, Request, Response, call};
use collective_planner::planning::Resolved;
use collective_types::name::MemberName;

use crate::calls::encoding::MemberQuery;
use crate::calls::relay::is_reachable;
use crate::core::Core;
use crate::core::commands::dispatch::{Begun, Execute, Execution};
use crate::event::RequestId;

/// The default number of audit records that each member reads.
const LOG_LINES: usize = 10_000;

impl Execute for call::Ping {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_ping(command.id, &self.member, command.within)
    }
}

impl Execute for call::Running {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_running(command.id, &self.member, command.within)
    }
}

impl Execute for call::At {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_member(command.id, &self.member, self.call, command.within)
    }
}

impl Execute for call::Log {
    fn execute(self, core: &mut Core, command: Execution) -> Begun {
        core.ask_log(command.id, command.resolved, (self.since_ms, self.last, self.filter), command.within);
        Ok(None)
    }
}

impl Core {
    /// Times a round trip to a member.
    fn ask_ping(&mut self, id: RequestId, name: &MemberName, within: Duration) -> Begun {
        let member = self.view().member_named(name)?;
        if member != self.cx.me && !self.cx.links.contains_key(&member) {
            let why = self.cx.trouble.get(&member).cloned().unwrap_or_else(|| "there is no connection to it".into());
            let hint = "check the members: collective members";
            return Err(Refusal::new(ErrorCode::Failure, format!("{name} cannot be reached: {why}"), hint));
        }
        self.questions.ask(&mut self.cx, id, [member].into(), MemberQuery::Echo, within);
        Ok(None)
    }

    /// Asks a member for the actions in progress there.
    fn ask_running(&mut self, id: RequestId, name: &MemberName, within: Duration) -> Begun {
        let member = self.view().member_named(name)?;
        if member == self.cx.me {
            return Ok(Some(Response::Ran(Ran { results: vec![self.actions.running(&self.cx)], ..Ran::default() })));
        }
        if !is_reachable(&self.cx, &self.peers, member) {
            return Err(no_link(ErrorCode::TryAgain, name));
        }
        self.questions.ask(&mut self.cx, id, [member].into(), MemberQuery::Running, within);
        Ok(None)
    }

    /// Forwards an administrator's query to another member.
    fn ask_member(&mut self, id: RequestId, name: &MemberName, question: Box<Request>, within: Duration) -> Begun {
        if !question.is_about_member() {
            let message = format!("`{}` cannot be directed to a specific member", question.kind());
            return Err(Refusal::new(ErrorCode::Usage, message, format!("omit @{name}")));
        }
        let member = self.view().member_named(name)?;
        if !is_reachable(&self.cx, &self.peers, member) {
            return Err(no_link(ErrorCode::Unreachable, name));
        }
        self.questions.ask(&mut self.cx, id, [member].into(), MemberQuery::Request(question), within);
        Ok(None)
    }

    /// Asks all members that answer for their audit records since a time, at most the last ones.
    fn ask_log(
        &mut self,
        id: RequestId,
        resolved: Resolved,
        (since_ms, last, filter): (u64, Option<usize>, LogFilter),
        within: Duration,
    ) {
        let (names, unknown) =
            if let Resolved::Names(names, unknown) = resolved { (Some(names), unknown) } else { (None, None) };
        let collective = Some(self.cx.roster.cluster.to_string());
        let query = AuditQuery { names, since_ms, last: last.unwrap_or(LOG_LINES), collective, filter };
        let others = self.cx.roster.ids().filter(|id| is_reachable(&self.cx, &self.peers, *id));
        let members = others.chain([self.cx.me]).collect();
        // The daemon needs the rest of the time to join the answers.
        self.questions.ask(&mut self.cx, id, members, MemberQuery::AuditLog(query), within - within / 4);
        self.questions.refuse_if_empty(id, unknown);
    }
}

fn no_link(code: ErrorCode, name: &MemberName) -> Refusal {
    Refusal::new(code, format!("{name} does not respond to this member"), format!("collective ping {name}"))
}
