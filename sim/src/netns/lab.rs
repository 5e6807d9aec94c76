//! A real test network: one namespace for each host, and a switch that drops the traffic that faults block.
//!
//! The switch is a bridge in another namespace, and a second network is a second bridge there. The black-box tests also
//! include this file.

use std::fmt::Write as _;
use std::io::Write as _;
use std::process::{Command, Output, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};

use anyhow::{Context, bail};

/// The UDP port of every member. Each has its own network namespace.
const PORT: u16 = 7461;
/// The number of addresses that share the third byte.
const BLOCK: usize = 250;

/// The initial rules of the switch, which drop nothing. Faults name the blocked pairs in the set `cut`. A single `nft`
/// transaction replaces all rules, so that no packet sees a partly applied fault.
const TABLE: &str = "table bridge faults {
    set cut {
        type ipv4_addr . ipv4_addr
    }
    chain forward {
        type filter hook forward priority 0
    }
}
";

/// The number of networks that this process has created.
static MADE: AtomicU32 = AtomicU32::new(0);

/// What the switch drops.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Cuts {
    /// The pairs of sender and receiver whose packets are dropped.
    pub(super) pairs: Vec<(usize, usize)>,
    /// How many of a thousand packets are lost.
    pub(super) loss: u64,
    /// Machines of which more packets are lost, those to them and those from them, and how many of a thousand.
    pub(super) lossy: Vec<(usize, u64)>,
    /// The pairs whose packets are dropped on only the first network, and on only the second.
    pub(super) pairs_on: [Vec<(usize, usize)>; 2],
    /// How many of a thousand packets are lost on each network, instead of `loss` if that is less.
    pub(super) loss_on: [u64; 2],
}

/// The network namespaces of the machines and of the switch. All are removed when this is dropped.
#[derive(Debug)]
pub(super) struct Lab {
    pub(super) id: String,
    /// The namespaces to remove.
    made: Vec<String>,
}

impl Lab {
    /// Checks that this machine can run such a network. The error says what to do about it.
    pub(super) fn is_possible() -> anyhow::Result<()> {
        const HINT: &str = "or leave out `--level netns`: level core needs no rights";
        if !rustix::process::geteuid().is_root() {
            bail!("level netns makes network namespaces, which needs root: try again with sudo, {HINT}");
        }
        for (tool, package) in [("ip", "iproute2"), ("nft", "nftables")] {
            if Command::new(tool).arg("-V").output().is_err() {
                bail!("level netns needs `{tool}`, which is not installed: install {package}, {HINT}");
            }
        }
        Ok(())
    }

    /// Builds a network for a number of machines.
    ///
    /// # Errors
    /// Fails if the system refuses a step. Everything created so far is removed.
    pub(super) fn build(machines: usize) -> anyhow::Result<Self> {
        Self::wired(|lab| lab.wire(machines))
    }

    /// Builds a network whose namespaces and connections are created by `wire`.
    ///
    /// # Errors
    /// As [`Self::build`].
    pub(super) fn wired(wire: impl FnOnce(&mut Self) -> anyhow::Result<()>) -> anyhow::Result<Self> {
        Self::is_possible()?;
        let number = MADE.fetch_add(1, Ordering::Relaxed);
        let mut lab = Self { id: format!("cs{}x{number}", std::process::id()), made: Vec::new() };
        wire(&mut lab).context(
            "level netns cannot make network namespaces here (in a container: it needs the capability SYS_ADMIN)",
        )?;
        Ok(lab)
    }

    fn wire(&mut self, machines: usize) -> anyhow::Result<()> {
        self.add(self.switch())?;
        for machine in 0..machines {
            let namespace = self.namespace(machine);
            self.add(namespace.clone())?;
            ip(&format!("-n {namespace} link set lo up"))?;
        }
        self.add_network(0, machines)?;
        nft(&self.switch(), TABLE)
    }

    /// Joins the machines by the first network, which has number 0, or by the second.
    ///
    /// # Errors
    /// Fails if the system refuses a step.
    pub(super) fn add_network(&self, network: usize, machines: usize) -> anyhow::Result<()> {
        let switch = self.switch();
        let port = ["p", "q"][network];
        ip(&format!("-n {switch} link add br{network} type bridge"))?;
        ip(&format!("-n {switch} link set br{network} up"))?;
        for machine in 0..machines {
            let namespace = self.namespace(machine);
            ip(&format!("link add eth{network} netns {namespace} type veth peer name {port}{machine} netns {switch}"))?;
            ip(&format!("-n {switch} link set {port}{machine} master br{network} up"))?;
            ip(&format!("-n {namespace} addr add {}/16 dev eth{network}", address_on(network, machine)))?;
            ip(&format!("-n {namespace} link set eth{network} up"))?;
        }
        Ok(())
    }

    /// Creates a namespace, which is removed with the lab.
    pub(super) fn add(&mut self, namespace: String) -> anyhow::Result<()> {
        ip(&format!("netns add {namespace}"))?;
        self.made.push(namespace);
        Ok(())
    }

    /// Returns the name of the switch's namespace.
    pub(super) fn switch(&self) -> String {
        format!("{}s", self.id)
    }

    /// Returns the name of a machine's namespace.
    pub(super) fn namespace(&self, machine: usize) -> String {
        format!("{}m{machine}", self.id)
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        for namespace in self.made.iter().rev() {
            // Only this run starts processes there. Daemons may leave actions and their watchdogs behind.
            kill_all_in(namespace);
            if let Err(error) = ip(&format!("netns del {namespace}")) {
                eprintln!("collective-sim: {error:#}; take it away with: ip netns del {namespace}");
            }
        }
    }
}

/// Returns the IP address of a machine on the first network.
pub(super) fn address(machine: usize) -> String {
    address_on(0, machine)
}

fn address_on(network: usize, machine: usize) -> String {
    format!("10.{}.{}.{}", 78 + network, machine / BLOCK, machine % BLOCK + 1)
}

/// Returns the address on which a member listens to use both networks.
pub(super) fn listen_everywhere() -> String {
    format!("[::]:{PORT}")
}

/// Returns the address on which a machine's member listens.
pub(super) fn listen(machine: usize) -> String {
    format!("{}:{PORT}", address(machine))
}

/// Atomically replaces what a switch drops.
pub(super) fn apply(switch: &str, cuts: &Cuts) -> anyhow::Result<()> {
    nft(switch, &rules(cuts))
}

fn rules(cuts: &Cuts) -> String {
    let mut rules = "flush chain bridge faults forward\nflush set bridge faults cut\n".to_owned();
    rules.push_str("add rule bridge faults forward ip saddr . ip daddr @cut drop\n");
    for network in 0..2 {
        let pair =
            |(from, to): &(usize, usize)| format!("{} . {}", address_on(network, *from), address_on(network, *to));
        let pairs: Vec<_> = cuts.pairs.iter().chain(&cuts.pairs_on[network]).map(pair).collect();
        if !pairs.is_empty() {
            let _ = writeln!(rules, "add element bridge faults cut {{ {} }}", pairs.join(", "));
        }
        let (first, loss) = (address_on(network, 0), cuts.loss.max(cuts.loss_on[network]));
        if loss > 0 {
            let _ = writeln!(
                rules,
                "add rule bridge faults forward ip saddr {first}/16 numgen random mod 1000 < {loss} drop"
            );
        }
    }
    for (machine, loss) in &cuts.lossy {
        for way in ["saddr", "daddr"] {
            let address = address(*machine);
            let _ = writeln!(
                rules,
                "add rule bridge faults forward ip {way} {address} numgen random mod 1000 < {loss} drop"
            );
        }
    }
    rules
}

/// Kills all processes in a namespace that this run created.
fn kill_all_in(namespace: &str) {
    let Ok(output) = Command::new("ip").args(["netns", "pids", namespace]).output() else { return };
    let pids = String::from_utf8_lossy(&output.stdout).into_owned();
    for pid in pids.split_whitespace().filter_map(|pid| rustix::process::Pid::from_raw(pid.parse().ok()?)) {
        // The process may have ended already.
        let _ = rustix::process::kill_process(pid, rustix::process::Signal::KILL);
    }
}

/// Runs an `ip` command of iproute2.
pub(super) fn ip(words: &str) -> anyhow::Result<()> {
    let output = Command::new("ip").args(words.split(' ')).stdin(Stdio::null()).output().context("ip")?;
    good(output, || format!("ip {words}"))
}

fn nft(switch: &str, rules: &str) -> anyhow::Result<()> {
    let mut command = Command::new("ip");
    command.args(["netns", "exec", switch, "nft", "-f", "-"]);
    let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
    if let Some(mut pipe) = child.stdin.take() {
        pipe.write_all(rules.as_bytes())?;
    }
    good(child.wait_with_output()?, || format!("nft: {rules}"))
}

fn good(output: Output, what: impl Fn() -> String) -> anyhow::Result<()> {
    if output.status.success() {
        return Ok(());
    }
    bail!("{}: {}", what(), String::from_utf8_lossy(&output.stderr).trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nftables_fault_rules_flush_the_previous_rules() {
        let text = rules(&Cuts { pairs: vec![(0, 1), (1, 0)], loss: 100, lossy: vec![(1, 250)], ..Cuts::default() });
        assert!(text.starts_with("flush chain bridge faults forward\nflush set bridge faults cut\n"), "{text}");
        assert!(text.contains("cut { 10.78.0.1 . 10.78.0.2, 10.78.0.2 . 10.78.0.1 }"), "{text}");
        assert!(text.contains("mod 1000 < 100 drop"), "{text}");
        assert!(text.contains("ip daddr 10.78.0.2 numgen random mod 1000 < 250 drop"), "{text}");
        assert!(!rules(&Cuts::default()).contains("add element"), "an empty set takes no element");
    }

    #[test]
    fn a_fault_of_one_network_has_no_rule_for_the_other() {
        let text = rules(&Cuts { pairs_on: [Vec::new(), vec![(0, 1)]], loss_on: [0, 300], ..Cuts::default() });
        assert!(text.contains("cut { 10.79.0.1 . 10.79.0.2 }") && !text.contains("10.78."), "{text}");
        assert!(text.contains("10.79.0.1/16 numgen random mod 1000 < 300 drop"), "{text}");
    }

    #[test]
    fn every_machine_has_an_address_of_its_own() {
        let all: std::collections::BTreeSet<_> = (0..1_000).map(address).collect();
        assert_eq!(all.len(), 1_000);
        assert_eq!((address(0), address(250)), ("10.78.0.1".to_owned(), "10.78.1.1".to_owned()));
    }
}
