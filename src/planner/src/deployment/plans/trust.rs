//! Decides which host key of a node is trusted, and pins its TPM.
//!
//! Anybody who knows a node's addresses can start a boot and report a key.
//!
//! | The node | Its reported key is trusted |
//! |---|---|
//! | Has a pinned TPM, and boots an image | Once that TPM has signed the key. |
//! | Any other | If the collective has just started its boot, and only one key for each such start. |
//!
//! Any other key replaces neither a trusted one, nor what a user has put into `pubkeys.ssh`.

use collective_api::{Admission, ErrorCode, Refusal, STATE_UNTRUSTED, TPM_KEY, call, failed_proof};
use collective_db::internal_keys::{BOOT_STARTED, LAST_BOOT, PIN_EXCEPTION, TRUSTED_HOST_KEY};
use collective_nodes::attributes::Source;
use collective_types::count::count;
use collective_types::name::NodeName;
use collective_types::time::millis;

use crate::audit_text::AuditTarget;
use crate::deployment::key_approval::awaits_approval;
use crate::deployment::plans::reports::{host_key, one_line};
use crate::deployment::plans::{Deployer, plan};
use crate::deployment::revision_reads::running_boot;
use crate::deployment::status::BOOT_WITHIN;
use crate::deployment::{
    BootData, BootRecord, HOST_KEY, WithheldKey, put, put_json, short_hash, trusts_every_boot, value_of,
};
use crate::planner::Planner;
use crate::plans::PlannedWrite;
use crate::requests::{Audit, Write};

impl BootData<'_> {
    /// Returns the host key of a boot that was kept out of `pubkeys.ssh`, unless that attribute has changed since.
    pub(crate) fn withheld_host_key(self, node: &NodeName) -> Option<String> {
        let withheld = self.stored_boot(node)?.withheld_key?;
        (short_hash(value_of(self.values, node, HOST_KEY).as_bytes()) == withheld.instead_of).then_some(withheld.key)
    }
}

impl BootRecord {
    fn has_reported(&self, key: &str) -> bool {
        self.host_key == Some(short_hash(key.as_bytes()))
    }
}

impl Deployer<'_> {
    /// Returns the hash of the key in `pubkeys.ssh`, if a boot has reported that key.
    pub(super) fn key_from_boot(&self, node: &NodeName) -> Option<String> {
        let hash = short_hash(self.data.values.node_attribute(node, HOST_KEY)?.as_bytes());
        let last = self.data.stored_boot(node)?;
        [last.host_key, last.earlier_key].into_iter().flatten().find(|reported| *reported == hash)
    }

    /// Returns whether an untrusted boot may put its key into `pubkeys.ssh`.
    fn may_replace_host_key(&self, node: &NodeName, key: &str) -> bool {
        let present = value_of(self.data.values, node, HOST_KEY);
        let is_trusted = self.data.values.node_attribute(node, TRUSTED_HOST_KEY) == Some(present.as_str());
        present.is_empty() || present == key || (!is_trusted && self.key_from_boot(node).is_some())
    }

    fn withhold(&self, node: &NodeName, key: &str) -> WithheldKey {
        let instead_of = short_hash(value_of(self.data.values, node, HOST_KEY).as_bytes());
        WithheldKey { key: key.to_owned(), instead_of }
    }

    pub(super) fn accept_host_key(
        &self,
        node: &NodeName,
        mut boot: BootRecord,
        key: &str,
    ) -> Result<PlannedWrite, Refusal> {
        let message = format!("{node} reported its SSH host key");
        if boot.has_reported(key) {
            return Ok(plan(Vec::new(), message));
        }
        if boot.host_key.is_some() {
            let message = format!("this boot of {node} has already reported another host key");
            return Err(Refusal::new(ErrorCode::ProofFailed, message, format!("collective power {node} reset")));
        }
        boot.host_key = Some(short_hash(key.as_bytes()));
        let mut puts = Vec::from_iter(self.clear(node, BOOT_STARTED));

        // The delivery decides, whoever has started the boot.
        if self.data.needs_proof(node, &boot.profile) {
            boot.withheld_key = Some(self.withhold(node, key));
            puts.push(put_json(node, LAST_BOOT, &boot));
            return Ok(plan(puts, message));
        }

        let awaits_approval = awaits_approval(self.data.values, node, key);
        let is_trusted =
            !awaits_approval && (self.data.is_boot_expected(node) || trusts_every_boot(self.data.values, node));
        if is_trusted || (!awaits_approval && self.may_replace_host_key(node, key)) {
            puts.push(put(node, HOST_KEY, Some(key)));
        } else {
            // A user of the running node may only claim that it has booted.
            boot.withheld_key = Some(self.withhold(node, key));
        }
        if is_trusted {
            puts.push(put(node, TRUSTED_HOST_KEY, Some(key)));
            puts.extend(self.data.put_pin_exception(node, key, None));
        }

        // Only images have secrets to withhold.
        boot.is_untrusted = !is_trusted && (self.is_image(&boot) || boot.withheld_key.is_some());
        puts.push(put_json(node, LAST_BOOT, &boot));
        if boot.is_untrusted {
            let detail = if awaits_approval {
                "pubkeys.addpolicy demands the approval of its host key, so the node gets no secrets"
            } else {
                "the collective did not start this boot, so the node gets no secrets"
            };
            return Ok(self.announce(plan(puts, message), node, STATE_UNTRUSTED, detail));
        }
        Ok(plan(puts, message))
    }

    /// Pins the TPM of a machine that has the trusted host key. One without a TPM ends a pin that it may replace.
    fn pin_tpm(&self, proof: &call::RecordProof, may_pin: bool) -> PlannedWrite {
        let node = &proof.node;
        let mut puts = Vec::from_iter(self.clear(node, PIN_EXCEPTION));
        let message = match proof.tpm_key.as_deref() {
            Some(key) if may_pin => {
                puts.push(put(node, TPM_KEY, Some(key)));
                format!("{node} is known by its TPM")
            }
            _ => {
                puts.extend(self.clear(node, TPM_KEY));
                format!("{node} is known by its host key")
            }
        };
        if let Some(boot) = self.data.stored_boot(node).filter(|boot| boot.has_reported(&proof.host_key)) {
            let boot_id = proof.boot_id.as_deref().map(one_line);
            puts.push(put_json(node, LAST_BOOT, &BootRecord { boot_id, ..boot }));
        }
        plan(puts, message)
    }

    /// Trusts a host key that the pinned TPM has signed.
    fn accept_proof(&self, proof: &call::RecordProof) -> PlannedWrite {
        let (node, key) = (&proof.node, proof.host_key.as_str());
        let mut puts = vec![put(node, HOST_KEY, Some(key)), put(node, TRUSTED_HOST_KEY, Some(key))];
        puts.extend(self.clear(node, PIN_EXCEPTION));
        match self.data.stored_boot(node) {
            Some(boot) if boot.has_reported(key) => {
                let boot_id = proof.boot_id.as_deref().map(one_line);
                let boot = BootRecord { boot_id, is_untrusted: false, withheld_key: None, ..boot };
                puts.push(put_json(node, LAST_BOOT, &boot));
            }
            // That boot was another machine's, and `os sync --trust` must not find its key.
            Some(boot) if boot.is_untrusted => {
                puts.push(put_json(node, LAST_BOOT, &BootRecord { is_untrusted: false, withheld_key: None, ..boot }));
            }
            // The node may have booted again since it has signed.
            _ => {}
        }
        plan(puts, format!("{node} has shown its TPM"))
    }

    /// Marks the boot that has reported a host key as untrusted, because the pinned TPM has not signed that key.
    fn reject_proof(&self, proof: &call::RecordProof) -> PlannedWrite {
        let node = &proof.node;
        let message = format!("{node} has not shown its TPM");
        match self.data.stored_boot(node) {
            Some(boot) if boot.withheld_key.is_some() && boot.has_reported(&proof.host_key) && !boot.is_untrusted => {
                let puts = vec![put_json(node, LAST_BOOT, &BootRecord { is_untrusted: true, ..boot })];
                self.announce(plan(puts, message), node, STATE_UNTRUSTED, &failed_proof(node))
            }
            _ => plan(Vec::new(), message),
        }
    }
}

impl Audit for call::RecordProof {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.node)
    }
}

impl Write for call::RecordProof {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let node = &self.node;
        let deployer = planner.deployer()?;
        let data = deployer.data;

        let is_key = |stored: Option<&str>| stored == Some(self.host_key.as_str());
        let is_present = is_key(Some(&value_of(data.values, node, HOST_KEY)));
        let is_current = is_present || is_key(data.withheld_host_key(node).as_deref());
        let is_trusted = is_key(data.values.node_attribute(node, TRUSTED_HOST_KEY));
        let pin = data.pin(node);
        match Admission::decide(pin.as_ref(), is_trusted, true) {
            Admission::GrantedWithPin if is_current => {
                // A manager of the previous release asks for no proof, so it would withhold the secrets of each boot.
                Ok(deployer.pin_tpm(self, pin.is_some() || planner.pending_upgrades.outdated.is_empty()))
            }
            Admission::AfterProof(pinned) if is_current && self.tpm_key.as_deref() == Some(pinned) => {
                Ok(deployer.accept_proof(self))
            }
            Admission::AfterProof(_) if is_current => Ok(deployer.reject_proof(self)),
            _ => {
                let message = format!("cannot record the proof of {node}: it has another host key by now");
                Err(Refusal::new(ErrorCode::ConditionFailed, message, format!("collective os sync {node}")))
            }
        }
    }
}

impl Audit for call::TrustHostKeys {
    fn audit_target(&self) -> AuditTarget {
        AuditTarget::new(&self.nodes).argument("--trust")
    }
}

impl Write for call::TrustHostKeys {
    fn plan(&self, planner: &Planner, _: bool) -> Result<PlannedWrite, Refusal> {
        let data = planner.deployer()?.data;
        let nodes = &planner.some_nodes(&self.nodes)?;

        let mut puts = Vec::new();
        for node in nodes {
            let withheld = data.withheld_host_key(node);
            let present = data.values.node_attribute(node, HOST_KEY).unwrap_or_default();
            let key = host_key(withheld.as_deref().unwrap_or(present)).map_err(|_| {
                let message = format!("nothing was trusted: {node} has no public key in {HOST_KEY}");
                Refusal::new(
                    ErrorCode::NotFound,
                    message,
                    format!("collective attrib {node} {HOST_KEY}='ssh-ed25519 ...'"),
                )
            })?;
            puts.push(put(node, TRUSTED_HOST_KEY, Some(&key)));
            if withheld.is_some() {
                puts.push(put(node, HOST_KEY, Some(&key)));
            }
            if let Some(boot) = data.stored_boot(node).filter(|boot| boot.is_untrusted) {
                puts.push(put_json(node, LAST_BOOT, &BootRecord { is_untrusted: false, withheld_key: None, ..boot }));
            }

            // The pin stays until a delivery replaces it, so that a node which is off does not lose it.
            let runs_image = running_boot(data, node).is_some_and(|boot| data.needs_proof(node, &boot.profile));
            let replaces_until_ms = runs_image.then(|| data.now.0.saturating_add(millis(BOOT_WITHIN)));
            puts.extend(data.put_pin_exception(node, &key, replaces_until_ms));
        }
        Ok(plan(puts, format!("{} trusted", count(nodes.len(), "host key"))))
    }
}
