//! Finds out whether the machine at a node's address gets its secrets, and sends it a script.
//!
//! A pinned node must answer a challenge first, and gets the script over that same connection. Any other node gets the
//! challenge together with the script, which costs no further round trip.

use std::io;
use std::time::Duration;

use collective_api::{Admission, ErrorCode, OLD_SSH_AUTHORITY, call, failed_proof};

use super::{Access, Keys, Part, failed};
use crate::commands::os::proof::{Challenge, Proof};
use crate::commands::os::session::Session;
use crate::context::{Context, Failure, refuse};
use crate::timeouts::MANY_TIMEOUT;

/// How long the login and the TPM may take. Two attempts fit into the timeout of the action.
const PROOF_WITHIN: Duration = Duration::from_secs(45);

/// What is known about the machine.
#[derive(Default)]
pub(super) enum Clearance {
    /// It gets no secrets.
    #[default]
    Untrusted,
    /// It has the trusted host key.
    Trusted,
    /// The same, and its TPM is to be pinned.
    ToPin,
    /// It has shown the pinned TPM over this connection.
    Proven(Session),
    /// It has failed to do that, and gets nothing.
    Rejected,
}

impl Access {
    /// Returns whether the next script may contain secrets.
    pub(super) const fn is_trusted(&self) -> bool {
        matches!(self.clearance, Clearance::Trusted | Clearance::ToPin | Clearance::Proven(_))
    }

    /// Decides what the next script may contain. A pinned node fails without its proof, except during its boot, which
    /// must come to an end.
    pub(super) fn admit(
        &mut self,
        cx: &mut Context<'_, '_>,
        keys: &Keys,
        address: &str,
        part: Part,
        is_image: bool,
    ) -> Result<(), Failure> {
        let is_sync = matches!(part, Part::All | Part::Prune | Part::Boot);
        self.clearance = match self.node.admission(&self.host_key, is_image) {
            Admission::Denied => Clearance::Untrusted,
            Admission::GrantedWithPin if is_sync => Clearance::ToPin,
            Admission::Granted | Admission::GrantedWithPin => Clearance::Trusted,
            Admission::AfterProof(pinned) => {
                let pinned = pinned.to_owned();
                let (session, proof) = self.challenge_current_key(keys, address).map_err(failed)?;
                let is_proven = proof.tpm_key == Some(pinned);
                if is_sync {
                    self.record(cx, proof)?;
                }
                match part {
                    _ if is_proven => Clearance::Proven(session),
                    Part::Boot => Clearance::Rejected,
                    _ => return Err(refuse(ErrorCode::Failure, failed_proof(&self.node.node), "")),
                }
            }
        };
        Ok(())
    }

    /// Challenges the machine under the key of its last boot, or else under the one in `pubkeys.ssh`.
    fn challenge_current_key(&mut self, keys: &Keys, address: &str) -> io::Result<(Session, Proof)> {
        if let Some(reported) = self.node.untrusted_host_key.take().filter(|key| *key != self.host_key)
            && let Ok(answered) = self.challenge(keys, address, &reported)
        {
            self.host_key = reported;
            return Ok(answered);
        }
        self.challenge(keys, address, &self.host_key)
    }

    fn challenge(&self, keys: &Keys, address: &str, host_key: &str) -> io::Result<(Session, Proof)> {
        let challenge = Challenge::new(host_key)?;
        let mut session = self.connect(keys, address, host_key)?;
        let proof = session.ask(&challenge.script(), PROOF_WITHIN, |line| challenge.read_answer(line))?;
        Ok((session, proof))
    }

    fn connect(&self, keys: &Keys, address: &str, host_key: &str) -> io::Result<Session> {
        let authorities = [&self.authority].into_iter().chain(self.secrets.get(OLD_SSH_AUTHORITY));
        Session::start(&mut keys.login(self.node.node.as_str(), address, host_key, authorities, &[])?)
    }

    fn record(&self, cx: &mut Context<'_, '_>, Proof { boot_id, tpm_key }: Proof) -> Result<(), Failure> {
        let (node, host_key) = (self.node.node.clone(), self.host_key.clone());
        cx.call(call::RecordProof { node, host_key, tpm_key, boot_id }, MANY_TIMEOUT).map(drop)
    }

    /// Runs a script on the node, and returns its output.
    pub(super) fn run(
        &mut self,
        cx: &mut Context<'_, '_>,
        keys: &Keys,
        address: &str,
        script: &str,
    ) -> Result<String, Failure> {
        // A proof is good for one connection.
        match std::mem::take(&mut self.clearance) {
            Clearance::Untrusted | Clearance::Trusted => self.run_unproven(keys, address, script),
            Clearance::ToPin => self.run_and_pin(cx, keys, address, script),
            Clearance::Proven(session) => session.finish(script).map_err(failed),
            Clearance::Rejected => Err(refuse(ErrorCode::Failure, failed_proof(&self.node.node), "")),
        }
    }

    pub(super) fn run_unproven(&self, keys: &Keys, address: &str, script: &str) -> Result<String, Failure> {
        self.connect(keys, address, &self.host_key).and_then(|session| session.finish(script)).map_err(|error| {
            if self.node.untrusted_host_key.is_none() {
                return failed(error);
            }
            let message = format!(
                "a boot that the collective did not start has reported another host key; reboot the node, or add \
                 --trust: {error}"
            );
            refuse(ErrorCode::Failure, message, "")
        })
    }

    fn run_and_pin(
        &self,
        cx: &mut Context<'_, '_>,
        keys: &Keys,
        address: &str,
        script: &str,
    ) -> Result<String, Failure> {
        let challenge = Challenge::new(&self.host_key).map_err(failed)?;
        let output = self.run_unproven(keys, address, &(challenge.script() + script))?;

        let mut lines: Vec<_> = output.split_inclusive('\n').collect();
        let answer = lines.iter().enumerate().find_map(|(place, line)| Some((place, challenge.read_answer(line)?)));
        if let Some((place, proof)) = answer {
            lines.remove(place);
            self.record(cx, proof)?;
        }
        Ok(lines.concat())
    }
}
