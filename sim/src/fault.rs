//! The fault types that the simulator can inject, with their targets and durations.

mod active;
mod damage;
pub(crate) mod ordinary;
pub(crate) mod plan;

use std::fmt;

use collective_api::text::fold_for_people;
use collective_config::Profile;
use collective_types::name::NodeName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_with::{As, DeserializeAs, SerializeAs};
use toml::Value;

pub(crate) use self::active::Active;
use crate::member::name;
use crate::notation::place::Place;
pub(crate) use crate::notation::units::{MS, SECOND};
use crate::notation::units::{duration_to_text, permille_to_text};
use crate::notation::values::{
    First, Group, Member, Ms, Nanos, NodeNames, Share, Sides, SignedMs, SomeMs, Within, allowed, distinct, tag, texts,
};

/// The kinds of fault, named by their keys in scenario files. Members are numbered in the order in which they joined.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum Kind {
    /// Only members of the same group can reach each other.
    Split(#[serde(with = "As::<Sides>")] Vec<Vec<usize>>),
    /// The member cannot reach any other member, and none can reach it.
    Isolate(#[serde(with = "As::<Member>")] usize),
    /// Two groups that can only reach the member between them, not each other.
    Bridge {
        #[serde(with = "As::<Group>")]
        left: Vec<usize>,
        #[serde(with = "As::<Member>")]
        via: usize,
        #[serde(with = "As::<Group>")]
        right: Vec<usize>,
    },
    /// Each member reaches a majority, its neighbours in this ring, and no two reach the same majority.
    Ring(#[serde(with = "As::<Group>")] Vec<usize>),
    /// The member receives nothing.
    Deaf(#[serde(with = "As::<Member>")] usize),
    /// Nothing that the member sends arrives.
    Mute(#[serde(with = "As::<Member>")] usize),
    /// Nothing that the first member sends to the second arrives.
    OneWay {
        #[serde(with = "As::<Member>")]
        from: usize,
        #[serde(with = "As::<Member>")]
        to: usize,
    },
    /// The two members cannot reach each other.
    Link(#[serde(with = "As::<Member>")] usize, #[serde(with = "As::<Member>")] usize),
    /// The links of the member, or those between the groups of the fault, are down every other period.
    Flap {
        #[serde(default, with = "As::<Option<Member>>")]
        member: Option<usize>,
        #[serde(rename = "period", with = "As::<SomeMs>")]
        period_ms: u64,
    },
    /// Traffic between the two members is held back, and arrives when the fault ends.
    Jam(#[serde(with = "As::<Member>")] usize, #[serde(with = "As::<Member>")] usize),
    /// Documents only travel between members of the same group. Other documents arrive when the fault ends. All other
    /// traffic is unaffected.
    Stall(#[serde(with = "As::<Sides>")] Vec<Vec<usize>>),
    /// That many of a thousand datagrams are lost, and as many stream packets are late.
    Loss(#[serde(with = "As::<Share>")] u64),
    /// All traffic takes that many milliseconds longer.
    Delay(#[serde(with = "As::<SomeMs>")] u64),
    /// Each packet takes a random time longer, up to that many milliseconds.
    Jitter(#[serde(with = "As::<SomeMs>")] u64),
    /// That many of a thousand datagrams are held back, so that later ones overtake them.
    Reorder(#[serde(with = "As::<Share>")] u64),
    /// That many of a thousand datagrams arrive twice.
    Duplicate(#[serde(with = "As::<Share>")] u64),
    /// That many of a thousand packets are damaged in transit.
    Corrupt(#[serde(with = "As::<Share>")] u64),
    /// Each direction between two members carries that many kilobits a second.
    Bandwidth(#[serde(with = "As::<Within<1, 1_000_000>>")] u64),
    /// Datagrams with more bytes are silently dropped. Small ones, such as probes, still pass.
    Mtu(#[serde(with = "As::<Within<1, 65_535>>")] u64),
    /// The process is killed, and restarted when the fault ends.
    Crash(#[serde(with = "As::<Member>")] usize),
    /// The machines lose power: what is not durable is lost, and peers are not notified.
    #[serde(with = "First::<Group>")]
    Power { members: Vec<usize>, disk: Fate },
    /// The process is stopped cleanly, and restarted when the fault ends.
    Stop(#[serde(with = "As::<Member>")] usize),
    /// The process is paused while its clock runs on.
    Pause(#[serde(with = "As::<Member>")] usize),
    /// The machine stops together with its clock. This breaks an assumption of the leases.
    Freeze(#[serde(with = "As::<Member>")] usize),
    /// Every event takes the process that long.
    SlowCpu {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(rename = "event", with = "As::<SomeMs>")]
        event_ms: u64,
    },
    /// Every save takes that long, or a random time up to that if the disk is uneven.
    SlowDisk {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(rename = "fsync", with = "As::<SomeMs>")]
        fsync_ms: u64,
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        uneven: bool,
    },
    /// The disk is full.
    DiskFull(#[serde(with = "As::<Member>")] usize),
    /// Every fsync fails, which must end the process.
    FsyncError(#[serde(with = "As::<Member>")] usize),
    /// The wall clock is set forward or back by that much, and corrected when the fault ends.
    WallClock {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(rename = "by", with = "As::<SignedMs>")]
        by_ms: i64,
    },
    /// The process is stopped and its disk replaced by a backup of that age. It restarts when the fault ends.
    #[serde(with = "First::<Member>")]
    Restore { member: usize, age_ms: u64 },
    /// A copy of the member, with its disk and its key, runs on a spare host.
    Clone {
        #[serde(with = "As::<Member>")]
        member: usize,
        #[serde(with = "As::<Member>")]
        on: usize,
    },
    /// The member switches to a new key.
    Rotate(#[serde(with = "As::<Member>")] usize),
    /// The joiner is re-invited through the member, which is killed at that step of the join.
    JoinCrash {
        #[serde(with = "As::<Member>")]
        joiner: usize,
        #[serde(with = "As::<Member>")]
        via: usize,
        #[serde(with = "As::<Within<0, 9>>")]
        step: u64,
    },
    /// The member is restarted as the next release, and as today's release when the fault ends.
    Upgrade(#[serde(with = "As::<Member>")] usize),
    /// An administrator changes the timing of the collective through the member. The request may fail.
    Timing {
        #[serde(with = "As::<Member>")]
        via: usize,
        profile: Profile,
    },
    /// The members cannot reach the BMCs of these nodes, or of any node.
    BmcLink {
        #[serde(with = "As::<Group>")]
        members: Vec<usize>,
        #[serde(default, with = "As::<Option<NodeNames>>")]
        nodes: Option<Vec<NodeName>>,
    },
    /// The member cannot start programs.
    StartError(#[serde(with = "As::<Member>")] usize),
}

/// The `fsync` from which a slow disk counts as hung, in milliseconds. Its saves complete when the fault ends.
pub(crate) const HUNG_MS: u64 = 10_000;
/// The highest `fsync` of uneven disks that must move nothing (I35), in milliseconds.
pub(crate) const UNEVEN_MS_MAX: u64 = 12_000;

/// The state of a machine's disk after a power cut.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Fate {
    /// The disk has everything that was durable.
    #[default]
    Clean,
    /// The disk has everything that was durable, and some of the queued saves. Half-written saves are discarded.
    Torn,
    /// The disk is empty: the member must be invited again.
    Wiped,
    /// The disk is a snapshot, taken that many milliseconds earlier.
    Stale(u64),
    /// Some documents are unreadable. The member notices that, and keeps its key and its promises.
    Corrupt,
    /// The same, for all documents.
    Truncated,
}

/// One of two networks that join all machines. A scenario has the second one if a fault names either.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Network {
    A,
    B,
}

impl Network {
    pub(crate) const BOTH: [Self; 2] = [Self::A, Self::B];
}

/// The default age of a snapshot.
const USUAL_AGE_MS: u64 = 10_000;

impl Fate {
    pub(crate) const ALL: [Self; 6] =
        [Self::Clean, Self::Torn, Self::Wiped, Self::Stale(USUAL_AGE_MS), Self::Corrupt, Self::Truncated];

    /// Returns the name used in scenario files.
    pub(crate) const fn word(self) -> &'static str {
        match self {
            Self::Clean => "clean",
            Self::Torn => "torn",
            Self::Wiped => "wiped",
            Self::Stale(_) => "stale",
            Self::Corrupt => "corrupt",
            Self::Truncated => "truncated",
        }
    }
}

/// Returns the names of the kinds. A power cut has one name for each state of the disks. Their order
/// determines what a seed draws.
pub(crate) fn words() -> impl Iterator<Item = &'static str> {
    "split isolate bridge ring deaf mute one-way link flap jam stall loss delay jitter reorder duplicate corrupt crash \
     power power-torn power-wiped power-stale stop pause freeze slow-cpu slow-disk disk-full fsync-error wall-clock \
     restore clone rotate join-crash bandwidth mtu upgrade timing bmc-link start-error power-corrupt power-truncated"
        .split(' ')
}

/// The kind that breaks an assumption of the leases, so that random plans never draw it.
pub(crate) const FORBIDDEN: &str = "freeze";

impl Kind {
    /// Returns the name under which the coverage counts it.
    pub(crate) fn word(&self) -> &'static str {
        let word = match self {
            Self::Power { disk, .. } if *disk != Fate::Clean => format!("power-{}", disk.word()),
            kind => tag(kind),
        };
        words().find(|known| *known == word).expect("every kind has a word")
    }

    /// Returns whether the member is unreliable while the fault lasts.
    pub(crate) fn breaks(&self, at: usize) -> bool {
        match self {
            Self::Isolate(member) | Self::Deaf(member) | Self::Mute(member) => *member == at,
            Self::Crash(member) | Self::Stop(member) | Self::Pause(member) | Self::Freeze(member) => *member == at,
            Self::DiskFull(member) | Self::FsyncError(member) => *member == at,
            Self::Power { members, .. } => members.contains(&at),
            _ => false,
        }
    }

    /// Returns whether the fault happens once, so that nothing is undone when it ends.
    pub(crate) const fn is_momentary(&self) -> bool {
        matches!(self, Self::Rotate(_) | Self::Timing { .. } | Self::JoinCrash { .. })
    }

    /// Returns whether the process of a member does not run while the fault lasts.
    pub(crate) fn keeps_down(&self, at: usize) -> bool {
        match self {
            Self::Crash(member) | Self::Stop(member) | Self::Restore { member, .. } => *member == at,
            Self::Power { members, .. } => members.contains(&at),
            _ => false,
        }
    }

    /// Returns the members whose disk the fault erases or rolls back. They must be invited again.
    pub(crate) fn forgets(&self) -> Vec<usize> {
        match self {
            Self::Power { members, disk: Fate::Wiped | Fate::Stale(_) } => members.clone(),
            // R9: a cloned member gets no votes either.
            Self::Restore { member, .. } | Self::JoinCrash { joiner: member, .. } | Self::Clone { member, .. } => {
                vec![*member]
            }
            _ => Vec::new(),
        }
    }

    /// Returns whether the fault takes members out of the collective, and leaves the others alone.
    const fn takes_out(&self) -> bool {
        matches!(self, Self::Isolate(_) | Self::Deaf(_) | Self::Mute(_))
            || matches!(self, Self::Crash(_) | Self::Stop(_) | Self::Pause(_) | Self::Power { .. })
    }

    /// Returns whether the fault only drops packets, so that it can be limited to one network.
    pub(crate) const fn drops(&self) -> bool {
        matches!(self, Self::Split(_) | Self::Isolate(_) | Self::Bridge { .. } | Self::Ring(_) | Self::Link(..))
            || matches!(self, Self::Deaf(_) | Self::Mute(_) | Self::OneWay { .. } | Self::Flap { .. } | Self::Loss(_))
    }

    /// Returns the strength of a fault that degrades links, in the unit of its kind.
    pub(crate) const fn amount(&self) -> Option<u64> {
        match *self {
            Self::Loss(share) | Self::Duplicate(share) | Self::Reorder(share) | Self::Corrupt(share) => Some(share),
            Self::Delay(amount) | Self::Jitter(amount) | Self::Bandwidth(amount) | Self::Mtu(amount) => Some(amount),
            _ => None,
        }
    }

    /// Returns whether the fault needs earlier contents of the members' disks.
    pub(crate) const fn needs_history(&self) -> bool {
        matches!(self, Self::Clone { .. } | Self::Restore { .. } | Self::Power { disk: Fate::Stale(_), .. })
            || self.damages()
    }

    /// Returns whether the fault damages stored documents.
    pub(crate) const fn damages(&self) -> bool {
        matches!(self, Self::Power { disk: Fate::Corrupt | Fate::Truncated, .. })
    }

    /// Returns whether the fault blocks traffic from one member to another at the time `now`; `since` is when the fault
    /// began.
    pub(crate) fn cuts(&self, from: usize, to: usize, since: u64, now: u64) -> bool {
        let touches = |member: usize| from == member || to == member;
        match self {
            Self::Split(groups) => are_apart(groups, from, to),
            Self::Isolate(member) => touches(*member),
            Self::Bridge { left, right, .. } => {
                (left.contains(&from) && right.contains(&to)) || (right.contains(&from) && left.contains(&to))
            }
            Self::Ring(order) => ring_distance(order, from, to).is_some_and(|far| far > (order.len() / 2).div_ceil(2)),
            Self::Deaf(member) => to == *member,
            Self::Mute(member) => from == *member,
            Self::OneWay { from: a, to: b } => from == *a && to == *b,
            Self::Link(a, b) => touches(*a) && touches(*b),
            Self::Flap { member, period_ms } => {
                member.is_none_or(touches) && ((now - since) / (period_ms * MS).max(1)).is_multiple_of(2)
            }
            _ => false,
        }
    }
}

fn names(members: &[usize]) -> String {
    members.iter().map(|member| name(*member)).collect::<Vec<_>>().join(" ")
}

fn are_apart(groups: &[Vec<usize>], a: usize, b: usize) -> bool {
    !groups.iter().any(|group| group.contains(&a) && group.contains(&b))
}

/// Returns how many steps apart two members of a ring are.
fn ring_distance(order: &[usize], a: usize, b: usize) -> Option<usize> {
    let place = |member| order.iter().position(|other| *other == member);
    let apart = place(a)?.abs_diff(place(b)?);
    Some(apart.min(order.len() - apart))
}

texts! {
    /// The state of the disks after a power cut. The age of a snapshot has a key of its own.
    Disk is Fate: "\"clean\", \"torn\", \"wiped\", \"stale\", \"corrupt\" or \"truncated\"",
        |text| allowed(Fate::ALL.into_iter().find(|fate| fate.word() == text)), |fate| fate.word().to_owned();
}

/// The kinds of faults that a seed may draw: a list, or all.
pub(crate) struct Drawn;

impl<'de> DeserializeAs<'de, Vec<&'static str>> for Drawn {
    fn deserialize_as<D: Deserializer<'de>>(from: D) -> Result<Vec<&'static str>, D::Error> {
        let all: Vec<_> = words().filter(|word| *word != FORBIDDEN).collect();
        let kinds = match Value::deserialize(from)? {
            Value::String(text) if text == "all" => return Ok(all),
            Value::Array(kinds) if !kinds.is_empty() => kinds,
            _ => return Err(serde::de::Error::custom("`kinds` must be \"all\", or a list that names at least one")),
        };
        let known = |kind: &Value| {
            let word = all.iter().copied().find(|word| Some(*word) == kind.as_str());
            word.ok_or_else(|| serde::de::Error::custom(format!("a kind is one of {}, not {kind}", all.join(", "))))
        };
        kinds.iter().map(known).collect()
    }
}

impl SerializeAs<Vec<&'static str>> for Drawn {
    fn serialize_as<S: Serializer>(kinds: &Vec<&'static str>, to: S) -> Result<S::Ok, S::Error> {
        kinds.serialize(to)
    }
}

/// The number of a fault that was read without one. Its position becomes its number.
pub(crate) const UNNUMBERED: u64 = u64::MAX;

/// One fault with its time.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Written", into = "Written")]
pub(crate) struct Fault {
    /// The number by which the fault's random values are drawn. It stays the same when other faults are removed.
    pub(crate) number: u64,
    /// When the fault begins, in true nanoseconds after the members are seated.
    pub(crate) at: u64,
    /// When the fault ends; `None` if it never does.
    pub(crate) until: Option<u64>,
    pub(crate) kind: Kind,
    /// The only network that the fault concerns; `None` for all.
    pub(crate) network: Option<Network>,
    /// The groups of members between which the fault applies. If there are none, it applies to all links.
    pub(crate) between: Vec<Vec<usize>>,
    pub(crate) place: Place,
}

/// The form of a fault in `[[fault]]`.
#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct Written {
    #[serde(default, with = "As::<Option<Within<0, 1_000_000>>>")]
    number: Option<u64>,
    #[serde(with = "As::<Nanos>")]
    at: u64,
    #[serde(default, rename = "for", with = "As::<Option<Nanos>>")]
    length: Option<u64>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    forever: bool,
    #[serde(default, with = "As::<Option<Disk>>")]
    disk: Option<Fate>,
    #[serde(default, with = "As::<Option<Ms>>")]
    age: Option<u64>,
    #[serde(default)]
    network: Option<Network>,
    #[serde(default, with = "As::<Option<Sides>>")]
    between: Option<Vec<Vec<usize>>>,
    kind: Kind,
}

impl TryFrom<Written> for Fault {
    type Error = String;

    fn try_from(written: Written) -> Result<Self, String> {
        let Written { number, at, length, forever, disk, age, network, between, mut kind } = written;
        check_between(&kind, between.as_deref())?;
        if age.is_some() && !matches!(kind, Kind::Restore { .. }) && !matches!(disk, Some(Fate::Stale(_))) {
            return Err("only `restore` and `disk = \"stale\"` have an `age`".to_owned());
        }
        if network.is_some() && !kind.drops() {
            return Err(format!("only cuts and `loss` can be limited to a `network`, not `{}`", kind.word()));
        }
        match (&mut kind, disk) {
            (Kind::Power { disk, .. }, Some(Fate::Stale(usual))) => *disk = Fate::Stale(age.unwrap_or(usual)),
            (Kind::Power { disk, .. }, Some(fate)) => *disk = fate,
            (_, Some(_)) => return Err("only `power` says what becomes of a `disk`".to_owned()),
            (Kind::Restore { age_ms, .. }, None) => *age_ms = age.unwrap_or(USUAL_AGE_MS),
            (Kind::Bridge { left, via, right }, None) => distinct(&[&left[..], &[*via], &right[..]].concat())?,
            (Kind::Link(a, b) | Kind::Jam(a, b), None) => distinct(&[*a, *b])?,
            _ => {}
        }
        let until = match (length, forever, &kind) {
            (Some(_), true, _) => return Err("a fault is either `for` some time or `forever`".to_owned()),
            (Some(length), false, _) => Some(at + length),
            (None, false, kind) if kind.is_momentary() => Some(at),
            (None, false, _) => return Err("[[fault]] needs `for`, or `forever = true`".to_owned()),
            (None, true, Kind::Jam(..)) => return Err("a jam must end; a `link` can stay cut".to_owned()),
            (None, true, Kind::Stall(_)) => return Err("a stall must end; a `split` can stay".to_owned()),
            (None, true, _) => None,
        };
        let between = between.unwrap_or_default();
        Ok(Self { number: number.unwrap_or(UNNUMBERED), at, until, kind, network, between, place: Place::NOWHERE })
    }
}

/// Checks that a fault has the groups of `between` only if it can use them, and if it needs them.
fn check_between(kind: &Kind, between: Option<&[Vec<usize>]>) -> Result<(), String> {
    let needs_groups = matches!(kind, Kind::Flap { member: None, .. });
    match between {
        None if needs_groups => Err("`flap` needs a `member`, or the fault needs `between`".to_owned()),
        Some(_) if !needs_groups && kind.amount().is_none() => {
            Err(format!("this `{}` names its members itself, so it cannot have `between`", kind.word()))
        }
        Some(groups) if groups.len() < 2 || groups.iter().any(Vec::is_empty) => {
            Err("`between` needs two or more groups of members, such as [[\"a\", \"b\"], [\"c\"]]".to_owned())
        }
        _ => Ok(()),
    }
}

impl From<Fault> for Written {
    fn from(Fault { number, at, until, kind, network, between, .. }: Fault) -> Self {
        let (disk, age) = match &kind {
            Kind::Power { disk: Fate::Clean, .. } => (None, None),
            Kind::Power { disk: Fate::Stale(age_ms), .. } => (Some(Fate::Stale(*age_ms)), Some(*age_ms)),
            Kind::Power { disk, .. } => (Some(*disk), None),
            Kind::Restore { age_ms, .. } => (None, Some(*age_ms)),
            _ => (None, None),
        };
        let length = until.map(|until| until - at);
        let between = (!between.is_empty()).then_some(between);
        Self { number: Some(number), at, length, forever: until.is_none(), disk, age, network, between, kind }
    }
}

impl Fault {
    /// Creates a fault from its start and duration in milliseconds.
    pub(crate) const fn new(at_ms: u64, for_ms: u64, kind: Kind) -> Self {
        Self {
            number: 0,
            at: at_ms * MS,
            until: Some((at_ms + for_ms) * MS),
            kind,
            network: None,
            between: Vec::new(),
            place: Place::NOWHERE,
        }
    }

    /// Creates a fault that never ends.
    pub(crate) const fn forever(at_ms: u64, kind: Kind) -> Self {
        Self { number: 0, at: at_ms * MS, until: None, kind, network: None, between: Vec::new(), place: Place::NOWHERE }
    }

    /// Returns what is broken and where, such as `deaf m0 on network b`.
    pub(crate) fn what(&self) -> String {
        let mut what = self.kind.to_string();
        if !self.between.is_empty() {
            let groups: Vec<_> = self.between.iter().map(|group| names(group)).collect();
            what += &format!(" between {}", groups.join(" | "));
        }
        if let Some(network) = self.network {
            what += &format!(" on network {}", tag(&network));
        }
        what
    }
}

/// Returns how much later than usual a member may answer, in nanoseconds: the total duration of faults that pause its
/// process or overload its processor.
pub(crate) fn standstill(faults: &[Fault], member: usize) -> u64 {
    let slows = |kind: &Kind| match kind {
        Kind::Pause(at) | Kind::Freeze(at) | Kind::SlowCpu { member: at, .. } => *at == member,
        _ => false,
    };
    faults.iter().filter(|fault| slows(&fault.kind)).map(|fault| fault.until.unwrap_or(fault.at) - fault.at).sum()
}

/// Formats the fault as one line, such as `split m0 m1 | m2`.
impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.word())?;
        match self {
            Self::Split(groups) | Self::Stall(groups) => {
                let groups: Vec<_> = groups.iter().map(|group| names(group)).collect();
                write!(f, " {}", groups.join(" | "))
            }
            Self::Bridge { left, via, right } => write!(f, " {} | {} | {}", names(left), name(*via), names(right)),
            Self::Power { members, disk: Fate::Stale(age_ms) } => {
                write!(f, " {}, {} old", names(members), duration_to_text(age_ms * MS))
            }
            Self::Ring(members) | Self::Power { members, .. } => write!(f, " {}", names(members)),
            Self::Isolate(member)
            | Self::Deaf(member)
            | Self::Mute(member)
            | Self::Crash(member)
            | Self::Stop(member)
            | Self::Pause(member)
            | Self::Freeze(member)
            | Self::DiskFull(member)
            | Self::FsyncError(member)
            | Self::Rotate(member)
            | Self::StartError(member)
            | Self::Upgrade(member) => write!(f, " {}", name(*member)),
            Self::OneWay { from, to } => write!(f, " from {} to {}", name(*from), name(*to)),
            Self::Link(a, b) | Self::Jam(a, b) => write!(f, " {} {}", name(*a), name(*b)),
            Self::Flap { member: None, period_ms } => write!(f, " every {}", duration_to_text(period_ms * MS)),
            Self::Flap { member: Some(member), period_ms } => {
                write!(f, " {} every {}", name(*member), duration_to_text(period_ms * MS))
            }
            Self::Loss(share) | Self::Reorder(share) | Self::Duplicate(share) | Self::Corrupt(share) => {
                write!(f, " {}", permille_to_text(*share))
            }
            Self::Delay(ms) => write!(f, " {}", duration_to_text(ms * MS)),
            Self::Jitter(most_ms) => write!(f, " up to {}", duration_to_text(most_ms * MS)),
            Self::SlowCpu { member, event_ms } => {
                write!(f, " {}, {} an event", name(*member), duration_to_text(event_ms * MS))
            }
            Self::SlowDisk { member, fsync_ms, uneven } => {
                let up_to = if *uneven { "up to " } else { "" };
                write!(f, " {}, {up_to}{} a save", name(*member), duration_to_text(fsync_ms * MS))
            }
            Self::WallClock { member, by_ms } => {
                let sign = if *by_ms < 0 { '-' } else { '+' };
                write!(f, " {} {sign}{}", name(*member), duration_to_text(by_ms.unsigned_abs() * MS))
            }
            Self::Restore { member, age_ms } => write!(f, " {}, {} old", name(*member), duration_to_text(age_ms * MS)),
            Self::Clone { member, on } => write!(f, " {} on {}", name(*member), name(*on)),
            Self::Timing { via, profile } => write!(f, " {profile} via {}", name(*via)),
            Self::BmcLink { members, nodes: None } => write!(f, " from {} to all nodes", names(members)),
            Self::BmcLink { members, nodes: Some(nodes) } => {
                write!(f, " from {} to {}", names(members), fold_for_people(nodes.iter().map(NodeName::as_str)))
            }
            Self::Bandwidth(kbit) => write!(f, " {kbit} kbit/s"),
            Self::Mtu(bytes) => write!(f, " {bytes} bytes"),
            Self::JoinCrash { joiner, via, step } => {
                write!(f, " of {}, letting {} in, at step {step}", name(*via), name(*joiner))
            }
        }
    }
}

impl fmt::Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:.3}s ", self.at as f64 / 1e9)?;
        match self.until {
            Some(until) => write!(f, "for {:.3}s ", (until - self.at) as f64 / 1e9)?,
            None => f.write_str("for ever ")?,
        }
        f.write_str(&self.what())
    }
}
