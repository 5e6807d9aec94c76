//! Derives the default member name from the host name.

use std::net::IpAddr;

use aws_lc_rs::digest::{SHA256, digest};
use collective_types::name::{MemberName, NAME_BYTES_MAX};
use data_encoding::HEXLOWER;

/// Host names that machines have by default. As member names they would soon occur twice.
const DEFAULT_HOST_NAMES: [&str; 5] = ["", "localhost", "localhost4", "localhost6", "(none)"];

/// A member name that was derived from the machine, and the machine's host name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostName {
    /// The host name that the kernel reports.
    pub host: String,
    /// The member name.
    pub name: MemberName,
}

impl HostName {
    /// Reads the host name of this machine and derives a member name from it.
    ///
    /// The host name comes from `uname`, because files below `/proc/sys` are hidden from a hardened service.
    pub fn of_this_machine() -> Self {
        let host = rustix::system::uname().nodename().to_string_lossy().into_owned();
        let machine = std::fs::read_to_string("/etc/machine-id").unwrap_or_default();
        Self { name: member_name(&host, machine.trim()), host }
    }

    /// Returns whether the member name differs from the host name up to its first dot.
    pub fn is_changed(&self) -> bool {
        self.host.split('.').next() != Some(self.name.as_str())
    }
}

/// Derives a member name: the host name up to its first dot, with a dash for each character that a name cannot have. A
/// machine without a host name of its own is named after its machine id, which is the same at every start.
fn member_name(host: &str, machine: &str) -> MemberName {
    let short = match host.parse::<IpAddr>() {
        // The text before the first dot would only be the first number of the address, which a whole network shares.
        Ok(address) => format!("ip-{address}").replace(['.', ':'], "-"),
        Err(_) => host.split('.').next().unwrap_or_default().to_owned(),
    };
    if !DEFAULT_HOST_NAMES.contains(&short.to_ascii_lowercase().as_str()) {
        let plain = |letter: char| if letter.is_ascii_alphanumeric() || letter == '_' { letter } else { '-' };
        let text: String = short.chars().map(plain).collect();
        let text = text.trim_matches(['-', '_']);
        if let Ok(name) = MemberName::new(&text[..text.len().min(NAME_BYTES_MAX)]) {
            return name;
        }
    }
    // A machine id must not be exposed directly, so it is hashed; see machine-id(5).
    let own = digest(&SHA256, format!("collective member name {machine}").as_bytes());
    let text = if machine.is_empty() {
        "member".to_owned()
    } else {
        format!("member-{}", HEXLOWER.encode(&own.as_ref()[..4]))
    };
    MemberName::new(&text).expect("letters, a dash and digits")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_name_is_converted_to_a_valid_member_name() {
        for (host, name) in [
            ("mgt1", "mgt1"),
            ("MGT1.site-a.example.org", "MGT1"),
            ("web_01", "web_01"),
            ("-mgt1-", "mgt1"),
            ("rack 7/büro", "rack-7-b-ro"),
            ("10.0.3.17", "ip-10-0-3-17"),
            ("fd00::7", "ip-fd00--7"),
            (&"x".repeat(64), &"x".repeat(63)),
        ] {
            assert_eq!(member_name(host, "4f").as_str(), name, "{host:?}");
        }
    }

    #[test]
    fn a_default_host_name_falls_back_to_the_machine_id() {
        let first = member_name("localhost", "0123456789abcdef0123456789abcdef");
        assert!(first.as_str().starts_with("member-"), "{first}");
        for host in ["", "(none)", "localhost.localdomain", "LOCALHOST", "...", "日本"] {
            assert_eq!(member_name(host, "0123456789abcdef0123456789abcdef"), first, "{host:?}");
        }
        assert_ne!(member_name("localhost", "ffff456789abcdef0123456789abcdef"), first);
        assert_eq!(member_name("localhost", "").as_str(), "member");
    }

    #[test]
    fn only_an_unexpected_member_name_is_reported() {
        let made = |host: &str| HostName { host: host.to_owned(), name: member_name(host, "4f") };
        assert!(!made("mgt1.example.org").is_changed());
        assert!(made("localhost").is_changed());
        assert!(made("büro").is_changed());
    }
}
