//! Lets the machines of a rollout boot, with the requests that the boot service would send for a diskless one.

use std::net::Ipv4Addr;
use std::time::Duration;

use collective_api::{BootClient, InstallerReport, Request, Response, TokenText, call};
use collective_types::name::NodeName;

use crate::machine::{DISK, Defect, Machine, State};
use crate::runner::{Platform, Runner, View, WITHIN};

/// How often the machines advance.
const TICK: Duration = Duration::from_millis(100);
/// The pause before a machine tries the next member.
pub(super) const RETRY_AFTER: Duration = Duration::from_millis(500);

/// One boot of a machine. It ends early when the machine is reset or powered off.
#[derive(Clone, Debug)]
pub(super) struct Boot {
    pub(super) turn: u64,
    pub(super) node: NodeName,
    pub(super) address: Ipv4Addr,
    pub(super) number: u64,
}

/// Returns the address of the machine with this index in a rollout.
pub(super) const fn address_of(turn: u64, index: usize) -> Ipv4Addr {
    Ipv4Addr::from_bits(0x0b00_0001 + ((turn as u32) << 8) + index as u32)
}

impl<P: Platform> Runner<P> {
    /// Advances and checks the machines of a rollout for as long as they exist.
    pub(super) async fn run_machines(&self, turn: u64) {
        while let Some(boots) = self.advance_machines(turn) {
            for boot in boots {
                let runner = self.clone();
                tokio::spawn(async move { runner.boot_machine(&boot).await });
            }
            self.sleep(TICK).await;
        }
    }

    /// Returns the boots that begin now.
    fn advance_machines(&self, turn: u64) -> Option<Vec<Boot>> {
        let mut state = self.lock();
        let time = state.time();
        let fleet = state.fleets.get_mut(&turn)?;
        let mut boots = Vec::new();
        for (index, (node, machine)) in fleet.machines.iter_mut().enumerate() {
            machine.advance(time);
            if machine.state == State::Starting {
                machine.state = State::Booting;
                boots.push(Boot { turn, node: node.clone(), address: address_of(turn, index), number: machine.boot });
            }
        }
        if let Err((rule, what)) = fleet.check() {
            state.violate(rule, what);
            return None;
        }
        for boot in &boots {
            state.count("machine boots");
            state.tell(|| format!("{} begins boot {}", boot.node, boot.number));
        }
        Some(boots)
    }

    /// Works on the machine of a boot. Returns none if that boot is over.
    pub(super) fn during<T>(&self, boot: &Boot, work: impl FnOnce(&mut Machine) -> T) -> Option<T> {
        let mut state = self.lock();
        let machine = state.fleets.get_mut(&boot.turn)?.machines.get_mut(&boot.node)?;
        let is_current = machine.boot == boot.number && !matches!(machine.state, State::Stopping | State::Off);
        is_current.then(|| work(machine))
    }

    pub(super) async fn spend(&self, boot: &Boot, least_ms: u64, most_ms: u64) -> Option<()> {
        let takes = self.during(boot, |machine| machine.draw_time(least_ms, most_ms))?;
        self.sleep(Duration::from_nanos(takes)).await;
        Some(())
    }

    async fn boot_machine(&self, boot: &Boot) -> Option<()> {
        self.spend(boot, 300, 2_000).await?;
        if self.lock().fleets.get(&boot.turn)?.ledger.is_some() {
            return self.boot_for_operator(boot).await;
        }
        let (version, is_recorded) = if self.during(boot, |machine| machine.boots_from_network)? {
            self.load_from_network(boot).await?
        } else {
            (DISK.to_owned(), false)
        };
        self.during(boot, |machine| machine.version.clone_from(&version))?;
        let is_slow = self.during(boot, |machine| machine.was_switched && machine.one_in(10))?;
        self.spend(boot, 300, if is_slow { 25_000 } else { 3_000 }).await?;
        // The model assumes that a boot never completes while a reset is pending. Otherwise it would be mistaken for
        // the boot after the reset.
        if self.during(boot, |machine| machine.awaits_reset())? {
            return None;
        }
        let is_broken = self.lock().fleets.get(&boot.turn)?.broken_versions.contains(&version);
        let state = self.during(boot, |machine| {
            let hangs = is_broken || machine.was_switched && machine.defect == Some(Defect::BootHangs);
            machine.state = if hangs { State::Hung } else { State::Running };
            machine.state
        })?;
        self.lock().tell(|| format!("{} is {state:?} with version {version}", boot.node));
        let report = match state {
            _ if version == DISK => return Some(()),
            State::Running => InstallerReport::Running,
            _ if self.during(boot, |machine| machine.one_in(2))? => InstallerReport::Failed("no root".to_owned()),
            _ => return Some(()),
        };
        // A machine that has booted without a ticket asks for one later.
        if !is_recorded {
            self.send_during(boot, &boot.start_request(&version)).await?;
        }
        let report = Request::ReportInstallation(call::ReportInstallation {
            node: boot.node.clone(),
            ticket: boot.ticket(),
            report,
        });
        self.send_during(boot, &report).await?;
        self.during(boot, |machine| machine.reported_boot = boot.number)
    }

    /// Asks one member after the other what to boot. Returns the version, and whether the boot was recorded.
    async fn load_from_network(&self, boot: &Boot) -> Option<(String, bool)> {
        loop {
            let member = self.draw_member(boot)?;
            let request = Request::BootSettings(call::BootSettings { node: boot.node.clone(), ticket: None });
            if let Some(Response::BootSettings(settings)) = self.request(member, request, WITHIN).await {
                match settings.profile.map(|profile| profile.version()) {
                    Some(version) if settings.stale => return Some((version, false)),
                    Some(version) => {
                        self.during(boot, |_| ())?;
                        let response = self.request(member, boot.start_request(&version), WITHIN).await;
                        return Some((version, matches!(response, Some(Response::Done(_)))));
                    }
                    None if !settings.stale => return Some((DISK.to_owned(), false)),
                    None => {}
                }
            }
            self.sleep(RETRY_AFTER).await;
        }
    }

    /// Sends a request to one member after the other, until one acknowledges it or the boot is over.
    pub(super) async fn send_during(&self, boot: &Boot, request: &Request) -> Option<()> {
        while !matches!(self.request(self.draw_member(boot)?, request.clone(), WITHIN).await, Some(Response::Done(_))) {
            self.sleep(RETRY_AFTER).await;
        }
        Some(())
    }

    pub(super) fn draw_member(&self, boot: &Boot) -> Option<usize> {
        let members = self.lock().members();
        self.during(boot, |machine| machine.draw(members as u64) as usize)
    }
}

impl Boot {
    pub(super) fn ticket(&self) -> TokenText {
        TokenText(format!("{}-{}", self.node, self.number))
    }

    pub(super) fn start_request(&self, version: &str) -> Request {
        Request::StartBoot(call::StartBoot {
            node: self.node.clone(),
            client: BootClient { address: self.address, hwaddr: None },
            ticket: self.ticket(),
            version: Some(version.to_owned()),
        })
    }
}
