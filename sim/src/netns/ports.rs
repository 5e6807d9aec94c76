//! The namespace topology for the user-space switch, which can do more to packets than drop them.
//!
//! Each host is connected to its own port namespace, in which `Switch` opens a socket for each other host, under that
//! host's address.

use super::lab::{Lab, address, ip};

/// What connects the machines of a network.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Between {
    /// A bridge, whose rules drop packets.
    Bridge,
    /// A port for each machine, in which a switch in user space opens its sockets.
    Ports,
}

impl Lab {
    /// Builds a network for a number of machines with this kind of connection.
    ///
    /// # Errors
    /// As [`Self::build`].
    pub(super) fn build_with(machines: usize, between: Between) -> anyhow::Result<Self> {
        match between {
            Between::Bridge => Self::build(machines),
            Between::Ports => Self::wired(|lab| lab.wire_ports(machines)),
        }
    }

    fn wire_ports(&mut self, machines: usize) -> anyhow::Result<()> {
        for machine in 0..machines {
            let (namespace, port) = (self.namespace(machine), self.port(machine));
            self.add(namespace.clone())?;
            self.add(port.clone())?;
            ip(&format!("link add eth0 netns {namespace} type veth peer name port netns {port}"))?;
            ip(&format!("-n {namespace} addr add {}/16 dev eth0", address(machine)))?;
            ip(&format!("-n {namespace} link set lo up"))?;
            ip(&format!("-n {namespace} link set eth0 up"))?;
            ip(&format!("-n {port} link set lo up"))?;
            ip(&format!("-n {port} link set port up"))?;
            for other in (0..machines).filter(|other| *other != machine) {
                ip(&format!("-n {port} addr add {}/32 dev lo", address(other)))?;
            }
            ip(&format!("-n {port} route add {}/32 dev port", address(machine)))?;
        }
        Ok(())
    }

    /// Returns the name of a machine's port namespace.
    pub(super) fn port(&self, machine: usize) -> String {
        format!("{}p{machine}", self.id)
    }
}
