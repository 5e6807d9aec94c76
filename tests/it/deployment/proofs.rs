//! Tests with swtpm and sshd that the secrets of a node reach only the machine with its TPM, and that a user of a running
//! node cannot change its state. `tests/boot/impostor.py` boots real machines.

use tempfile::TempDir;

use super::images::Rack;
use super::states::phase;
use super::*;

/// Serves one connection in the root of the machine that is plugged in. Its programs are those of this host.
const SERVE: &str = r#"exec unshare --mount sh -ec 'cd "$0"
mount --bind -o ro /usr usr
for device in null urandom; do mount --bind "/dev/$device" "dev/$device"; done
exec chroot . /usr/sbin/sshd -i' "$(dirname "$0")/../plugged""#;
const ROOT: &str = "mkdir -p usr dev run/sshd etc/ssh root/.ssh proc/sys/kernel/random; touch dev/null dev/urandom
    for name in bin sbin lib lib64; do ln -s usr/$name .; done
    printf '%s\\n' root:x:0:0::/root:/bin/sh sshd:x:74:74::/:/bin/false munge:x:75:75::/:/bin/false >etc/passwd
    printf '%s\\n' root:x:0: munge:x:75: >etc/group; echo 'root:*:20000::::::' >etc/shadow
    printf '%s\\n' 'StrictModes no' 'SetEnv TPM2TOOLS_TCTI=swtpm:path=/run/tpm' >etc/ssh/sshd_config";
const HOST_KEY: &str = "etc/ssh/ssh_host_ed25519_key";
/// The path of n1 in a boot script that has no ticket.
const WITHOUT_TICKET: &str = "/self/020000000001";

/// A machine that can take the place of n1.
struct Machine {
    root: TempDir,
    tpm: Option<Process>,
}

impl Machine {
    fn without_tpm() -> Self {
        let machine = Self { root: TempDir::new().expect("a directory"), tpm: None };
        machine.shell(ROOT);
        machine
    }

    fn with_tpm() -> Self {
        let mut machine = Self::without_tpm();
        let (state, socket) = (machine.path("tpm"), machine.path("run/tpm"));
        fs::create_dir(&state).expect("our directory");
        let mut swtpm = clean("swtpm");
        swtpm.args(["socket", "--tpm2", "--flags", "not-need-init,startup-clear"]).stderr(Stdio::null());
        swtpm.arg(format!("--tpmstate=dir={}", state.display()));
        swtpm.arg(format!("--server=type=unixio,path={}", socket.display()));
        swtpm.arg(format!("--ctrl=type=unixio,path={}.ctrl", socket.display()));
        machine.tpm = Some(Process(swtpm.spawn().expect("swtpm starts")));
        wait_until("the TPM listens", PATIENCE, || socket.exists() && machine.path("run/tpm.ctrl").exists());
        machine
    }

    fn path(&self, path: &str) -> PathBuf {
        self.root.path().join(path)
    }

    fn shell(&self, commands: &str) {
        run(clean("sh").args(["-ec", commands]).current_dir(self.root.path())).good();
    }

    /// Starts a new system with a new host key, and without secrets.
    fn restart(&self, authority: &str) {
        self.shell(&format!(
            "rm -rf key token var {HOST_KEY}*; ssh-keygen -q -t ed25519 -N '' -f {HOST_KEY}
             cat /proc/sys/kernel/random/uuid >proc/sys/kernel/random/boot_id
             sed -i /HostCertificate/d etc/ssh/sshd_config
             echo 'cert-authority {}' >root/.ssh/authorized_keys",
            authority.trim()
        ));
    }

    fn host_key(&self) -> String {
        let line = fs::read_to_string(self.path(&format!("{HOST_KEY}.pub"))).expect("it has booted");
        Vec::from_iter(line.split(' ').take(2)).join(" ")
    }

    fn has_secrets(&self) -> bool {
        let found = ["key", "token", &format!("{HOST_KEY}-cert.pub")].map(|path| self.path(path).exists());
        assert_eq!(found, [found[0]; 3], "all secrets or none");
        found[0]
    }
}

/// A member whose `ssh` reaches the machine that is plugged in.
struct Lab(Rack);

impl Lab {
    fn start() -> Option<Self> {
        if ["swtpm", "tpm2_sign", "ssh"].into_iter().any(test_support::lacks) {
            return None;
        }
        if !can_start_sshd() {
            test_support::skip("sshd needs root and the package openssh-server");
            return None;
        }
        let rack = Rack::start()?;
        let bin = rack.member.home().join("bin");
        script(&bin.join("serve"), SERVE);
        // On a busy host, the machine may take longer to answer than the actions wait.
        let options = format!("-F /dev/null -o ConnectTimeout=100 -o ProxyCommand={}/serve", bin.display());
        let ssh = format!(r#"exec /usr/bin/ssh {options} "$@""#);
        script(&bin.join("ssh"), &ssh);
        ok(&rack.member, "attrib n1 -c crypted.rootpassword");
        Some(Self(rack))
    }

    /// Deploys n1 to a machine, which gets its secrets.
    fn with(machine: &Machine) -> Option<Self> {
        let lab = Self::start()?;
        lab.ok("deploy n1 compute");
        lab.boot(machine);
        assert!(machine.has_secrets());
        Some(lab)
    }

    #[track_caller]
    fn ok(&self, line: &str) -> String {
        ok(&self.0.member, line)
    }

    /// Runs a command that must fail with the remedies for another TPM.
    #[track_caller]
    fn misses_tpm(&self, line: &str) {
        let output = self.0.member.run(&Vec::from_iter(line.split(' ')));
        let said = output.stdout + &output.stderr;
        let has_remedies = said.contains("node replace n1") && said.contains("os sync n1 --trust");
        assert!(output.code != 0 && has_remedies && !said.contains("@@@"), "{line}: {said}");
    }

    fn attribute(&self, name: &str) -> Option<String> {
        self.0.member.attribute("n1", name)
    }

    fn plug(&self, machine: Option<&Machine>) {
        let link = self.0.member.home().join("plugged");
        let _ = fs::remove_file(&link);
        machine.inspect(|machine| symlink(machine.root.path(), link).expect("our directory"));
    }

    /// Sends a request from n1, and repeats it while the member is busy, as an image does.
    fn post(&self, path: &str, body: &str) -> u16 {
        wait_for("the member answers", PATIENCE * 4, || {
            let (status, _) = self.0.service.curl("127.0.0.101", path, &["--data-binary", body]);
            (status != 503).then_some(status)
        })
    }

    /// Boots a machine as n1, and returns the path with its ticket.
    fn boot(&self, machine: &Machine) -> String {
        machine.restart(&self.ok("os ca"));
        self.boot_with_its_files(machine)
    }

    fn boot_with_its_files(&self, machine: &Machine) -> String {
        self.plug(None);
        let own = wait_for("the boot gets a ticket", PATIENCE * 4, || {
            Some(self.0.begin_boot(1)).filter(|own| own != WITHOUT_TICKET)
        });
        self.plug(Some(machine));
        assert_eq!(self.post(&format!("{own}/hostkey"), &machine.host_key()), 200);
        assert_eq!(self.post(&format!("{own}/state"), "running"), 200);
        own
    }
}

impl Drop for Lab {
    /// The end of each test searches the member's directory for secrets.
    fn drop(&mut self) {
        self.plug(None);
    }
}

/// Returns a machine with a TPM, and the member that has pinned it.
fn pinned() -> Option<(Machine, Lab)> {
    if test_support::lacks("swtpm") {
        return None;
    }
    let machine = Machine::with_tpm();
    let lab = Lab::with(&machine)?;
    assert!(lab.attribute("pubkeys.tpm").is_some());
    Some((machine, lab))
}

#[test]
fn a_pinned_node_gets_its_secrets_after_an_unattended_reboot() {
    let Some((machine, lab)) = pinned() else { return };
    let pin = lab.attribute("pubkeys.tpm");
    lab.boot(&machine);
    assert!(machine.has_secrets());
    assert_eq!((lab.attribute("pubkeys.ssh"), lab.attribute("pubkeys.tpm")), (Some(machine.host_key()), pin));

    assert_eq!(lab.ok("shell n1 echo inside"), "n1: inside\n");
    assert!(lab.ok("os sync n1").ends_with("n1: synced\n"));
    assert_eq!(lab.ok("run n1 os-sync certificate"), "n1: renewed\n");
    for line in ["deploy", "node show n1"] {
        assert!(lab.ok(line).contains("trusted by TPM"), "{line}");
    }
}

#[test]
fn another_machine_gets_nothing_whoever_has_started_its_boot() {
    let Some((machine, lab)) = pinned() else { return };
    let trusted = lab.attribute("pubkeys.ssh");
    let impostors = [Machine::with_tpm(), Machine::without_tpm()];
    let starts = ["deploy n1 compute --anyway", "power n1 reset", "attrib n1 deployment.apiarmed=continuous"];
    for (line, impostor) in starts.into_iter().zip(impostors.iter().cycle()) {
        lab.ok(line);
        lab.boot(impostor);
        assert!(!impostor.has_secrets(), "{line}");
        assert_eq!(lab.attribute("pubkeys.ssh"), trusted);
        assert!(lab.ok("deploy").contains("node replace n1"));
    }
    for line in ["os sync n1", "shell n1 true"] {
        lab.misses_tpm(line);
    }

    // The real machine has only been unplugged.
    lab.plug(Some(&machine));
    lab.ok("os sync n1");
    assert!(!lab.ok("deploy").contains("untrusted"));
}

#[test]
fn a_copy_of_the_files_of_a_node_gets_no_delivery() {
    let Some((machine, lab)) = pinned() else { return };
    let copy = Machine::with_tpm();
    copy.shell(&format!("cd {}; cp -a etc root proc $OLDPWD", machine.root.path().display()));
    copy.shell(&format!("rm {HOST_KEY}-cert.pub; sed -i /HostCertificate/d etc/ssh/sshd_config"));
    lab.plug(Some(&copy));
    for line in ["os sync n1", "run n1 os-diff", "run n1 os-sync certificate"] {
        lab.misses_tpm(line);
    }
    lab.boot_with_its_files(&copy);
    assert!(!copy.has_secrets());
}

#[test]
fn a_cleared_tpm_is_pinned_again_by_a_trusting_sync_and_a_new_board_after_a_replacement() {
    let Some((machine, lab)) = pinned() else { return };
    let first = lab.attribute("pubkeys.tpm");
    machine.shell("tpm2_clear -T swtpm:path=run/tpm");
    lab.boot(&machine);
    assert!(!machine.has_secrets());
    lab.ok("os sync n1 --trust");
    assert!(machine.has_secrets() && lab.attribute("pubkeys.tpm") != first);
    lab.boot(&machine);
    assert!(machine.has_secrets());

    lab.ok("node replace n1 --no-inventory net.hwaddr=02:00:00:00:00:01 bmcpass=hush-bmc");
    assert_eq!(lab.attribute("pubkeys.tpm"), None);
    let board = Machine::with_tpm();
    lab.ok("deploy n1 compute");
    lab.boot(&board);
    lab.boot(&machine);
    assert!(board.has_secrets() && !machine.has_secrets());
}

#[test]
fn a_pinned_node_is_deployed_an_image_without_the_tools_only_anyway() {
    let Some((_machine, lab)) = pinned() else { return };
    let member = &lab.0.member;
    assert!(refuses(member, "deploy n1 compute --prepare", 65).contains("lacks tpm2-tools"));
    lab.ok("deploy n2 compute --prepare");
    lab.ok("deploy n1 compute --prepare --anyway");

    let home = member.home().display();
    script(&member.home().join("root/usr/bin/tpm2_sign"), "");
    lab.ok(&format!("os import tools {home}/root --busybox {home}/root/usr/bin/busybox"));
    lab.ok("deploy n1 tools --prepare");
}

#[test]
fn a_node_without_a_tpm_gets_no_secrets_after_an_unattended_reboot() {
    let machine = Machine::without_tpm();
    let Some(lab) = Lab::with(&machine) else { return };
    assert!(lab.attribute("pubkeys.tpm").is_none() && lab.ok("deploy").contains("trusted by host key"));
    lab.boot(&machine);
    assert!(!machine.has_secrets());
}

#[test]
fn a_user_of_a_running_node_cannot_change_its_state() {
    let machine = Machine::without_tpm();
    let Some(lab) = Lab::start() else { return };
    let member = &lab.0.member;
    lab.ok("deploy n1 compute");
    let own = lab.boot(&machine);
    let before = state(member, "n1");

    assert_eq!(lab.post(&format!("{own}/state"), "failed for fun"), 200);
    assert_eq!(lab.post(&format!("{own}/observed"), "failed units: slurmd.service"), 200);
    assert_eq!(lab.post(&format!("{WITHOUT_TICKET}/ticket"), ""), 403);
    assert_eq!(lab.0.begin_boot(1), WITHOUT_TICKET);
    assert_eq!((state(member, "n1"), phase(member, "n1")), (before, "running".to_owned()));

    // A system on a disk keeps its host key when it reboots.
    machine.shell("cat /proc/sys/kernel/random/uuid >proc/sys/kernel/random/boot_id");
    assert_eq!(lab.post(&format!("{own}/state"), "failed no network"), 200);
    assert_eq!(state(member, "n1"), "failed no network");
}

#[test]
fn a_spare_mac_address_does_not_identify_a_node_that_boots_from_an_ip_address() {
    test_support::require!("curl");
    let (member, service) = one_member();
    ok(&member, "attrib n1 net.spare.hwaddr=02:00:00:00:01:01");
    ok(&member, "attrib n2 net.boot.hwaddr=02:00:00:00:01:02 net.boot.ipv4_method=dhcp");
    ok(&member, "deploy n[1-2] tiny -p");
    let boot = |node: u8| service.curl("127.0.0.99", &format!("/boot?mac=02-00-00-00-01-0{node}"), &[]).1;
    wait_until("an interface with another DHCP server boots", PATIENCE, || boot(2).contains("INSTALLER"));
    assert!(boot(1).contains("no node matches"));
    service.install(1);
}

#[test]
fn no_import_undo_or_restore_replaces_a_pin_and_a_backup_brings_it_back() {
    let (member, _service) = one_member();
    let [backup, file] = ["backup.tar", "nodes.csv"].map(|name| member.home().join(name).display().to_string());
    let pin = || member.attribute("n1", "pubkeys.tpm");
    ok(&member, "attrib n1 pubkeys.tpm=old");
    ok(&member, &format!("backup --secrets {backup}"));
    ok(&member, "attrib n1 location.rack=r1");
    ok(&member, "attrib n1 pubkeys.tpm=new");

    fs::write(&file, "node,pubkeys.tpm\nn1,other\n").expect("our directory");
    for line in ["attrib undo n1 -y".to_owned(), format!("node import {file} -y"), format!("restore {backup} -y")] {
        ok(&member, &line);
        assert_eq!(pin().as_deref(), Some("new"), "{line}");
        assert_eq!(member.attribute("n1", "location.rack"), None, "the undo passes the pin");
    }
    ok(&member, "node remove n1");
    ok(&member, &format!("restore {backup} -y"));
    assert_eq!(pin().as_deref(), Some("old"));
}
