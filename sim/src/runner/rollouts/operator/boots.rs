//! Boots the machines of an operator: from an image, into an installer, or from the disk.

use collective_api::{BootClient, InstallerReport, ProfileKind, Request, Response, call};

use super::ledger::{Breakdown, Flaw, Ledger};
use crate::machine::State;
use crate::runner::rollouts::boots::{Boot, RETRY_AFTER};
use crate::runner::rollouts::fleet::Verdict;
use crate::runner::{Platform, Runner, View, WITHIN};

impl<P: Platform> Runner<P> {
    /// Ends the run if an invariant is violated, and returns none then.
    pub(super) fn stop_on_violation(&self, verdict: Verdict) -> Option<()> {
        verdict.map_err(|(rule, what)| self.fail(rule, what)).ok()
    }

    fn in_ledger<T>(&self, boot: &Boot, work: impl FnOnce(&mut Ledger) -> T) -> Option<T> {
        Some(work(self.lock().fleets.get_mut(&boot.turn)?.ledger.as_mut()?))
    }

    /// Asks one member after another what to boot, and boots that.
    pub(in crate::runner::rollouts) async fn boot_for_operator(&self, boot: &Boot) -> Option<()> {
        loop {
            let member = self.draw_member(boot)?;
            let rollback = self.in_ledger(boot, |ledger| ledger.rollback)?;
            let request = Request::BootSettings(call::BootSettings { node: boot.node.clone(), ticket: None });
            if let Some(Response::BootSettings(settings)) = self.request(member, request, WITHIN).await {
                self.during(boot, |_| ())?;
                match settings.profile {
                    Some(image) if image.kind == ProfileKind::Diskless => {
                        return self.boot_image(boot, &image.version(), rollback).await;
                    }
                    _ if settings.stale => {}
                    Some(_) if self.start_installer(boot, member).await? => {
                        self.spend(boot, 300, 2_000).await?;
                        self.during(boot, |machine| machine.state = State::Running)?;
                        return self.send_report(boot, InstallerReport::Done).await;
                    }
                    Some(_) => {}
                    None => return self.during(boot, |machine| machine.state = State::Running),
                }
            }
            self.sleep(RETRY_AFTER).await;
        }
    }

    /// Returns whether the machine has got an installer, which erases its disk.
    async fn start_installer(&self, boot: &Boot, member: usize) -> Option<bool> {
        let had_consent = self.in_ledger(boot, |ledger| ledger.has_consent(&boot.node))?;
        let client = BootClient { address: boot.address, hwaddr: None };
        let start = Request::StartInstallation(call::StartInstallation {
            node: boot.node.clone(),
            client,
            ticket: boot.ticket(),
        });
        let fetch = Request::BootSettings(call::BootSettings { node: boot.node.clone(), ticket: Some(boot.ticket()) });
        let has_started = matches!(self.request(member, start, WITHIN).await, Some(Response::Done(_)))
            && matches!(self.request(member, fetch, WITHIN).await, Some(Response::BootSettings(_)));
        if has_started {
            self.lock().count("operator erasure");
            self.stop_on_violation(self.in_ledger(boot, |ledger| ledger.on_erased(&boot.node, had_consent))?)?;
        }
        Some(has_started)
    }

    async fn boot_image(&self, boot: &Boot, version: &str, rollback: Option<usize>) -> Option<()> {
        self.lock().tell(|| format!("{} loads version {version}", boot.node));
        let build = self.in_ledger(boot, |ledger| ledger.build_of(version))?;
        self.stop_on_violation(self.in_ledger(boot, |ledger| ledger.on_loaded(&boot.node, build, rollback))?)?;
        self.send_during(boot, &boot.start_request(version)).await?;
        self.spend(boot, 300, 2_000).await?;
        if build.flaws().any(|part| part.flaw == Some(Flaw::Hangs)) {
            return self.during(boot, |machine| machine.state = State::Hung);
        }
        let breakdown = self.in_ledger(boot, |ledger| ledger.breakdown_of(&boot.node))?;
        if breakdown == Some(Breakdown::Dead) {
            self.during(boot, |machine| machine.state = State::Hung)?;
            return self.send_report(boot, InstallerReport::Failed("memory error".to_owned())).await;
        }

        self.during(boot, |machine| machine.state = State::Running)?;
        self.in_ledger(boot, |ledger| ledger.on_came_up(build))?;
        let mut units: Vec<_> = build.flaws().map(|part| format!("part{}.service", part.number)).collect();
        if breakdown == Some(Breakdown::FailsUnit) {
            units.push("gpu.service".to_owned());
            self.in_ledger(boot, |ledger| ledger.degraded_boots.insert((boot.node.clone(), boot.number)))?;
        }
        if !units.is_empty() {
            self.send_report(boot, InstallerReport::Progress(format!("failed units: {}", units.join(" ")))).await?;
        }
        self.send_report(boot, InstallerReport::Running).await?;
        self.during(boot, |machine| machine.reported_boot = boot.number)
    }

    async fn send_report(&self, boot: &Boot, report: InstallerReport) -> Option<()> {
        let request = Request::ReportInstallation(call::ReportInstallation {
            node: boot.node.clone(),
            ticket: boot.ticket(),
            report,
        });
        // The ticket is void if the node has been deployed again.
        self.until_acknowledged(self.draw_member(boot)?, &request, u64::MAX).await
    }
}
