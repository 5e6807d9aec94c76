//! When a data key is created and replaced, and who seals which secrets again.

use collective_db::internal_keys::{DATA_KEY, DATA_KEY_RENEWAL};
use collective_nodes::attributes::PRESENT;
use collective_nodes::secrets::sealed_with;
use collective_protocols::facts::Facts;

use super::writes::data_due_in;
use super::*;

const PASSWORD: &str = "secret.hardwaremanagementpassword";

/// Returns a member that has created a key for m1, m2 and m6.
fn with_key(roster: Roster) -> Core {
    let mut core = linked(roster);
    core.learn_public_key(2);
    core.learn_public_key(6);
    let puts = core.data.make_key(&core.cx, &core.peers).expect("a majority");
    core.write_unchecked(puts);
    core.confirm_writes();
    core
}

fn setting(core: &Core, name: &str) -> Option<String> {
    core.data.documents.get(&Entity::Settings, name).map(str::to_owned)
}

fn has_current_key(core: &Core, entity: &Entity) -> bool {
    let stored = core.data.documents.get(entity, PASSWORD).expect("a password");
    assert_eq!(core.data.keyring(id(1)).read(PASSWORD, stored).as_deref(), Some("hush"));
    sealed_with(stored).map(|key| key.to_string()) == setting(core, DATA_KEY)
}

impl Core {
    fn learn_public_key(&mut self, member: u8) {
        let facts = Facts { public_key: Some(MemberKey::new(&[member; 32]).public()), ..Facts::default() };
        self.peers.facts.insert(id(member), (facts, self.cx.now.boot));
    }

    fn confirm_writes(&mut self) {
        self.granted_by(&[1, 2]);
        self.complete_saves();
        self.stored_by(&[2]);
        self.data.take_ended(&self.cx, &self.leases);
        assert!(!self.data.writes.are_waiting());
    }

    fn act_as_leader(&mut self) {
        self.data.distribute_data_keys(&mut self.cx, &self.peers);
        self.confirm_writes();
    }

    /// Stores a password without the current key, and asks for a renewal.
    fn store_old_password(&mut self, entity: &Entity, text: &str) {
        self.write_unchecked(vec![
            Put::new(entity.clone(), PRESENT, Some("1".to_owned())),
            Put::new(entity.clone(), PASSWORD, Some(text.to_owned())),
            Put::setting(DATA_KEY_RENEWAL, setting(self, DATA_KEY)),
        ]);
        self.confirm_writes();
    }
}

#[test]
fn a_key_is_created_only_if_a_majority_of_the_voters_can_open_it() {
    for (roster, members) in [(six_members(), [4, 2]), (voters(4), [2, 3])] {
        let mut core = unlinked(roster);
        for member in members {
            let refusal = core.data.make_key(&core.cx, &core.peers).expect_err("a minority");
            assert_eq!(refusal.code, ErrorCode::TryAgain);
            core.learn_public_key(member);
        }
        assert!(core.data.make_key(&core.cx, &core.peers).is_ok());
    }
}

#[test]
fn a_key_is_replaced_only_if_a_removed_member_has_it_and_the_new_one_has_a_majority() {
    for (removed, is_replaced) in [(5, false), (6, true), (2, false)] {
        let mut core = with_key(six_members());
        core.act_as_leader();
        let before = setting(&core, DATA_KEY);
        core.cx.roster = changed(&core.cx.roster, Change::Remove { id: id(removed) });
        core.act_as_leader();
        assert_eq!(setting(&core, DATA_KEY) != before, is_replaced, "m{removed}");
        assert_eq!(setting(&core, DATA_KEY_RENEWAL).is_some(), is_replaced);
        if is_replaced {
            let key = setting(&core, DATA_KEY).expect("a key");
            assert_eq!(setting(&core, &format!("{DATA_KEY}/{key}/{}", id(removed))), None);
            assert_eq!(core.data.keyring(id(1)).to_texts().len(), 2, "the history needs the old key");
        }
    }
}

#[test]
fn the_leader_renews_the_secrets_of_the_collective_and_a_site_its_own() {
    let entities = [Entity::Node(node("n1")), Entity::Node(node("n2")), Entity::Group("rack".parse().expect("a name"))];
    for is_site in [false, true] {
        let mut core = with_key(with_site(&[1], Active));
        for entity in &entities {
            core.store_old_password(entity, "hush");
        }
        core.data.renew_site_secrets(&mut core.cx, is_site);
        core.confirm_writes();
        if !is_site {
            core.act_as_leader();
        }
        assert_eq!(entities.each_ref().map(|entity| has_current_key(&core, entity)), [is_site, !is_site, !is_site]);
    }
}

#[test]
fn a_site_does_not_end_the_renewal_of_the_collective() {
    let mut core = with_key(with_site(&[1], Active));
    core.store_old_password(&Entity::Node(node("n2")), "hush");
    core.data.renew_site_secrets(&mut core.cx, true);
    core.confirm_writes();
    assert!(setting(&core, DATA_KEY_RENEWAL).is_some());
}

#[test]
fn a_renewal_ends_two_leases_after_its_last_write() {
    let mut core = with_key(six_members());
    core.store_old_password(&Entity::Node(node("n1")), "hush");
    core.act_as_leader();
    core.assert_lasts(LEASE * 2, |core| {
        core.act_as_leader();
        setting(core, DATA_KEY_RENEWAL).is_some()
    });
}

#[test]
fn a_renewal_continues_after_a_chunk_without_secrets() {
    let mut core = with_key(six_members());
    let nodes = (0..250).map(|number| Entity::Node(node(&format!("a{number}"))));
    core.write_unchecked(nodes.map(|entity| Put::new(entity, PRESENT, Some("1".to_owned()))).collect());
    let last = Entity::Node(node("z1"));
    core.store_old_password(&last, "hush");
    core.act_as_leader();
    core.act_as_leader();
    assert!(has_current_key(&core, &last));
}

#[test]
fn a_renewal_leaves_blank_secrets_and_those_that_it_cannot_open() {
    for text in ["", "sealed:0123456789abcdef:AAAA"] {
        let mut core = with_key(six_members());
        let n1 = Entity::Node(node("n1"));
        core.store_old_password(&n1, text);
        core.act_as_leader();
        assert_eq!(core.data.documents.get(&n1, PASSWORD), Some(text));
    }
}

#[test]
fn a_site_makes_a_second_pass_for_secrets_that_arrive_late() {
    let mut core = with_key(with_site(&[1], Active));
    let n1 = Entity::Node(node("n1"));
    core.store_old_password(&n1, "hush");
    core.data.renew_site_secrets(&mut core.cx, true);
    core.store_old_password(&n1, "hush");
    core.assert_lasts(LEASE * 2, |core| {
        core.data.renew_site_secrets(&mut core.cx, true);
        core.confirm_writes();
        !has_current_key(core, &n1)
    });
}

#[test]
fn a_renewal_continues_only_when_earlier_writes_are_confirmed() {
    let mut core = with_key(six_members());
    let n1 = Entity::Node(node("n1"));
    core.store_old_password(&n1, "hush");
    core.write_unchecked(vec![Put::setting("custom.a", Some("1".to_owned()))]);
    for (is_renewed, due_in) in [(false, Duration::ZERO), (true, LEASE * 2)] {
        core.data.distribute_data_keys(&mut core.cx, &core.peers);
        assert_eq!(core.data.renewal_due(), None);
        core.confirm_writes();
        assert_eq!(has_current_key(&core, &n1), is_renewed);
        assert_eq!(data_due_in(&mut core), Some(due_in));
    }
}

#[test]
fn a_member_checks_the_secrets_of_its_site_again_when_it_becomes_responsible_again() {
    let mut core = with_key(with_site(&[1], Active));
    let n1 = Entity::Node(node("n1"));
    core.data.renew_site_secrets(&mut core.cx, true);
    assert!(!core.data.writes.are_waiting());
    core.store_old_password(&n1, "hush");
    for (is_responsible, is_renewed) in [(true, false), (false, false), (true, true)] {
        core.data.renew_site_secrets(&mut core.cx, is_responsible);
        core.confirm_writes();
        assert_eq!(has_current_key(&core, &n1), is_renewed);
    }
}

#[test]
fn the_leader_writes_only_missing_keys_and_retries_when_it_leads_again() {
    let mut core = with_key(six_members());
    core.data.distribute_data_keys(&mut core.cx, &core.peers);
    assert!(!core.data.writes.are_waiting());

    core.learn_public_key(3);
    let copy_of_m3 = format!("{DATA_KEY}/{}/{}", setting(&core, DATA_KEY).expect("a key"), id(3));
    for is_full in [true, false] {
        core.cx.fitness.set(Fault::DiskFull, is_full.then(String::new));
        core.act_as_leader();
        assert_eq!(setting(&core, &copy_of_m3).is_none(), is_full);
        core.data.leave_keys();
    }
}

#[test]
fn a_renewal_seals_only_secrets() {
    let mut core = with_key(six_members());
    let n1 = Entity::Node(node("n1"));
    core.store_old_password(&n1, "hush");
    core.write_unchecked(vec![Put::new(n1.clone(), "custom.a", Some("plain".to_owned()))]);
    core.confirm_writes();
    core.act_as_leader();
    assert!(has_current_key(&core, &n1));
    assert_eq!(core.data.documents.get(&n1, "custom.a"), Some("plain"));
}
