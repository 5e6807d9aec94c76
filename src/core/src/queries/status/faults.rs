//! The health checks for the faults that members report about themselves. Every member shows those of all.

use collective_api::{Check, Health, MemberStatus, Severity};
use collective_db::Entity;
use collective_db::internal_keys::BOOT_SERVER_PREFIX;
use collective_protocols::fitness::{Condition, Fault, Fitness};
use collective_types::count::count;
use collective_types::identity::MemberId;
use collective_types::roster::Member;

use crate::view::CoreView;

/// How a fault is reported.
struct Report {
    check: Check,
    /// The words that follow the name of the member.
    symptom: &'static str,
    /// The words that follow "On MEMBER,".
    remedy: &'static str,
}

const fn report_of(fault: Fault) -> Report {
    match fault {
        Fault::DiskFull => Report {
            check: Check::MemberStore,
            symptom: "cannot write to its database",
            remedy: "free disk space, after which writes resume automatically: df -h",
        },
        Fault::DiskHung => Report {
            check: Check::MemberStore,
            symptom: "cannot write to its database, because its disk does not respond",
            remedy: "repair the storage of the state directory: journalctl -k",
        },
        Fault::DiskSlow => Report {
            check: Check::DiskSlow,
            symptom: "has a slow or hung disk, on which one operation takes more than 5 s",
            remedy: "check the storage of the state directory: journalctl -k",
        },
        Fault::CannotStartPrograms => Report {
            check: Check::Programs,
            symptom: "cannot start programs",
            remedy: "check the limits on processes, memory and open files: systemctl status collectived",
        },
        Fault::BmcsUnreachable => Report {
            check: Check::BmcNetwork,
            symptom: "cannot reach BMCs that another member reaches",
            remedy: "repair the BMC network and DNS, or remove the member from the candidates of those nodes",
        },
        Fault::BmcsSilent => Report {
            check: Check::BmcsSilent,
            symptom: "reaches no BMC any more",
            remedy: "check the BMC network and DNS",
        },
        Fault::NodesUnreachable => Report {
            check: Check::NodeNetwork,
            symptom: "cannot ping nodes that another member reaches",
            remedy: "repair the route, firewall or DNS for the nodes' network, and drain the member until then",
        },
        Fault::ServiceStuck => Report {
            check: Check::ServiceStuck,
            symptom: "cannot stop the services of nodes that must fail over",
            remedy: "repair the fault, after which the stop is retried, or power the server off",
        },
        Fault::BootServiceDown => Report {
            check: Check::BootServiceDown,
            symptom: "has a boot service that does not answer",
            remedy: "add `boot` to `setup_ignore` if it is retired, or restart it: systemctl restart collective-boot",
        },
        Fault::BootRelease => Report {
            check: Check::BootVersionSkew,
            symptom: "runs a boot service of another release",
            remedy: "restart both, so that they run the installed release: systemctl restart collectived collective-boot",
        },
        Fault::BootLoaderMissing => {
            Report { check: Check::BootLoaderMissing, symptom: "lacks a boot loader", remedy: "install it" }
        }
        Fault::BootPoolFull => Report {
            check: Check::BootPoolFull,
            symptom: "has no temporary address left for new machines",
            remedy: "enlarge `boot_pool`, or adopt the machines: collective discover",
        },
        Fault::DnsDown => Report {
            check: Check::DnsDown,
            symptom: "cannot serve DNS",
            remedy: "free port 53 on its addresses in the boot networks, or turn DNS off: collective os dns off",
        },
        Fault::DnsForwarding => Report {
            check: Check::DnsForwarding,
            symptom: "cannot forward DNS queries",
            remedy: "list a working resolver in /etc/resolv.conf, or add `forwarding` to `setup_ignore` if there is none",
        },
        Fault::DamagedBootFiles => Report {
            check: Check::BootFileDamaged,
            symptom: "has lost or damaged boot files",
            remedy: "check the disk; if no other member has them, store them again or restore a complete backup",
        },
        Fault::DamagedHistory => Report {
            check: Check::HistoryDamaged,
            symptom: "has a damaged history",
            remedy: "check the disk; if no other member can supply the changes, delete that list to accept the loss",
        },
        Fault::DamagedAuditLog => Report {
            check: Check::AuditLogDamaged,
            symptom: "has a damaged audit log",
            remedy: "check the disk; if no other member can supply the records, delete that list to accept the loss",
        },
        Fault::UnreadableRecords => Report {
            check: Check::RecordsUnreadable,
            symptom: "cannot read its history or audit log",
            remedy: "check the disk, and the owner and permissions of the files in the state directory",
        },
        Fault::CopyingAuditLog => Report {
            check: Check::History,
            symptom: "has not copied the whole audit log yet",
            remedy: "this completes once all voters and sites are up and upgraded; do not remove them until then",
        },
        Fault::CertificateExpiring => Report {
            check: Check::CertificateExpiring,
            symptom: "has an HTTPS certificate that expires soon",
            remedy: "renew the certificate",
        },
        Fault::CertificateUnusable => Report {
            check: Check::CertificateUnusable,
            symptom: "cannot use its HTTPS certificate",
            remedy: "replace the certificate and its key, or make them readable",
        },
        Fault::StateDeleted => Report {
            check: Check::StateDeleted,
            symptom: "will lose its data when it stops, because its database was deleted, moved or replaced",
            remedy: "save the data first: collective backup --secrets FILE; if there are other members, run `collective \
                 leave`; then stop collectived, move away what is left of the state directory, start it, and join again \
                 or restore the backup",
        },
        Fault::BmcProgramBroken => Report {
            check: Check::BmcProgram,
            symptom: "controls no BMC, because it cannot run the program bmc",
            remedy: "repair or reinstall that program, and drain the member until then",
        },
        Fault::AuditLogUnwritable => Report {
            check: Check::AuditLogUnwritable,
            symptom: "cannot store audit records",
            remedy: "free disk space, or correct the error in the state directory: df -h",
        },
        Fault::SlowSyncs => Report {
            check: Check::DiskSlow,
            symptom: "has a slow disk, on which syncs take more than 3 s, so its writes may time out",
            remedy: "check the storage of the state directory: journalctl -k",
        },
        Fault::BootPeerUnreachable => Report {
            check: Check::BootCopyFailed,
            symptom: "lacks boot files, and cannot reach another boot service",
            remedy: "check that the other service runs, and that routes and firewalls allow TCP to its address",
        },
        Fault::BootFilesNotStored => Report {
            check: Check::BootCopyFailed,
            symptom: "cannot store boot files",
            remedy: "free disk space, or correct the error in the boot service's state directory: df -h",
        },
        Fault::FormerBootFiles => Report {
            check: Check::FormerBootFiles,
            symptom: "keeps the boot files of a former collective",
            remedy: "restore that collective's backup to use them, or delete that directory to free the space; they \
                 are deleted after 30 days",
        },
    }
}

impl CoreView<'_> {
    /// Returns the alerts for the faults of all live members, and for their consequences.
    pub(super) fn member_faults(&self, members: &[MemberStatus]) -> Vec<Health> {
        let mut health = self.blocked_work();
        for status in members {
            let Some(member) = self.cx.roster.by_name(&status.name).filter(|member| self.is_live(member.id)) else {
                continue;
            };
            let condition = self.peers.condition(self.cx, member.id);
            let causes = condition.faults.iter().filter(|(fault, _)| !follows_from_disk(**fault, condition));
            health.extend(causes.map(|(fault, detail)| self.fault_alert(member, *fault, detail)));
            health.extend(placement_alert(status, condition));
        }
        health
    }

    fn fault_alert(&self, member: &Member, fault: Fault, detail: &str) -> Health {
        let refuses_writes = fault.is_of_disk() && self.peers.condition(self.cx, member.id).refuses_writes;
        // A slow disk that is no longer used has the same effects as a hung one.
        let Report { check, symptom, remedy } =
            report_of(if refuses_writes && fault == Fault::DiskSlow { Fault::DiskHung } else { fault });
        // Only a probe that has failed gives a hung disk a detail.
        let has_failed = fault == Fault::DiskHung && !detail.is_empty();
        let symptom =
            if has_failed { "cannot write to its database, because its disk reports an error" } else { symptom };
        let check = if refuses_writes && member.id == self.cx.me { Check::Store } else { check };
        let name = &member.name;
        let separator = if detail.is_empty() { "" } else { ": " };
        let finding = check.finding(format!("{name} {symptom}{separator}{detail}"), format!("On {name}, {remedy}"));

        if fault == Fault::BootServiceDown && !self.has_boot_service_near(member.id) {
            return finding.with_severity(Severity::Critical);
        }
        finding
    }

    /// Returns the addresses that the boot service of a member has published, separated by spaces.
    pub fn boot_addresses(&self, id: MemberId) -> Option<&str> {
        self.data.documents.get(&Entity::Settings, &format!("{BOOT_SERVER_PREFIX}{id}"))
    }

    /// Returns whether a boot service works in the site of a member, or outside of all sites if it is in none.
    fn has_boot_service_near(&self, member: MemberId) -> bool {
        let site_of = |id| self.cx.roster.sites().of_member(id).map(|site| &site.name);
        self.cx.roster.ids().filter(|id| site_of(*id) == site_of(member) && self.is_live(*id)).any(|id| {
            self.boot_addresses(id).is_some() && !self.peers.condition(self.cx, id).has(Fault::BootServiceDown)
        })
    }
}

/// Returns whether a fault merely follows from a worse one of the same disk, whose remedy is the right one.
fn follows_from_disk(fault: Fault, condition: &Condition) -> bool {
    match fault {
        // A disk that has failed rejects saves, as a full one does.
        Fault::DiskFull => condition.faults.get(&Fault::DiskHung).is_some_and(|error| !error.is_empty()),
        Fault::AuditLogUnwritable => condition.refuses_writes,
        Fault::SlowSyncs => condition.has(Fault::DiskSlow) || condition.has(Fault::DiskHung),
        _ => false,
    }
}

/// Returns the alert for nodes that stay on a member that cannot act for them, or the reason why a member gets none.
fn placement_alert(member: &MemberStatus, condition: &Condition) -> Option<Health> {
    let name = &member.name;
    let is_disabled = condition.refuses_writes || condition.has(Fault::CannotStartPrograms);
    let is_repaired = !condition.faults.keys().any(|fault| fault.is_disabling());
    match condition.fitness {
        Fitness::Stalled | Fitness::Unfit if is_disabled && member.manages > 0 => {
            let message = format!("{name} cannot do its work, but still manages {}", count(member.manages, "node"));
            let hint = format!("Repair {name}, or give those nodes a fit candidate: collective managers --by-member");
            Some(Check::UnfitManager.finding(message, hint))
        }
        Fitness::Unsettled | Fitness::BackingOff if is_repaired => {
            let message = format!("{name} has recovered from a fault, and gets no further nodes for a while");
            Some(Check::MemberRecovering.finding(message, "This ends automatically; then run: collective rebalance"))
        }
        _ => None,
    }
}
