//! `pubkeys.addpolicy`: whether the keys and certificates of a node are trusted without a user's approval.

/// The attribute.
pub const KEY_POLICY: &str = "pubkeys.addpolicy";

/// Returns whether a value of the attribute demands the approval of each new key. There is no CA that could approve
/// one, so `ca` and `ca-only` demand it too.
pub fn needs_approval(policy: &str) -> bool {
    !matches!(policy, "" | "tofu" | "automatic")
}
