//! What a change of addresses says about the nodes that are running.

use super::transcript::play_each;

#[test]
fn a_new_address_needs_a_reboot_only_on_a_running_diskless_node() {
    play_each(&[
        "set n1 net.ipv4_address=10.0.0.71 ~ collective power n1 reset",
        "set n4 net.ipv4_address=10.0.0.74 !~ next boot",
        "set n1 location.rack=r7 !~ next boot",
    ]);
}
