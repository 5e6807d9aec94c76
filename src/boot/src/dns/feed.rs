//! Decides which versions of the inventory become DNS records.
//!
//! Clients take NXDOMAIN as final, and ask no other member. So a daemon that merely lacks the nodes must not empty the
//! zones.

use collective_types::name::MemberName;

use crate::hosts::HostsVersion;
use crate::{Service, read};

#[derive(Debug, Default)]
pub(crate) struct Feed {
    /// The version of the database that was accepted last.
    version: String,
    /// The name of this member and the hosts that were passed on last.
    hosts: Option<(MemberName, HostsVersion)>,
    history: History,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum History {
    #[default]
    NoNodesYet,
    HadNodes,
    /// The daemon has lost its database, and is a collective of its own until it joins again.
    LostNodes,
}

impl Feed {
    /// Passes the table to the DNS server, if there is one. The table must show all of this version.
    pub(crate) fn update(&mut self, service: &Service, version: &str, has_quorum: bool) {
        let Some(server) = &service.dns else { return };
        if self.version == version {
            return;
        }
        let Some(catalog) = read(&service.catalog).clone() else { return };
        let table = read(&service.table);
        let is_registered = catalog.profiles.servers.contains_key(&catalog.member);
        if !self.accepts(table.nodes().next().is_some(), is_registered, has_quorum) {
            return;
        }
        version.clone_into(&mut self.version);

        // Most writes change no name and no address.
        let hosts = Some((catalog.member.clone(), HostsVersion::of(&table, &catalog.profiles)));
        if self.hosts != hosts {
            self.hosts = hosts;
            server.update(table.nodes().cloned().collect(), catalog);
        }
    }

    fn accepts(&mut self, has_nodes: bool, is_registered: bool, has_quorum: bool) -> bool {
        // A user who removes all nodes leaves the registration of this service.
        if self.history == History::HadNodes && !has_nodes && !is_registered {
            self.history = History::LostNodes;
        }
        let is_complete =
            if self.history == History::LostNodes { has_nodes && has_quorum } else { has_nodes || has_quorum };
        if is_complete && has_nodes {
            self.history = History::HadNodes;
        }
        is_complete
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_records_outlast_the_loss_of_the_database() {
        let mut feed = Feed::default();
        for (event, has_nodes, is_registered, has_quorum, is_accepted) in [
            ("it joins", false, false, false, false),
            ("the inventory is empty", false, false, true, true),
            ("it has nodes, but no quorum", true, true, false, true),
            ("the last node is removed", false, true, true, true),
            ("the database is lost", false, false, true, false),
            ("the service registers there", false, true, true, false),
            ("it joins again, and has some nodes", true, false, false, false),
            ("it has caught up", true, false, true, true),
            ("it loses quorum", true, true, false, true),
        ] {
            assert_eq!(feed.accepts(has_nodes, is_registered, has_quorum), is_accepted, "{event}");
        }
    }
}
