//! Rosters and members for the tests of all crates.

use super::*;

/// Makes the member `m<n>` with its own id and key.
pub fn member(n: u8, role: Role) -> Member {
    Member { id: MemberId([n; 16]), name: name(n), role, learner: false, fingerprints: vec![Fingerprint([n; 32])] }
}

/// Makes a roster whose voters are `m1` to `m<count>`.
pub fn voters(count: u8) -> Roster {
    let genesis = Roster::genesis(ClusterId([9; 16]), Timing::LAN, member(1, Role::Voter));
    (2..=count).fold(genesis, |roster, n| {
        let joined = roster.next(&add(member(n, Role::Voter), n), WallTime(0)).expect("can join");
        joined.next(&Change::Promote { id: MemberId([n; 16]) }, WallTime(0)).expect("can vote")
    })
}

/// Makes the change that adds a member with its own invitation.
pub fn add(member: Member, invite: u8) -> Change {
    Change::Add { member, invite: InviteId([invite; 8]), expires: WallTime(1_000), uses_max: 1 }
}

/// Returns the name `m<n>`.
pub fn name(n: u8) -> MemberName {
    MemberName::new(&format!("m{n}")).expect("valid")
}

/// Returns a site of the members with these numbers.
pub fn site(name: &str, members: &[u8], nodes: &[&str]) -> Site {
    Site {
        name: name.parse().expect("a valid name"),
        members: members.iter().map(|number| MemberId([*number; 16])).collect(),
        phase: SitePhase::Adding,
        nodes: nodes.iter().map(|node| node.parse().expect("a valid name")).collect(),
        renamed: Default::default(),
    }
}
