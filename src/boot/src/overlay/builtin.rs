//! The built-in overlay: host name, hosts, networks, name servers, time servers, SSH, and the target that awaits the
//! secrets.

use std::collections::{BTreeMap, BTreeSet};
use std::net::IpAddr;

use collective_image::MUNGE_KEY;
use collective_types::name::NodeName;

use super::network::{Dns, Plan};
use super::script::SECRETS_MARK;
use super::{Entry, Files, Overlay, Target, disks};
use crate::hosts::{Host, hosts_file};
use crate::settings::{Attributes, links_of};

/// The attribute with the nodes whose users may log in.
pub const TRUSTED_NODES: &str = "ssh.trustnodes";
/// The file that lists their names. A node that has it accepts them by their host certificates.
const TRUSTED_HOSTS: &str = "/etc/ssh/shosts.equiv";
pub(super) const UNITS: &str = "/etc/systemd/system";
/// By default, glibc waits 5 s for a resolver that is off. The further attempts leave a slow lookup as much time.
pub(super) const RESOLVER_OPTIONS: [&str; 2] = ["timeout:1", "attempts:5"];
const SECRETS_TARGET: &str = "\
[Unit]
Description=Secrets from the collective
Requires=collective-secrets.service
After=collective-secrets.service
";
const AFTER_SECRETS: &str = "[Unit]\nWants=collective-secrets.target\nAfter=collective-secrets.target\n";

/// Returns the built-in files for a node.
pub(super) fn files(target: &Target<'_>, overlay: &Overlay) -> Files {
    let (node, settings) = (&target.input.node, &target.input.settings);
    let dns = dns_of(&settings.attributes, &mut Vec::new());
    let time_servers: Vec<_> = list(&settings.attributes, "ntp.servers").filter(|word| is_host(word)).collect();
    let links = links_of(node.as_str(), &settings.attributes, &mut Vec::new());
    let of_host = links.iter().filter(|link| !link.interface.is_bmc());
    let addresses: Vec<_> = of_host.filter_map(|link| link.interface.ipv4.address).collect();
    let mut texts = BTreeMap::from([
        ("/etc/hostname".to_owned(), format!("{node}\n")),
        ("/etc/hosts".to_owned(), hosts_file(target.hosts, &addresses)),
        (format!("{UNITS}/collective-secrets.target"), SECRETS_TARGET.to_owned()),
        (format!("{UNITS}/collective-secrets.service"), secrets_service()),
    ]);
    if !dns.servers.is_empty() {
        let search = if dns.domains.is_empty() { String::new() } else { format!("search {}\n", dns.domains.join(" ")) };
        let servers: String = dns.servers.iter().map(|server| format!("nameserver {server}\n")).collect();
        texts.insert(
            "/etc/resolv.conf".to_owned(),
            format!("{search}{servers}options {}\n", RESOLVER_OPTIONS.join(" ")),
        );
    }
    if !time_servers.is_empty() {
        let timesyncd = format!("[Time]\nNTP={}\n", time_servers.join(" "));
        texts.insert("/etc/systemd/timesyncd.conf.d/collective.conf".to_owned(), timesyncd);
        texts.insert(
            // The AppArmor profile of chronyd lets it read only such names.
            "/etc/chrony.collective.conf".to_owned(),
            time_servers.iter().map(|server| format!("server {server} iburst\n")).collect(),
        );
    }
    if overlay.entries.get(MUNGE_KEY).map_or(target.awaits_munge_key, Entry::is_private) {
        for service in ["munge", "slurmd"] {
            texts.insert(format!("{UNITS}/{service}.service.d/collective.conf"), AFTER_SECRETS.to_owned());
        }
    }
    if settings.attributes.get(TRUSTED_NODES).is_some_and(|noderange| !noderange.is_empty()) {
        texts.insert(TRUSTED_HOSTS.to_owned(), trusted_hosts(target));
    }
    texts.extend(disks::files(&settings.attributes));
    texts.extend(Plan::new(&links, target.boot_hwaddr.as_deref()).files(&dns));
    texts.into_iter().map(|(path, text)| (path, Entry::file(text))).collect()
}

/// Returns the settings of a node's resolver. An invalid item is left out, and described in `problems`.
pub(crate) fn dns_of(attributes: &Attributes, problems: &mut Vec<String>) -> Dns {
    let mut dns = Dns::default();
    for word in list(attributes, "dns.servers") {
        match word.parse() {
            Ok(address) => dns.servers.push(address),
            Err(_) => problems.push(format!("dns.servers: {word} is not an IP address")),
        }
    }
    for attribute in ["dns.domain", "dns.search"] {
        for word in list(attributes, attribute) {
            let domain = word.trim_end_matches('.').to_owned();
            if !is_host(&domain) {
                problems.push(format!("{attribute}: {word} is not a domain"));
            } else if !dns.domains.contains(&domain) {
                dns.domains.push(domain);
            }
        }
    }
    dns
}

fn list<'a>(attributes: &'a Attributes, name: &str) -> impl Iterator<Item = &'a str> + use<'a> {
    let value = attributes.get(name).map_or("", String::as_str);
    value.split([',', ';', ' ', '\t', '\n']).filter(|word| !word.is_empty())
}

/// Returns the names under which the trusted nodes introduce themselves: the first of each line in `/etc/hosts`.
fn trusted_hosts(target: &Target<'_>) -> String {
    let trusted: BTreeSet<_> = target.trusted.iter().collect();
    let is_trusted = |host: &&Host| !host.is_bmc && host.node.as_ref().is_some_and(|node| trusted.contains(node));
    let names: BTreeSet<_> = target.hosts.iter().filter(is_trusted).map(Host::canonical_name).collect();
    names.into_iter().fold(String::new(), |text, name| text + name + "\n")
}

/// Returns the unit that waits for the secrets. They arrive through a login, so it gives up if it is all that the
/// services for a login still wait for. The delivery then starts it again, with the units that depend on it.
fn secrets_service() -> String {
    format!(
        r#"[Unit]
Description=Wait for the secrets from the collective

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -c 'while [ ! -e {SECRETS_MARK} ] && jobs=$$(systemctl list-jobs --full --no-legend) && \
    echo "$$jobs" | grep -qE " (sshd?|systemd-logind|collective-report).service .* waiting"; do \
    echo "$$jobs" | grep -v collective-secrets | grep -q " running" || \
    {{ echo "not waiting, because the login that delivers the secrets waits for this unit"; exit 1; }}; sleep 2; done'
ExecStart=/bin/sh -c 'until [ -e {SECRETS_MARK} ]; do sleep 1; done'
"#
    )
}

fn is_host(word: &str) -> bool {
    NodeName::new(word).is_ok() || word.parse::<IpAddr>().is_ok()
}
