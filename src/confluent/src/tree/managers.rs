//! Answers conditions on `collective.manager` from the current managers.
//!
//! Confluent rewrites that attribute in a failover, so its clients select the nodes of a server by it. In Collective it
//! is only a preference, and usually unset.

use axum::http::StatusCode;
use collective_api::{MemberName, NodeName};
use collective_nodes::noderange::{self, Comparison, fold};
use collective_nodes::schema::MANAGER;

use crate::REQUEST_BYTES_MAX;
use crate::backend::Backend;
use crate::error::Error;
use crate::operation::Scope;

/// A noderange that selects nothing: an empty page of all nodes.
const NO_NODES: &str = ">0";

/// The managers that the member knows of.
#[derive(Default)]
struct CurrentManagers {
    nodes: Vec<(NodeName, Option<MemberName>)>,
    /// Whether the member lacks quorum. It then knows at most the managers at its own site.
    is_stale: bool,
}

/// Replaces each condition on `collective.manager` by the nodes whose current manager meets it.
pub(super) async fn resolve(backend: &dyn Backend, scope: Scope) -> Result<Scope, Error> {
    let Scope::Range(range) = &scope else { return Ok(scope) };
    // Every spelling of the attribute has this word.
    if !range.contains("manager") {
        return Ok(scope);
    }
    // Compiling patterns can take long. The member reports an invalid noderange.
    let text = range.clone();
    let Ok(Ok(parsed)) = tokio::task::spawn_blocking(move || noderange::parse(&text)).await else { return Ok(scope) };
    let mut conditions = parsed.comparisons();
    conditions.retain(|(_, comparison)| comparison.attribute() == MANAGER);
    if conditions.is_empty() {
        return Ok(scope);
    }

    let managers = CurrentManagers::read(backend).await?;
    let mut resolved = range.clone();
    for (span, comparison) in conditions.into_iter().rev() {
        resolved.replace_range(span, &format!("({})", managers.select(comparison)?));
        if resolved.len() > REQUEST_BYTES_MAX {
            return Err(Error::too_large(&format!("the list of the nodes that {MANAGER} selects"), REQUEST_BYTES_MAX));
        }
        tokio::task::yield_now().await;
    }
    Ok(Scope::Range(resolved))
}

impl CurrentManagers {
    async fn read(backend: &dyn Backend) -> Result<Self, Error> {
        let mut managers = Self::default();
        for part in backend.all_managers().await? {
            managers.is_stale |= part.stale;
            managers.nodes.extend(part.nodes.into_iter().map(|status| (status.node, status.manager)));
            tokio::task::yield_now().await;
        }
        Ok(managers)
    }

    /// Returns a noderange of the nodes whose manager meets a condition. A node without one has an empty value.
    fn select(&self, comparison: &Comparison) -> Result<String, Error> {
        let selected =
            self.nodes.iter().filter(|(_, manager)| comparison.accepts(manager.iter().map(MemberName::as_str)));
        let folded = fold(selected.map(|(node, _)| node.as_str()));

        // An unknown manager must not pass for a missing one, and an empty result would claim that there are no nodes.
        if self.is_stale && (folded.is_empty() || comparison.accepts([])) {
            let message = format!("cannot select nodes by {MANAGER}: this member has no quorum");
            return Err(Error::new(StatusCode::SERVICE_UNAVAILABLE, message));
        }
        Ok(if folded.is_empty() { NO_NODES.to_owned() } else { folded })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_quorum_only_known_managers_select_nodes() {
        let node = |name| NodeName::new(name).expect("a name");
        let nodes = vec![(node("lds1"), MemberName::new("leeds1").ok()), (node("n1"), None)];
        let mut managers = CurrentManagers { nodes, is_stale: false };
        let select = |managers: &CurrentManagers| {
            ["==leeds1", "==mgt1", "!=leeds1", "=="].map(|condition| {
                let parsed = noderange::parse(&format!("{MANAGER}{condition}")).expect("a condition");
                managers.select(parsed.comparisons()[0].1).unwrap_or_else(|error| error.status.as_str().to_owned())
            })
        };

        assert_eq!(select(&managers), ["lds1", NO_NODES, "n1", "n1"]);
        managers.is_stale = true;
        assert_eq!(select(&managers), ["lds1", "503", "503", "503"]);
    }
}
