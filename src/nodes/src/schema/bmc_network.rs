//! The attributes with which `bmcnetwork` changes the IPv4 settings of a BMC.

/// The action that changes the settings, and the command that the history shows for its changes.
pub const ACTION: &str = "bmcnetwork";
/// The action that only compares them with the inventory.
pub const SHOW_ACTION: &str = "bmcnetwork-show";
/// The desired address, if it is not that in `bmc`.
pub const ADDRESS: &str = "net.bmc.ipv4_address";
/// The MAC address of the BMC.
pub const HWADDR: &str = "net.bmc.hwaddr";
/// An unfinished change, as JSON.
pub const PENDING: &str = "hardwaremanagement.networkpending";
/// The addresses from which the BMC has been moved, separated by commas.
pub const FORMER: &str = "hardwaremanagement.formeraddresses";
/// The tagged VLAN of the BMC.
pub const VLAN: &str = "net.bmc.vlan_id";
/// The value of [`VLAN`] that removes the tag. Without a value, the BMC keeps its VLAN.
pub const UNTAGGED: &str = "0";
