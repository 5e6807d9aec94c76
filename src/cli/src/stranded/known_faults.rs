//! The faults that running members have now, from which each forecast starts.

use collective_api::answers::VoterSettings;
use collective_api::{MemberStatus, call};
use collective_types::name::MemberName;

use crate::context::{ANSWER_TIMEOUT, Context};

/// A fault of a running member.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Fault {
    FullDisk,
    HungDisk,
    SlowDisk,
    OldDisk,
    NoPrograms,
    NoBmcs,
    /// Nobody knows which BMCs these are, so this fault is not simulated.
    SomeBmcs,
}

impl Fault {
    /// Returns the key of a `[[fault]]` that has the same effects, if there is one.
    pub(crate) fn scenario_key(self, member: &MemberName) -> Option<String> {
        let member = member.as_str();
        Some(match self {
            Self::FullDisk => format!("disk-full = {member:?}"),
            Self::HungDisk => format!("slow-disk = {{ member = {member:?}, fsync = \"1h\" }}"),
            // A disk counts as slow from 5 s.
            Self::SlowDisk => format!("slow-disk = {{ member = {member:?}, fsync = \"6s\" }}"),
            // R9: its vote does not count. No scenario key describes that, so the forecast assumes the worse case.
            Self::OldDisk => format!("stop = {member:?}"),
            Self::NoPrograms => format!("start-error = {member:?}"),
            Self::NoBmcs => format!("bmc-link = {{ members = [{member:?}] }}"),
            Self::SomeBmcs => return None,
        })
    }

    /// Returns whether the member cannot confirm a write.
    pub(crate) const fn prevents_writes(self) -> bool {
        matches!(self, Self::FullDisk | Self::HungDisk | Self::OldDisk)
    }

    /// Returns the words that follow the name of the member.
    const fn symptom(self) -> &'static str {
        match self {
            Self::FullDisk => "has a full disk",
            Self::HungDisk => "has a hung disk",
            Self::SlowDisk => "has a slow disk",
            Self::OldDisk => "runs from an old copy of its disk",
            Self::NoPrograms => "cannot start programs",
            Self::NoBmcs => "cannot reach its BMCs",
            Self::SomeBmcs => "cannot reach some BMCs",
        }
    }
}

/// The faults of the running members.
#[derive(Debug, Default)]
pub(crate) struct KnownFaults(Vec<(MemberName, Fault)>);

impl KnownFaults {
    /// Asks the member for the faults that the others have published.
    pub(crate) fn read(cx: &mut Context<'_, '_>) -> Self {
        let settings = cx.call_optional(call::VoterSettings, ANSWER_TIMEOUT);
        Self::of(&settings.unwrap_or_default(), &[])
    }

    /// Collects the faults that the voter settings list, and the old disks among these members.
    pub(crate) fn of(settings: &VoterSettings, members: &[MemberStatus]) -> Self {
        let mut faults = Vec::new();
        for (names, fault) in [
            (&settings.full_disks, Fault::FullDisk),
            (&settings.hung_disks, Fault::HungDisk),
            (&settings.slow_disks, Fault::SlowDisk),
            (&settings.no_programs, Fault::NoPrograms),
            (&settings.no_bmcs, Fault::NoBmcs),
            (&settings.some_bmcs, Fault::SomeBmcs),
        ] {
            faults.extend(names.iter().map(|name| (name.clone(), fault)));
        }

        let with_old_disk = members.iter().filter(|member| member.is_alive() && member.old_disk);
        faults.extend(with_old_disk.map(|member| (member.name.clone(), Fault::OldDisk)));
        Self(faults)
    }

    pub(crate) fn iter(&self) -> impl Iterator<Item = &(MemberName, Fault)> {
        self.0.iter()
    }

    /// Returns whether a member has a fault that passes a test.
    pub(crate) fn any_of(&self, member: &MemberName, is_meant: impl Fn(Fault) -> bool) -> bool {
        self.iter().any(|(other, fault)| other == member && is_meant(*fault))
    }

    /// Describes the faults that pass a test, or returns `None` if there are none.
    pub(crate) fn describe(&self, is_meant: impl Fn(&MemberName, Fault) -> bool) -> Option<String> {
        let meant = self.iter().filter(|(member, fault)| is_meant(member, *fault));
        let symptoms: Vec<_> = meant.map(|(member, fault)| format!("{member} {}", fault.symptom())).collect();
        (!symptoms.is_empty()).then(|| symptoms.join(", "))
    }

    /// Describes the faults for which a forecast does not count on some of these candidates.
    pub(crate) fn of_standbys(&self, candidates: &[&str]) -> Option<String> {
        self.describe(|member, fault| fault != Fault::SomeBmcs && candidates.contains(&member.as_str()))
    }
}
