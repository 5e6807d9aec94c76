//! The built-in overlay: host name, hosts, networks, name servers, time servers, SSH, and the target that awaits the secrets.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};

use collective_api::BootNode;
use collective_nodes::interfaces::interfaces;
use collective_types::name::{MemberName, NodeName, natural_cmp};
use serde::Serialize;

use super::script::SECRETS_MARK;
use super::{Entry, Files, Overlay, Target, network};

const UNITS: &str = "/etc/systemd/system";
const MUNGE_KEY: &str = "/etc/munge/munge.key";
const SECRETS_TARGET: &str = "\
[Unit]
Description=Secrets from the collective
Requires=collective-secrets.service
After=collective-secrets.service
";
const AFTER_SECRETS: &str = "[Unit]\nWants=collective-secrets.target\nAfter=collective-secrets.target\n";

/// One line of `/etc/hosts`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Host {
    address: IpAddr,
    /// The names, without the DNS domain.
    names: Vec<String>,
    #[serde(skip)]
    domain: String,
}

/// Returns the addresses of these nodes, and those of the members' boot services.
pub fn hosts<'a>(
    nodes: impl Iterator<Item = &'a BootNode>,
    servers: &BTreeMap<MemberName, Vec<SocketAddr>>,
) -> Vec<Host> {
    let mut hosts = Vec::new();
    for node in nodes {
        for interface in node.interfaces.iter().filter(|interface| !interface.names.is_empty()) {
            let (names, domain) = (interface.names.clone(), node.domain.clone());
            hosts.extend(interface.address.map(|address| Host { address: address.into(), names, domain }));
        }
    }
    for (member, addresses) in servers {
        let (names, domain) = (vec![member.to_string()], String::new());
        hosts.extend(addresses.first().map(|address| Host { address: address.ip(), names, domain }));
    }
    hosts.sort_by(|a, b| natural_cmp(&a.names[0], &b.names[0]));
    hosts
}

/// Returns the built-in files for a node.
pub(super) fn files(target: &Target<'_>, overlay: &Overlay) -> Files {
    let (node, settings) = (&target.input.node, &target.input.settings);
    let list = |attribute: &str| -> Vec<&str> {
        let value = settings.attributes.get(attribute).map_or("", String::as_str);
        value.split([',', ';', ' ']).filter(|word| is_host(word)).collect()
    };
    let (name_servers, domains, time_servers) = (list("dns.servers"), list("dns.domain"), list("ntp.servers"));
    let mut texts = BTreeMap::from([
        ("/etc/hostname".to_owned(), format!("{node}\n")),
        ("/etc/hosts".to_owned(), hosts_file(target.hosts)),
        (format!("{UNITS}/collective-secrets.target"), SECRETS_TARGET.to_owned()),
        (format!("{UNITS}/collective-secrets.service"), secrets_service()),
    ]);
    if !name_servers.is_empty() {
        let search = lines("search ", domains.get(..1).unwrap_or_default());
        texts.insert("/etc/resolv.conf".to_owned(), search + &lines("nameserver ", &name_servers));
    }
    if !time_servers.is_empty() {
        let timesyncd = format!("[Time]\nNTP={}\n", time_servers.join(" "));
        texts.insert("/etc/systemd/timesyncd.conf.d/collective.conf".to_owned(), timesyncd);
        texts.insert(
            "/etc/chrony-collective.conf".to_owned(),
            lines("server ", &time_servers).replace('\n', " iburst\n"),
        );
    }
    if overlay.entries.get(MUNGE_KEY).is_some_and(Entry::is_private) {
        for service in ["munge", "slurmd"] {
            texts.insert(format!("{UNITS}/{service}.service.d/collective.conf"), AFTER_SECRETS.to_owned());
        }
    }
    let attributes = settings.attributes.iter().map(|(name, value)| (name.as_str(), value.as_str()));
    let interfaces = interfaces(node.as_str(), attributes, &mut Vec::new());
    texts.extend(network::files(&interfaces, target.boot_hwaddr.as_deref(), &name_servers));
    texts.into_iter().map(|(path, text)| (path, Entry::file(text))).collect()
}

fn hosts_file(hosts: &[Host]) -> String {
    let mut text = "127.0.0.1 localhost\n::1 localhost\n".to_owned();
    for Host { address, names, domain } in hosts {
        let is_qualifiable = is_host(domain) && !names[0].contains('.');
        let qualified = if is_qualifiable { format!("{}.{domain} ", names[0]) } else { String::new() };
        text += &format!("{address} {qualified}{}\n", names.join(" "));
    }
    text
}

fn secrets_service() -> String {
    format!(
        "[Unit]\nDescription=Wait for the secrets from the collective\n\n[Service]\nType=oneshot\nRemainAfterExit=yes\n\
         ExecStart=/bin/sh -c 'until [ -e {SECRETS_MARK} ]; do sleep 1; done'\n"
    )
}

fn lines(prefix: &str, words: &[&str]) -> String {
    words.iter().map(|word| format!("{prefix}{word}\n")).collect()
}

fn is_host(word: &str) -> bool {
    NodeName::new(word).is_ok() || word.parse::<IpAddr>().is_ok()
}
