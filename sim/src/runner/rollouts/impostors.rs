//! Lets another machine take the address of a node that is known by its TPM.
//!
//! I42: once the pin of a node is acknowledged, its secrets reach only its own machine, and no key of another machine
//! becomes trusted. The impostor may have a copy of the node's host key, and boots after a `deploy`, with `continuous`, or
//! by itself. A delivery takes the steps of the action `os-sync`, through any member.

use collective_api::{
    Admission, BOOT_SCRIPT, BootClient, IMAGE_FILE, InstallerReport, OsProfile, ProfileFile, ProfileKind, Request,
    Response, TokenText, call, internal,
};
use collective_types::name::NodeName;

use super::POLL;
use super::boots::address_of;
use crate::check::Rule;
use crate::fault::MS;
use crate::member::name;
use crate::mix::{Mix, Purpose};
use crate::runner::{Platform, Runner, View, WITHIN};
use crate::step::set;
use crate::workload::Load;

/// The number of the first node's address. Those of rollouts and operators have lower ones.
const FIRST_TURN: u64 = 3 << 14;
const OWN_TPM: &str = "own";
/// How the host keys begin that only an impostor has.
const FOREIGN_KEY: &str = "ssh-ed25519 foreign";

/// The machine at the node's address.
#[derive(Clone, Debug, Default)]
struct Occupant {
    host_key: String,
    tpm: Option<&'static str>,
}

/// A node, for whose address its own machine and an impostor compete.
struct Contest<P: Platform> {
    runner: Runner<P>,
    turn: u64,
    node: NodeName,
    mix: Mix,
    draws: u64,
    end: u64,
    occupant: Occupant,
    /// The host key of the last boot of the node's own machine.
    own_key: String,
}

impl<P: Platform> Runner<P> {
    /// Defines nodes at random times until `end`, each with an impostor.
    pub(super) fn start_impostors(&self, load: Load, end: u64) {
        if load.impostors_every_ms == 0 {
            return;
        }
        let most = 2 * load.impostors_every_ms * MS;
        let pause =
            move |mix: Mix, turn| if turn == 1 { MS } else { mix.range(Purpose::Machine, FIRST_TURN + turn, 1, most) };
        self.repeat(end, pause, move |runner, turn| {
            let mix = runner.lock().mix.fork(Purpose::Machine, FIRST_TURN + turn);
            let mut contest = Contest {
                runner: runner.clone(),
                turn: FIRST_TURN + turn,
                node: NodeName::new(&format!("t{turn}")).expect("a valid name"),
                mix,
                draws: 0,
                end,
                occupant: Occupant::default(),
                own_key: String::new(),
            };
            tokio::spawn(async move { contest.play().await });
        });
    }
}

impl<P: Platform> Contest<P> {
    async fn play(&mut self) -> Option<()> {
        self.define().await?;
        // The first deployment trusts the network, so the impostor waits for the pin.
        loop {
            self.order(self.deployment()).await?;
            self.boot_own_machine().await?;
            if self.deliver().await == Some(true) {
                break;
            }
        }

        while self.has_time() {
            match self.draw(8) {
                0 => self.order(self.deployment()).await?,
                1 => self.order(set(self.node.as_str(), "deployment.apiarmed=continuous")).await?,
                2 | 3 => self.boot_own_machine().await?,
                4 | 5 => self.boot_impostor().await?,
                // An impostor with a copy of the key needs no boot, and waits for a sync.
                6 => self.occupant = Occupant { host_key: self.own_key.clone(), tpm: Some("other") },
                _ => {}
            }
            self.deliver().await;
            self.runner.sleep(POLL).await;
        }
        Some(())
    }

    fn has_time(&self) -> bool {
        !self.runner.is_over() && self.runner.lock().time() < self.end
    }

    fn draw(&mut self, end: usize) -> usize {
        self.draws += 1;
        self.mix.bits(Purpose::Client, self.draws) as usize % end
    }

    fn draw_member(&mut self) -> usize {
        let members = self.runner.lock().members();
        self.draw(members)
    }

    async fn order(&mut self, request: Request) -> Option<()> {
        let member = self.draw_member();
        self.runner.until_acknowledged(member, &request, self.end).await
    }

    fn image_name(&self) -> String {
        format!("image{}", self.turn)
    }

    fn deployment(&self) -> Request {
        let (nodes, profile) = (self.node.to_string(), self.image_name());
        Request::Deploy(call::Deploy { nodes, profile, anyway: false, dry_run: false })
    }

    async fn define(&mut self) -> Option<()> {
        let files = [(IMAGE_FILE.to_owned(), ProfileFile { sha256: "1".repeat(64), bytes: 1 })].into();
        let templates = [(BOOT_SCRIPT.to_owned(), "#!ipxe".to_owned())].into();
        let profile = OsProfile { name: self.image_name(), kind: ProfileKind::Diskless, files, templates };
        self.order(Request::AddProfile(call::AddProfile { profile })).await?;

        let candidates: Vec<_> = (0..self.runner.lock().members()).map(name).collect();
        let assignments = vec![
            format!("net.ipv4_address={}", address_of(self.turn, 0)),
            format!("collective.managercandidates={}", candidates.join(",")),
        ];
        self.runner.lock().reset_quiescence();
        self.order(Request::DefineNodes { nodes: self.node.to_string(), assignments }).await
    }

    async fn boot_own_machine(&mut self) -> Option<()> {
        self.own_key = format!("ssh-ed25519 own{}", self.draws);
        self.boot(Occupant { host_key: self.own_key.clone(), tpm: Some(OWN_TPM) }).await
    }

    async fn boot_impostor(&mut self) -> Option<()> {
        let host_key = if self.draw(2) == 0 { self.own_key.clone() } else { format!("{FOREIGN_KEY}{}", self.draws) };
        let tpm = (self.draw(2) == 0).then_some("other");
        self.boot(Occupant { host_key, tpm }).await
    }

    /// Returns none if the time is over.
    async fn boot(&mut self, machine: Occupant) -> Option<()> {
        let node = self.node.clone();
        let ticket = TokenText(format!("{node}-{}", self.draws));
        let client = BootClient { address: address_of(self.turn, 0), hwaddr: None };
        let report = InstallerReport::HostKey(machine.host_key.clone());
        self.occupant = machine;
        let start = call::StartBoot { node: node.clone(), client, ticket: ticket.clone(), version: None };
        self.order(start.into()).await?;
        // An earlier request that arrives late can void the ticket.
        self.order(call::ReportInstallation { node, ticket, report }.into()).await;
        self.has_time().then_some(())
    }

    /// Returns whether the machine has got the secrets, if a member has decided that and has recorded its proof.
    async fn deliver(&mut self) -> Option<bool> {
        let member = self.draw_member();
        // The action reads the secrets first, and for that the daemon passes the read barrier with this request.
        let Response::Done(_) = self.runner.request(member, internal::CatchUp.into(), WITHIN).await? else {
            return None;
        };

        let query = call::ProfileSettings { profile: None, version: None, nodes: Some(self.node.to_string()) };
        let Response::ProfileSettings(mut found) = self.runner.request(member, query.into(), WITHIN).await? else {
            return None;
        };
        let settings = found.nodes.pop()?;
        if settings.trusted_host_key.as_ref().is_some_and(|key| key.starts_with(FOREIGN_KEY)) {
            self.runner.fail(Rule::OwnMachineOnly, format!("the host key of an impostor is trusted for {}", self.node));
        }

        // The login accepts only these keys.
        let Occupant { host_key, tpm } = self.occupant.clone();
        let accepted = [settings.untrusted_host_key.as_ref(), settings.settings.attributes.get("pubkeys.ssh")];
        if !accepted.contains(&Some(&host_key)) {
            return None;
        }
        let gets_secrets = match settings.admission(&host_key, true) {
            Admission::Denied => return Some(false),
            Admission::Granted | Admission::GrantedWithPin => true,
            Admission::AfterProof(pinned) => tpm == Some(pinned),
        };
        let is_own = tpm == Some(OWN_TPM);
        if gets_secrets != is_own {
            let what = if is_own { "are withheld from its own machine" } else { "have reached an impostor" };
            self.runner.fail(Rule::OwnMachineOnly, format!("the secrets of {} {what}", self.node));
        }
        self.runner.lock().count(if is_own { "delivery to a node's own machine" } else { "impostor refused" });

        let tpm_key = tpm.map(str::to_owned);
        let record = call::RecordProof { node: self.node.clone(), host_key, tpm_key, boot_id: None };
        matches!(self.runner.request(member, record.into(), WITHIN).await?, Response::Done(_)).then_some(gets_secrets)
    }
}
