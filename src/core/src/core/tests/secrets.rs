//! Tests that secrets are encrypted before they are stored, however they are set, and that members can decrypt them.

use collective_api::{call, internal};
use collective_db::ShardId;
use collective_inventory::{FileFormat, Replace};
use collective_protocols::facts::Facts;
use collective_types::name::GroupName;

use super::*;

fn group(name: &str) -> GroupName {
    GroupName::new(name).expect("a valid name")
}

impl Lone {
    /// Returns whether a text is in any change that was ever written.
    fn has_written(&mut self, text: &str) -> bool {
        let holds = |bytes: &Vec<u8>| bytes.windows(text.len()).any(|part| part == text.as_bytes());
        ShardId::all().any(|shard| {
            let all = self.core.data.documents.missing(shard, &BTreeMap::new(), usize::MAX).changes();
            all.changes.iter().any(holds)
        })
    }

    /// Returns the password of a node or group in clear.
    fn revealed(&self, target: Target) -> Option<String> {
        let names = vec!["bmcpass".to_owned()];
        let request = Request::Reveal(call::Reveal { target, names, blame: false, stale: false });
        let now = Now { boot: self.now.boot, wall: WallTime(1_000_000) };
        let Response::Attributes(found) = self.core.view().snapshot_for(&request, now)?.answer(&request) else {
            return None;
        };
        found.nodes.first()?.attributes.values().next()?.value.clone()
    }

    fn set_all(&mut self, target: &Target, assignments: &[&str]) -> bool {
        self.does(Request::SetAttributes(call::SetAttributes {
            target: target.clone(),
            assignments: assignments.iter().map(|text| (*text).to_owned()).collect(),
            clear: Vec::new(),
            wait: Wait::Majority,
            dry_run: false,
            yes: false,
        }))
    }

    fn take_in(&mut self, line: &str, replace: Replace) -> bool {
        let table = format!("node,custom.a,bmcpass\n{line}\n");
        let mut inventory = Box::new(collective_inventory::parse(FileFormat::Csv, &table).expect("an inventory"));
        inventory.replace = replace;
        self.does(Request::from(internal::ImportParsed { inventory, dry_run: false }))
    }
}

#[test]
fn a_secret_is_sealed_whichever_way_it_is_set() {
    let mut lone = Lone::start();
    let node = |name: &str| Target::Nodes(name.to_owned());
    // An ordinary value comes first each time.
    let set = |way: &str| vec![format!("custom.a=ordinary-{way}"), format!("bmcpass=hush-{way}")];
    assert!(lone.does(Request::DefineNodes { nodes: "n1".to_owned(), assignments: set("defined") }));
    assert!(
        lone.does(Request::DefineGroups(call::DefineGroups { groups: "g1".to_owned(), assignments: set("of-group") }))
    );
    assert_eq!(lone.revealed(node("n1")).as_deref(), Some("hush-defined"));
    assert_eq!(lone.revealed(Target::Group(group("g1"))).as_deref(), Some("hush-of-group"));
    for (target, way) in [(node("n1"), "set"), (Target::Group(group("g1")), "set-on-group")] {
        let set = set(way);
        assert!(lone.set_all(&target, &[&set[0], &set[1]]), "{:?}", lone.replies);
        assert_eq!(lone.revealed(target), Some(format!("hush-{way}")));
    }
    for (replace, way) in [(Replace::Nothing, "imported"), (Replace::Nodes, "restored"), (Replace::All, "replaced")] {
        assert!(lone.take_in(&format!("n2,ordinary-{way},hush-{way}"), replace), "{:?}", lone.replies);
        assert_eq!(lone.revealed(node("n2")), Some(format!("hush-{way}")));
    }
    lone.undo("n2");
    assert_eq!(lone.revealed(node("n2")).as_deref(), Some("hush-restored"));
    let name = |name: &str| NodeName::new(name).expect("a valid name");
    assert!(lone.does(Request::RenameNode(call::RenameNode { node: name("n2"), to: name("n3") })));
    assert!(lone.does(Request::RenameGroup(call::RenameGroup { group: group("g1"), to: group("g2") })));
    assert_eq!(lone.revealed(node("n3")).as_deref(), Some("hush-restored"));
    assert_eq!(lone.revealed(Target::Group(group("g2"))).as_deref(), Some("hush-set-on-group"));

    for way in ["defined", "of-group", "set", "set-on-group", "imported", "restored", "replaced"] {
        assert!(lone.has_written(&format!("ordinary-{way}")), "what is no secret can be found: {way}");
    }
    assert!(!lone.has_written("hush-"));
}

#[test]
fn a_member_gets_the_data_keys_sealed_for_its_present_key() {
    let mut lone = Lone::start();
    assert!(lone.does(Request::DefineNodes { nodes: "n1".to_owned(), assignments: vec!["bmcpass=hush".to_owned()] }));
    let second = MemberId([2; 16]);
    let member = Member {
        id: second,
        name: MemberName::new("mgt2").expect("a valid name"),
        role: Role::Nonvoting,
        learner: false,
        fingerprints: vec![Fingerprint([2; 32])],
    };
    let add = Change::Add { member, invite: InviteId([1; 8]), expires: WallTime(u64::MAX), uses_max: 1 };
    let roster = lone.core.view().roster().next(&add, WallTime(1_000_000)).expect("it may join");
    lone.core.adopt(roster);
    // A member whose disk was lost comes back with another key of its own.
    let mut given = |own: u8| {
        let facts = Facts { public_key: Some(MemberKey::new(&[own; 32]).public()), ..Facts::default() };
        lone.core.peers.facts.insert(second, (facts, lone.now.boot));
        for _ in 0..10 {
            lone.wake_after(Duration::from_millis(100));
            lone.finish_saves();
        }
        let settings = lone.core.view().documents().entity(&Entity::Settings).into_iter().flatten();
        let mut keys =
            settings.filter(|(name, _)| name.starts_with("!secrets/") && name.ends_with(&second.to_string()));
        keys.next().map(|(_, sealed)| sealed.to_owned())
    };
    let first = given(2);
    assert!(first.is_some());
    assert_eq!(given(2), first, "it has it already");
    assert_ne!(given(3), first);
}

#[test]
fn a_restore_replaces_neither_the_key_of_overlays_nor_the_former_authority() {
    for name in [collective_api::OVERLAY_KEY, collective_api::OLD_SSH_AUTHORITY] {
        let mut lone = Lone::start();
        let everything = GroupName::new("everything").expect("a valid name");
        assert!(lone.set_all(&Target::Group(everything.clone()), &[&format!("{name}=present")]));
        let stored =
            |lone: &Lone| lone.core.view().documents().get(&Entity::Group(everything.clone()), name).map(str::to_owned);
        let before = stored(&lone);
        let groups = serde_json::json!({"everything": {name: {"value": "older"}}});
        let dump = serde_json::json!({"nodegroups": groups, "nodes": {"n1": {}}}).to_string();
        let format = FileFormat::Confluent;
        let mut inventory = Box::new(collective_inventory::parse(format, &dump).expect("a dump"));
        assert!(format!("{inventory:?}").contains(name));
        inventory.replace = Replace::All;
        assert!(lone.does(Request::from(internal::ImportParsed { inventory, dry_run: false })), "{:?}", lone.replies);
        assert_eq!(stored(&lone), before, "{name}");
    }
}
