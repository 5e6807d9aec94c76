//! Decides which machine may get the secrets of a node. The manager that delivers them and the planner that records the
//! result both follow [`Admission`].

use collective_types::name::NodeName;
use collective_types::safeguards::TPM_DECIDES;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::NodeSettings;

/// The attribute with the public key of a node's TPM. Only a node's own value counts.
pub const TPM_KEY: &str = "pubkeys.tpm";

/// How the members recognize a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "kebab-case")]
pub enum Trust {
    /// Its TPM must sign before each delivery.
    Tpm,
    /// It has a trusted SSH host key.
    HostKey,
}

impl Trust {
    /// Returns the words for users.
    pub const fn description(self) -> &'static str {
        match self {
            Self::Tpm => "trusted by TPM",
            Self::HostKey => "trusted by host key",
        }
    }
}

/// The TPM by which a node is known.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct TpmPin {
    /// Its public key: a SubjectPublicKeyInfo of ECDSA P-256, in Base64.
    pub key: String,
    /// Whether the trusted host key needs its signature, too.
    pub state: PinState,
}

/// What a pin demands of the trusted host key. Any other key always needs a proof.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub enum PinState {
    /// It needs a proof.
    Enforced,
    /// It belongs to a system that is no image, and gets its host certificate without a proof.
    Suspended,
    /// A user has just trusted it, so its TPM replaces the pinned one.
    Replaceable,
}

/// What the machine behind a host key may get.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Admission<'a> {
    /// No secrets.
    Denied,
    /// Its secrets.
    Granted,
    /// Its secrets, and its TPM is pinned if it has one.
    GrantedWithPin,
    /// Its secrets, once this key of a TPM has signed the host key and a new nonce.
    AfterProof(&'a str),
}

impl<'a> Admission<'a> {
    /// Decides about a host key, for the secrets of an image or for the host certificate of another system.
    pub fn decide(pin: Option<&'a TpmPin>, is_trusted_key: bool, is_for_image: bool) -> Self {
        match TPM_DECIDES.prefers(pin, || None) {
            Some(pin) if pin.state == PinState::Replaceable && is_trusted_key => Self::GrantedWithPin,
            Some(pin) if pin.state != PinState::Suspended || is_for_image => Self::AfterProof(&pin.key),
            _ if !is_trusted_key => Self::Denied,
            _ if is_for_image => Self::GrantedWithPin,
            _ => Self::Granted,
        }
    }
}

impl NodeSettings {
    /// Returns what the machine behind a host key may get.
    pub fn admission(&self, host_key: &str, is_for_image: bool) -> Admission<'_> {
        Admission::decide(self.pin.as_ref(), self.trusted_host_key.as_deref() == Some(host_key), is_for_image)
    }
}

/// Returns the cause and the remedies for a machine that has not shown the pinned TPM of its node.
pub fn failed_proof(node: &NodeName) -> String {
    format!(
        "the machine has not shown the TPM of {node}; after a board swap: collective node replace {node}; after its \
         TPM was cleared: collective os sync {node} --trust"
    )
}

#[cfg(test)]
mod tests {
    use super::Admission::{AfterProof, Denied, Granted, GrantedWithPin};
    use super::*;

    #[test]
    fn the_secrets_of_a_pinned_node_need_a_proof_unless_a_user_has_just_trusted_the_key() {
        let proof = AfterProof("tpm");
        // The trusted key and another one, each for an image and for another system.
        for (state, expected) in [
            (None, [GrantedWithPin, Granted, Denied, Denied]),
            (Some(PinState::Enforced), [proof; 4]),
            (Some(PinState::Suspended), [proof, Granted, proof, Denied]),
            (Some(PinState::Replaceable), [GrantedWithPin, GrantedWithPin, proof, proof]),
        ] {
            let pin = state.map(|state| TpmPin { key: "tpm".to_owned(), state });
            let cases = [(true, true), (true, false), (false, true), (false, false)];
            assert_eq!(cases.map(|(key, image)| Admission::decide(pin.as_ref(), key, image)), expected, "{state:?}");
        }
    }
}
