//! Tests the checks before a deployment.

use collective_api::{JobDeployment, JobSpec, call};

use super::*;
use crate::bootable::login_host;
use crate::fit::PRINTED_MAX;

fn deployment(profile: &str, boot: BootMethod) -> Preflight {
    Preflight::Deployment { nodes: "ant,bee".to_owned(), profile: profile.to_owned(), boot, anyway: false }
}

/// Checks a deployment of both nodes, after setting attributes of the second.
fn deploy(mut bench: Bench, profile: &str, attributes: &str) -> Result<String, Refusal> {
    bench.set("bee", attributes);
    bench.check(&deployment(profile, BootMethod::Pxe))
}

#[test]
fn a_sound_deployment_passes_without_notes_in_each_mode() {
    for profile in ["compute", "compute/disk", "compute/wipe"] {
        assert_eq!(deploy(Bench::new(), profile, ""), Ok(String::new()), "{profile}");
    }
}

#[test]
fn nodes_are_armed_but_not_rebooted_while_no_boot_service_has_the_image() {
    let mut bench = Bench::new();
    bench.service.files.remove(&bench.profiles["compute"].files[IMAGE_FILE].sha256);
    assert_verdict(bench.check(&deployment("compute", BootMethod::Later)), None);
    for boot in [BootMethod::Pxe, BootMethod::VirtualMedia] {
        assert_eq!(bench.check(&deployment("compute", boot)).expect_err("no image").code, ErrorCode::TryAgain);
    }
}

#[test]
fn a_resumed_job_checks_only_its_remaining_nodes_that_still_exist() {
    let resumption = |node: &str| Preflight::Resumption {
        nodes: [node.parse().expect("a name")].into(),
        deployment: JobDeployment { profile: "compute".to_owned(), ..JobDeployment::default() },
        anyway: false,
    };
    let mut bench = Bench::new();
    bench.set("bee", "id.architecture=aarch64");
    assert_verdict(bench.check(&resumption("ant")), None);
    assert_verdict(bench.check(&resumption("bee")), Some("architecture of bee"));
    bench.service.files.clear();
    assert_verdict(bench.check(&resumption("removed")), None);
}

#[test]
fn each_mode_checks_the_disks_that_it_writes_to() {
    let wipe_list = |bytes| format!("deployment.wipedisks={}", "a".repeat(bytes));
    for (profile, attributes, cause) in [
        ("compute", "deployment.storage=usb deployment.wipedisks=all", None),
        ("compute/disk", "deployment.storage= deployment.wipedisks=all", None),
        ("compute/disk", "deployment.storage=sda,sdb", None),
        ("compute/disk", "deployment.storage=usb", Some("not the name or path of a disk")),
        ("compute/disk", "deployment.storage=sda,/dev/sda", Some("two different ones")),
        ("compute/disk", "deployment.storage=sda,sdb,sdc", Some("two different ones")),
        ("compute/disk", "deployment.storage=sda disk.tmp.device=sda", Some("that the system fills")),
        ("compute/wipe", "deployment.storage=usb deployment.wipedisks=local,sdb", None),
        ("compute/wipe", "deployment.wipedisks=sda,all", Some("\"all\"")),
        ("compute/wipe", "deployment.wipedisks=sd*", Some("\"sd*\"")),
        ("compute/wipe", &wipe_list(1_000), None),
        ("compute/wipe", &wipe_list(1_001), Some("more than 1000")),
    ] {
        assert_verdict(deploy(Bench::new(), profile, attributes), cause);
    }
}

#[test]
fn a_node_that_requires_encryption_may_be_booted_and_wiped_but_not_installed() {
    for (profile, cause) in [("compute", None), ("compute/wipe", None), ("compute/disk", Some("would not encrypt"))] {
        assert_verdict(deploy(Bench::new(), profile, "deployment.encryptboot=tpm2"), cause);
    }
}

#[test]
fn a_node_that_forbids_plain_http_is_not_deployed_in_any_way() {
    for (value, cause) in [
        ("never", Some("is never")),
        ("firmware,never", Some("is never")),
        ("firmware", None),
        ("always", None),
        ("", None),
    ] {
        for profile in ["compute", "compute/disk", "compute/wipe"] {
            for boot in [BootMethod::Later, BootMethod::Pxe, BootMethod::VirtualMedia] {
                let mut bench = Bench::new();
                bench.set("bee", &format!("deployment.useinsecureprotocols={value}"));
                assert_verdict(bench.check(&deployment(profile, boot)), cause);
            }
        }
    }
}

#[test]
fn a_node_that_gets_no_dhcp_reply_is_deployed_only_if_something_else_boots_it() {
    let is_refused = |attributes: &str, serves_dhcp, boot, anyway| {
        let mut bench = Bench::new();
        bench.service.serves_dhcp = serves_dhcp;
        bench.set("bee", attributes);
        let preflight = Preflight::Deployment { nodes: "ant,bee".into(), profile: "compute".into(), boot, anyway };
        let refusal = bench.check(&preflight).err();
        refusal.inspect(|it| assert!(it.code == ErrorCode::NeedsForce && it.message.contains("bee"), "{it}")).is_some()
    };
    let second_nic = "net.eth1.hwaddr=02:00:00:00:01:02 net.eth1.ipv4_address=10.0.0.9 net.eth1.bootable=true";
    for (attributes, is_unanswered) in [
        ("", false),
        ("net.hwaddr=", true),
        ("net.hwaddr= discovery.policy=manual", true),
        ("net.hwaddr= discovery.policy=pxe", false),
        ("net.bootable=false", true),
        ("net.ipv4_method=none", true),
        ("net.ipv4_method=firmwarenone", true),
        ("net.ipv4_method=firmwarenone discovery.policy=pxe", true),
        (&format!("net.ipv4_address=10.0.0.8 net.ipv4_method=firmwarenone {second_nic}"), false),
    ] {
        assert_eq!(is_refused(attributes, true, BootMethod::Pxe, false), is_unanswered, "{attributes}");
        assert_eq!(is_refused(attributes, true, BootMethod::Later, false), is_unanswered, "{attributes}");
        assert!(!is_refused(attributes, true, BootMethod::VirtualMedia, false), "{attributes}");
        assert!(!is_refused(attributes, false, BootMethod::Pxe, false), "{attributes}");
        assert!(!is_refused(attributes, true, BootMethod::Pxe, true), "{attributes}");
    }
}

#[test]
fn an_image_that_cannot_classify_disks_writes_only_to_a_named_system_disk() {
    for (profile, attributes, is_refused) in [
        ("compute", "", false),
        ("compute/disk", "deployment.storage=sda", false),
        ("compute/disk", "deployment.storage=", true),
        ("compute/wipe", "", true),
        ("compute/wipe", "deployment.wipedisks=sda", true),
    ] {
        let mut bench = Bench::new();
        bench.image().templates.insert(BOOT_SCRIPT.to_owned(), "# of release 0.6".to_owned());
        bench.set("ant", "deployment.storage=sda");
        assert_verdict(deploy(bench, profile, attributes), is_refused.then_some("shared disks"));
    }
}

#[test]
fn an_image_needs_only_the_programs_for_the_requested_mode() {
    let without_tools = Record::default();
    let mut without_grub = record();
    without_grub.missing_for_disk.push("GRUB".to_owned());
    for (record, profile, attributes, cause) in [
        (&without_grub, "compute", "", None),
        (&without_grub, "compute/wipe", "", None),
        (&without_grub, "compute/disk", "", Some("GRUB")),
        (&without_tools, "compute/wipe", "", Some("blkdiscard")),
        (&without_tools, "compute/disk", "deployment.storage=sda", None),
        (&without_tools, "compute/disk", "deployment.storage=sda,sdb", Some("mdadm")),
    ] {
        assert_verdict(deploy(Bench::with_image(record, &[]), profile, attributes), cause);
    }
}

#[test]
fn a_scratch_mount_must_hide_no_files_of_the_image_or_its_overlay() {
    let mut record = record();
    record.filled_directories.insert("/opt".to_owned());
    // A record of release 0.6 lists only the directories.
    record.directories.insert("/srv/www".to_owned());
    for (mount, hides_files) in [("/opt", true), ("/srv", true), ("/data", true), ("/dat", false), ("/srv/www", false)]
    {
        for profile in ["compute", "compute/disk"] {
            let bench = Bench::with_image(&record, &[("/data/file", "")]);
            let verdict = deploy(bench, profile, &format!("disk.tmp.device=sdb disk.tmp.mount={mount}"));
            assert_verdict(verdict, hides_files.then_some("would hide"));
        }
    }
}

#[test]
fn a_wipe_needs_the_boot_script_to_render_but_not_the_overlay() {
    let bench = || Bench::with_image(&record(), &[("/etc/motd", NEEDS_RACK)]);
    assert_verdict(deploy(bench(), "compute", "location.rack=r1"), Some("for ant"));
    assert_verdict(deploy(bench(), "compute/wipe", ""), None);
    let mut bench = bench();
    bench.image().templates.insert(BOOT_SCRIPT.to_owned(), NEEDS_RACK.to_owned());
    assert_verdict(deploy(bench, "compute/wipe", ""), Some(BOOT_SCRIPT));
}

#[test]
fn a_boot_interface_without_dhcp_has_a_warning_unless_the_node_boots_from_virtual_media() {
    for (attributes, media_url, warns) in [
        ("net.ipv4_method=firmwarenone", None, true),
        ("net.ipv4_method=firmwarenone", Some("http://mgt1"), false),
        ("net.ipv4_method=static", None, false),
        ("net.ipv4_method=firmwarenone net.bootable=false", None, false),
        ("net.ipv4_method=firmwarenone net.hwaddr=", None, false),
    ] {
        let mut bench = Bench::new();
        bench.set("bee", &format!("net.ipv4_address=10.0.0.2 {attributes}"));
        let job = JobDeployment { media_url: media_url.map(str::to_owned), ..JobDeployment::default() };
        let notes = bench.check(&deployment("compute", BootMethod::from(&job))).expect("it passes");
        assert_eq!(notes.contains("no DHCP replies"), warns, "{attributes}: {notes}");
    }
}

#[test]
fn a_node_with_several_addresses_is_reached_in_the_boot_network() {
    let mut bench = Bench::new();
    bench.set("cat", "net.a.ipv4_address=192.0.2.3 net.b.ipv4_address=10.0.0.3");
    let node = bench.select("cat").remove(0);
    assert_eq!(login_host(&mut bench, &node).as_deref(), Ok("10.0.0.3"));
}

#[test]
fn another_node_that_breaks_a_list_of_nodes_is_named_but_stops_no_deployment() {
    let list = "{% for it in nodes %}{{ it.net.hwaddr }}{% endfor %}";
    let mut bench = Bench::with_image(&record(), &[("/etc/ethers", list)]);
    bench.set("cat", "");
    assert!(bench.check(&deployment("compute", BootMethod::Pxe)).expect("it passes").contains("leaves out cat"));
    bench.set("bee", "net.hwaddr=");
    assert_verdict(bench.check(&deployment("compute", BootMethod::Pxe)), Some("for bee"));
    assert!(bench.notes.is_empty(), "{:?}", bench.notes);
}

#[test]
fn every_request_that_changes_what_nodes_boot_is_checked_and_so_is_its_preview() {
    let profile = Bench::new().image().clone();
    let job = JobSpec { deploy: Some(JobDeployment::default()), ..JobSpec::default() };
    for request in [
        Request::Deploy(call::Deploy {
            nodes: "ant".to_owned(),
            profile: "compute".to_owned(),
            anyway: false,
            dry_run: false,
        }),
        Request::SubmitJob(call::SubmitJob { job: Box::new(job), idempotency_key: None }),
        Request::AddProfile(call::AddProfile { profile: profile.clone() }),
        Request::AddProfileForDeployment(call::AddProfileForDeployment { profile }),
    ] {
        assert!(Preflight::for_request(&request).is_some(), "{request:?}");
        assert!(Preflight::for_request(&request.to_dry_run()).is_some(), "{request:?}");
    }
}

#[test]
fn files_and_settings_that_would_not_work_as_expected_have_a_warning() {
    let accounts: Vec<_> = (0..PRINTED_MAX + 3).map(|number| format!("user{number}:x:7:7")).collect();
    for (files, attributes, warning) in [
        (&[("/etc/passwd", "a:x:7:7\nb:x:7:7")][..], "", "both have the UID 7"),
        (&[("/etc/group", "a:x:7:\nb:x:7:")], "", "both have the GID 7"),
        (&[("/etc/passwd", &accounts.join("\n"))], "", "and 2 more warnings"),
        (&[("/etc/fstab", "files:/home /home nfs"), ("/home/motd", "")], "", "/home/motd is not written"),
        (&[], "ntp.servers=10.0.0.1", "bee: ntp.servers"),
    ] {
        let notes = deploy(Bench::with_image(&record(), files), "compute", attributes).expect("it passes");
        assert!(notes.contains(warning), "{notes}");
    }
}

#[test]
fn an_image_whose_record_is_unavailable_is_armed_with_a_warning() {
    let mut bench = Bench::new();
    bench.service.files.remove(&bench.profiles["compute"].files[RECORD_FILE].sha256);
    assert!(bench.check(&deployment("compute", BootMethod::Later)).expect("it passes").contains("is not checked"));
}
