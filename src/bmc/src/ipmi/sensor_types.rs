//! Descriptions and severities of the generic and sensor-specific event offsets (IPMI 2.0, section 42).
//!
//! The index in a table is the offset. The specification assigns no severities: here a failed component is critical,
//! and one that works but needs attention is a warning.

use crate::model::{Severity, State};

const GOOD: State = State::Rated(Severity::Good);
const WARNING: State = State::Rated(Severity::Warning);
const CRITICAL: State = State::Rated(Severity::Critical);
const ABSENT: State = State::Absent;
const OFF: State = State::Off;
const UNUSED: State = State::NotInUse;

/// States, indexed by offset. A state without a description is undefined.
pub(super) type States = &'static [(&'static str, State)];

/// The thresholds that a reading may cross.
pub(super) const LIMITS: States = &[
    ("below the warning limit", WARNING),
    ("below the critical limit", CRITICAL),
    ("below the non-recoverable limit", CRITICAL),
    ("above the warning limit", WARNING),
    ("above the critical limit", CRITICAL),
    ("above the non-recoverable limit", CRITICAL),
];

/// Returns the states of a reading type that any sensor may have.
pub(super) const fn generic(reading: u8) -> States {
    match reading {
        0x02 => &[("idle", GOOD), ("active", GOOD), ("busy", GOOD)],
        0x03 => &[("not asserted", GOOD), ("asserted", GOOD)],
        0x04 => &[("no failure predicted", GOOD), ("failure predicted", WARNING)],
        0x05 => &[("within its limit", GOOD), ("limit exceeded", CRITICAL)],
        0x06 => &[("performance met", GOOD), ("performance lags", WARNING)],
        0x07 => &[
            ("ok", GOOD),
            ("non-critical", WARNING),
            ("critical", CRITICAL),
            ("non-recoverable", CRITICAL),
            ("back to non-critical", WARNING),
            ("back to critical", CRITICAL),
            ("non-recoverable", CRITICAL),
            ("to be monitored", GOOD),
            ("informational", GOOD),
        ],
        0x08 => &[("absent", ABSENT), ("present", GOOD)],
        0x09 => &[("disabled", UNUSED), ("enabled", GOOD)],
        0x0a => &[
            ("running", GOOD),
            ("in test", GOOD),
            ("off", OFF),
            ("online", GOOD),
            ("offline", UNUSED),
            ("off duty", UNUSED),
            ("degraded", WARNING),
            ("saving power", GOOD),
            ("installed wrongly", CRITICAL),
        ],
        0x0b => &[
            ("fully redundant", GOOD),
            ("redundancy lost", CRITICAL),
            ("redundancy degraded", WARNING),
            ("not redundant, but sufficient", WARNING),
            ("not redundant, but sufficient again", WARNING),
            ("not redundant, and insufficient", CRITICAL),
            ("redundancy degraded", WARNING),
            ("partly redundant again", WARNING),
        ],
        0x0c => {
            &[("power state D0", GOOD), ("power state D1", GOOD), ("power state D2", GOOD), ("power state D3", GOOD)]
        }
        _ => &[],
    }
}

/// Returns the name of a sensor type, and its sensor-specific states.
pub(super) const fn specific(subject: u8) -> (&'static str, States) {
    match subject {
        0x01 => ("temperature", &[]),
        0x02 => ("voltage", &[]),
        0x03 => ("current", &[]),
        0x04 => ("fan", &[]),
        0x05 => (
            "chassis intrusion",
            &[
                ("chassis opened", CRITICAL),
                ("drive bay opened", CRITICAL),
                ("card area opened", CRITICAL),
                ("processor area opened", CRITICAL),
                ("network cable unplugged", WARNING),
                ("undocked without permission", CRITICAL),
                ("fan area opened", CRITICAL),
            ],
        ),
        0x06 => (
            "security",
            &[
                ("secure mode violated", WARNING),
                ("wrong user password", WARNING),
                ("wrong setup password", WARNING),
                ("wrong password for network boot", WARNING),
                ("wrong password before boot", WARNING),
                ("wrong password for remote access", WARNING),
            ],
        ),
        0x07 => (
            "processor",
            &[
                ("internal error (IERR)", CRITICAL),
                ("thermal trip", CRITICAL),
                ("self-test failed", CRITICAL),
                ("hung in the power-on test", CRITICAL),
                ("failed to start", CRITICAL),
                ("configuration error", CRITICAL),
                ("uncorrectable error", CRITICAL),
                ("present", GOOD),
                ("disabled", WARNING),
                ("terminator present", GOOD),
                ("throttled", WARNING),
                ("uncorrectable machine check", CRITICAL),
                ("correctable machine check", WARNING),
            ],
        ),
        0x08 => (
            "power supply",
            &[
                ("present", GOOD),
                ("failed", CRITICAL),
                ("failure predicted", WARNING),
                ("input lost", CRITICAL),
                ("input lost or out of range", CRITICAL),
                ("input out of range", CRITICAL),
                ("configuration error", CRITICAL),
                ("standby", UNUSED),
            ],
        ),
        0x09 => (
            "power unit",
            &[
                ("off", OFF),
                ("power cycle", GOOD),
                ("powered down by the 240 VA limit", WARNING),
                ("powered down by the interlock", WARNING),
                ("AC input lost", CRITICAL),
                ("failed to switch the power", CRITICAL),
                ("failed", CRITICAL),
                ("failure predicted", WARNING),
            ],
        ),
        0x0a => ("cooling device", &[]),
        0x0c => (
            "memory",
            &[
                ("correctable error", WARNING),
                ("uncorrectable error", CRITICAL),
                ("parity error", CRITICAL),
                ("scrub failed", CRITICAL),
                ("disabled", WARNING),
                ("too many correctable errors to log", WARNING),
                ("present", GOOD),
                ("configuration error", CRITICAL),
                ("spare", GOOD),
                ("throttled", WARNING),
                ("critically hot", CRITICAL),
            ],
        ),
        0x0d => (
            "drive",
            &[
                ("present", GOOD),
                ("failed with a fault", CRITICAL),
                ("failure predicted", WARNING),
                ("hot spare", GOOD),
                ("consistency check in progress", GOOD),
                ("in a critical array", CRITICAL),
                ("in a failed array", CRITICAL),
                ("rebuild in progress", WARNING),
                ("rebuild aborted", CRITICAL),
            ],
        ),
        0x0e => ("memory resize", &[]),
        0x0f => ("firmware", &[("error", CRITICAL), ("hung", CRITICAL), ("progress", GOOD)]),
        0x10 => (
            "event log",
            &[
                ("correctable memory errors are not logged", WARNING),
                ("a kind of event is not logged", WARNING),
                ("cleared", GOOD),
                ("logging disabled", WARNING),
                ("full", WARNING),
                ("almost full", WARNING),
                ("correctable machine checks are not logged", WARNING),
            ],
        ),
        0x11 => (
            "watchdog",
            &[
                ("reset by the firmware's watchdog", WARNING),
                ("reset by the system's watchdog", WARNING),
                ("shut down", WARNING),
                ("powered down", WARNING),
                ("power cycle", WARNING),
                ("diagnostic interrupt", WARNING),
                ("expired", WARNING),
                ("interrupt before the timeout", WARNING),
            ],
        ),
        0x12 => (
            "system event",
            &[
                ("reconfigured", GOOD),
                ("boot", GOOD),
                ("hardware failure of unknown cause", CRITICAL),
                ("entry in another log", GOOD),
                ("action of an event filter", GOOD),
                ("clock set", GOOD),
            ],
        ),
        0x13 => (
            "critical interrupt",
            &[
                ("diagnostic interrupt from the front panel", WARNING),
                ("bus timeout", CRITICAL),
                ("I/O channel check", CRITICAL),
                ("NMI from software", WARNING),
                ("PCI parity error (PERR)", CRITICAL),
                ("PCI system error (SERR)", CRITICAL),
                ("EISA fail-safe timeout", CRITICAL),
                ("correctable bus error", WARNING),
                ("uncorrectable bus error", CRITICAL),
                ("fatal NMI", CRITICAL),
                ("fatal bus error", CRITICAL),
                ("bus degraded", WARNING),
            ],
        ),
        0x14 => (
            "button",
            &[
                ("power button pressed", GOOD),
                ("sleep button pressed", GOOD),
                ("reset button pressed", GOOD),
                ("latch open", WARNING),
                ("service requested", GOOD),
            ],
        ),
        0x15 => ("board", &[]),
        0x16 => ("microcontroller", &[]),
        0x17 => ("card", &[]),
        0x18 => ("chassis", &[]),
        0x19 => ("chipset", &[("failed to switch the power", CRITICAL), ("thermal trip", CRITICAL)]),
        0x1a => ("part", &[]),
        0x1b => ("cable", &[("connected", GOOD), ("connected wrongly", CRITICAL)]),
        0x1c => ("terminator", &[]),
        0x1d => (
            "system start",
            &[
                ("by power-up", GOOD),
                ("by hard reset", GOOD),
                ("by warm reset", GOOD),
                ("from the network, on request", GOOD),
                ("into diagnostics", GOOD),
                ("hard reset by the operating system", GOOD),
                ("warm reset by the operating system", GOOD),
                ("restart", GOOD),
            ],
        ),
        0x1e => (
            "boot error",
            &[
                ("no bootable media", CRITICAL),
                ("disk in the drive is not bootable", WARNING),
                ("PXE server not found", CRITICAL),
                ("invalid boot sector", CRITICAL),
                ("nobody chose a boot device in time", WARNING),
            ],
        ),
        0x1f => (
            "operating system",
            &[
                ("started from drive A", GOOD),
                ("started from drive C", GOOD),
                ("started from the network (PXE)", GOOD),
                ("diagnostics started", GOOD),
                ("started from CD", GOOD),
                ("started from ROM", GOOD),
                ("started", GOOD),
                ("installation started", GOOD),
                ("installation completed", GOOD),
                ("installation aborted", WARNING),
                ("installation failed", CRITICAL),
            ],
        ),
        0x20 => (
            "operating system",
            &[
                ("critical stop while loading", CRITICAL),
                ("critical stop while running", CRITICAL),
                ("stopped gracefully", GOOD),
                ("shut down gracefully", GOOD),
                ("shutdown by an event filter", GOOD),
                ("agent does not answer", WARNING),
            ],
        ),
        0x21 => (
            "slot",
            &[
                ("fault", CRITICAL),
                ("identified", GOOD),
                ("device installed", GOOD),
                ("ready for installation", GOOD),
                ("ready for removal", GOOD),
                ("off", OFF),
                ("removal requested", GOOD),
                ("interlock closed", GOOD),
                ("disabled", UNUSED),
                ("holds a spare", GOOD),
            ],
        ),
        0x22 => (
            "power state",
            &[
                ("working (S0)", GOOD),
                ("sleeping (S1)", GOOD),
                ("sleeping (S2)", GOOD),
                ("suspended to memory (S3)", GOOD),
                ("suspended to disk (S4)", GOOD),
                ("soft off (S5)", GOOD),
                ("soft off (S4 or S5)", GOOD),
                ("mechanically off (G3)", GOOD),
                ("sleeping (S1 to S3)", GOOD),
                ("sleeping (G1)", GOOD),
                ("forced off (S5)", GOOD),
                ("on", GOOD),
                ("off", GOOD),
                ("", GOOD),
                ("unknown", GOOD),
            ],
        ),
        0x23 => (
            "watchdog",
            &[
                ("expired", WARNING),
                ("hard reset", CRITICAL),
                ("powered down", CRITICAL),
                ("power cycle", CRITICAL),
                ("", GOOD),
                ("", GOOD),
                ("", GOOD),
                ("", GOOD),
                ("interrupt", WARNING),
            ],
        ),
        0x24 => (
            "alert",
            &[("page sent", GOOD), ("network alert sent", GOOD), ("event trap sent", GOOD), ("SNMP trap sent", GOOD)],
        ),
        0x25 => ("presence", &[("present", GOOD), ("absent", ABSENT), ("disabled", UNUSED)]),
        0x26 => ("monitoring chip", &[]),
        0x27 => ("network", &[("heartbeat lost", WARNING), ("heartbeat", GOOD)]),
        0x28 => (
            "management",
            &[
                ("a sensor cannot be read", WARNING),
                ("a controller cannot be reached", WARNING),
                ("controller offline", WARNING),
                ("controller unavailable", WARNING),
                ("a sensor has failed", CRITICAL),
                ("a part has failed", CRITICAL),
            ],
        ),
        0x29 => ("battery", &[("low", WARNING), ("failed", CRITICAL), ("present", GOOD)]),
        0x2a => (
            "session",
            &[
                ("opened", GOOD),
                ("closed", GOOD),
                ("wrong user or password", WARNING),
                ("user disabled after wrong passwords", WARNING),
            ],
        ),
        0x2b => (
            "version",
            &[
                ("hardware changed", GOOD),
                ("firmware changed", GOOD),
                ("hardware is incompatible", CRITICAL),
                ("firmware is incompatible", CRITICAL),
                ("hardware version not supported", CRITICAL),
                ("firmware version not supported", CRITICAL),
                ("hardware changed successfully", GOOD),
                ("firmware changed successfully", GOOD),
            ],
        ),
        0x2c => (
            "part",
            &[
                ("not installed", ABSENT),
                ("inactive", UNUSED),
                ("activation requested", GOOD),
                ("being activated", GOOD),
                ("active", GOOD),
                ("deactivation requested", GOOD),
                ("being deactivated", GOOD),
                ("communication lost", WARNING),
            ],
        ),
        _ => ("sensor", &[]),
    }
}

/// The errors that firmware reports, by their numbers.
pub(super) const FIRMWARE_ERRORS: [&str; 14] = [
    "",
    "no memory installed",
    "no usable memory",
    "disk failed",
    "system board failed",
    "diskette failed",
    "disk controller failed",
    "keyboard failed",
    "boot medium not found",
    "video controller failed",
    "no video device",
    "firmware is corrupt",
    "processor voltages do not match",
    "processor speeds do not match",
];

/// The steps that firmware reports, by their numbers.
pub(super) const FIRMWARE_STEPS: [&str; 26] = [
    "",
    "memory",
    "disks",
    "further processors",
    "user authentication",
    "setup",
    "USB",
    "PCI",
    "option ROMs",
    "video",
    "cache",
    "SMBus",
    "keyboard controller",
    "management controller",
    "docking",
    "enabling the dock",
    "undocking",
    "disabling the dock",
    "waking the operating system",
    "starting the operating system",
    "system board",
    "",
    "diskette",
    "keyboard test",
    "pointing device test",
    "first processor",
];
