//! Confirmation prompts, and the check whether a user is there to answer them.

use collective_api::ErrorCode;
use collective_types::count::count;

pub(crate) use crate::context::is_interactive;
use crate::context::{Context, Failure, refuse};
use crate::noderanges::expand;
use crate::text::shown;

/// A yes-or-no question.
pub(crate) struct Question<T> {
    pub(crate) text: String,
    /// The subject that a confirmation applies to.
    pub(crate) subject: T,
}

impl Context<'_, '_> {
    /// Asks a yes-or-no question. The answer is no if stdin is not a terminal.
    pub(crate) fn confirm(&mut self, question: &str) -> Result<bool, Failure> {
        if !self.io.stdin_is_terminal {
            return Ok(false);
        }
        write!(self.io.stderr, "{question} [y/N] ")?;
        self.io.stderr.flush()?;
        let is_confirmed = matches!(self.read_line()?.trim(), "y" | "Y" | "yes");
        if is_confirmed {
            self.accept_warnings();
        }
        Ok(is_confirmed)
    }

    /// Asks a question about data that may change while the user thinks. After a yes, `current` builds the question
    /// again, and it is asked again if its subject differs. So a command never acts on something that was not shown.
    pub(crate) fn confirm_current<T: PartialEq>(
        &mut self,
        mut question: Question<T>,
        mut current: impl FnMut(&mut Self) -> Result<Question<T>, Failure>,
    ) -> Result<bool, Failure> {
        while self.confirm(&question.text)? {
            let now = current(self)?;
            if now.subject == question.subject {
                return Ok(true);
            }
            writeln!(self.io.stderr, "The selection changed while waiting for confirmation.")?;
            question = now;
        }
        Ok(false)
    }

    /// Asks a question about the nodes of a noderange, and asks again if the noderange selects other nodes by then.
    pub(crate) fn confirm_nodes(&mut self, noderange: &str, text: String) -> Result<bool, Failure> {
        if !self.io.stdin_is_terminal {
            return Ok(false);
        }
        let current = |cx: &mut Self| {
            let found = expand(cx, noderange)?;
            let nodes = count(found.nodes.len(), "node");
            let text = shown(&format!("{noderange} now selects {nodes}: {}. Continue?", found.folded)).to_string();
            Ok::<_, Failure>(Question { text, subject: (found.nodes, found.named_at) })
        };
        let subject = current(self)?.subject;
        self.confirm_current(Question { text, subject }, current)
    }
}

/// Asks for confirmation if a command affects more nodes than `-m` allows. Returns whether so many are allowed: without
/// `-m`, the daemon's own limit applies.
pub(crate) fn confirm_node_limit(cx: &mut Context<'_, '_>, max: Option<usize>, nodes: &str) -> Result<bool, Failure> {
    let Some(max) = max else { return Ok(false) };
    let found = expand(cx, nodes)?;
    let message =
        format!("{nodes} selects {}, which exceeds the limit of {max} set by -m", count(found.nodes.len(), "node"));
    if found.nodes.len() <= max || cx.confirm_nodes(nodes, format!("{message}. Continue?"))? {
        return Ok(true);
    }
    Err(refuse(ErrorCode::NeedsForce, message, "nothing was changed; select fewer nodes, or raise -m"))
}
