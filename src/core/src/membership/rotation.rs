//! Rotates this member's identity key without leaving the collective.
//!
//! A rotation has three steps: one roster adds the new key, the member restarts with that key, and another roster drops
//! the old one. The key in use is therefore always on the roster.

use collective_protocols::record::Record;
use collective_types::roster::Change;

use crate::context::{AfterSave, Context};
use crate::event::Effect;
use crate::membership::Membership;
use crate::membership::changes::Origin;
use crate::peers::Peers;

impl Membership {
    /// Switches to the second key that the roster accepts, then has the first one dropped. Returns whether either is in
    /// progress.
    ///
    /// All members must know the new key first. To a member that was away, this one would be an unknown peer. If the
    /// other members had rotated their keys as well, it would not recognise any of them.
    pub(crate) fn rotate_identity(&mut self, cx: &mut Context, peers: &Peers) -> bool {
        let keys = cx.roster.member(cx.me).map_or(&[][..], |me| &me.fingerprints);
        let [_, second] = *keys else {
            self.second_key_since = None;
            return false;
        };
        if second == self.fingerprint {
            self.want_change(cx, Change::KeepFingerprint { id: cx.me, fingerprint: second }, Origin::Housekeeping);
            return true;
        }
        let since = *self.second_key_since.get_or_insert(cx.roster.version);
        let knows_key = |id| id == cx.me || peers.facts.get(&id).is_some_and(|(facts, _)| facts.version >= since);
        if !cx.roster.ids().all(knows_key) {
            return false;
        }
        if self.next_run > cx.stamp.incarnation {
            cx.out.push(Effect::SwitchIdentity { fingerprint: second });
        } else {
            self.prepare_next_run(cx);
        }
        true
    }

    /// Saves the incarnation of the next run. A new key is used by a new run, which needs its own incarnation. It is
    /// saved while this run continues, so that a full disk does not end the run.
    fn prepare_next_run(&self, cx: &mut Context) {
        let raises = |after: &AfterSave| matches!(after, AfterSave::Incarnation(_) | AfterSave::NextRun(_));
        if !cx.out.saves.values().flatten().any(raises) {
            let next = cx.stamp.incarnation + 1;
            cx.save(vec![Record::Incarnation(next)], vec![AfterSave::NextRun(next)]);
        }
    }

    /// Saves an incarnation that was never published, and uses it as soon as it is durable.
    pub(crate) fn raise_incarnation(&self, cx: &mut Context) {
        let next = cx.stamp.incarnation.max(self.next_run) + 1;
        cx.save(vec![Record::Incarnation(next)], vec![AfterSave::Incarnation(next)]);
    }
}
