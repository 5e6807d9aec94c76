//! Tests the packaged nightly backup, and mixes it at random with mistakes, interruptions and disasters.

use std::collections::BTreeMap;

use rand_chacha::ChaCha8Rng;
use rand_core::{Rng, SeedableRng};

use super::*;

const KEPT: usize = 7;
const KINDS_OF_STEPS: usize = 10;
/// Stands in for `collective` in the script. It kills the script at the command that `$INTERRUPT` names, and then
/// damages the new generation if `$DAMAGE` is set.
const WRAPPER: &str = r#"case "$*" in *"${INTERRUPT:-?no command?}"*) kill -KILL $PPID; exit 1 ;; esac
case "$*" in *--verify*) [ -z "$DAMAGE" ] || for file in "$4"/database/*; do echo >>"$file"; done ;; esac"#;

/// What a backup must restore.
#[derive(Clone, Debug, Default, PartialEq)]
struct Content {
    /// The step that has last changed the nodes; none without nodes.
    nodes: Option<usize>,
    /// The kernel of each image.
    images: BTreeMap<String, String>,
}

/// A sole member with its backups, and what they should contain.
struct Site {
    member: TestMember,
    _service: Service,
    content: Content,
    safe: tempfile::TempDir,
    /// The generations of this collective, the oldest first, and those of lost ones.
    own: Vec<(PathBuf, Content)>,
    former: Vec<(PathBuf, Content)>,
}

fn new_server() -> (TestMember, Service) {
    let member = Plan::new("mgt1").wan().start();
    let service = Service::start(&member);
    fs::create_dir(member.home().join("wrapper")).expect("our directory");
    script(&member.home().join("wrapper/collective"), &format!("{WRAPPER}\nexec {COLLECTIVE} \"$@\""));
    fs::create_dir_all(member.home().join("root/etc/collective")).expect("our directory");
    fs::write(member.home().join("client.toml"), "").expect("our directory");
    (member, service)
}

/// Returns what a member has, with the kernels that its boot service stores.
fn content_of(member: &TestMember) -> Content {
    let nodes = member.run(&["attrib", "n1", "custom.step"]).stdout;
    let mut images = BTreeMap::new();
    for profile in member.json(&["os", "list"])["profiles"].as_array().into_iter().flatten() {
        let hash = profile["files"]["linux"]["sha256"].as_str().expect("a hash");
        let kernel = fs::read_to_string(member.home().join("boot/files").join(hash)).expect("it is stored");
        images.insert(profile["name"].as_str().expect("a name").to_owned(), kernel);
    }
    Content { nodes: nodes.split_whitespace().last().and_then(|step| step.parse().ok()), images }
}

impl Site {
    fn new() -> Self {
        let (member, _service) = new_server();
        let safe = tempfile::tempdir().expect("writable");
        let mut site =
            Self { member, _service, content: Content::default(), safe, own: Vec::new(), former: Vec::new() };
        site.change_nodes(0);
        site.store_image("compute", "first kernel");
        site
    }

    fn change_nodes(&mut self, step: usize) {
        let command = if self.content.nodes.is_some() { "attrib" } else { "node define" };
        ok(&self.member, &format!("{command} n1 custom.step={step} bmcpass=hush-{step}"));
        self.content.nodes = Some(step);
    }

    fn store_image(&mut self, name: &str, kernel: &str) {
        add_image(&self.member, name, kernel);
        self.content.images.insert(name.to_owned(), kernel.to_owned());
    }

    /// Runs the script. The variables `DIRECTORY` and `PATHS` give its arguments, as in the unit.
    fn run_script(&self, variables: &[(&str, &str)]) -> std::process::Output {
        let home = self.member.home();
        let mut command = clean(concat!(env!("CARGO_MANIFEST_DIR"), "/packaging/collective-backup"));
        let directory = variables.iter().find(|(name, _)| *name == "DIRECTORY");
        command.arg(directory.map_or(self.safe.path(), |(_, path)| Path::new(path))).envs(variables.iter().copied());
        command.args(variables.iter().filter(|(name, _)| *name == "PATHS").flat_map(|(_, paths)| paths.split(' ')));
        command.env("PATH", format!("{}/wrapper:{}", home.display(), std::env::var("PATH").unwrap_or_default()));
        command.env("COLLECTIVE_SOCKET", self.member.socket()).env("COLLECTIVE_CONFIG", home.join("client.toml"));
        command.env("COLLECTIVE_BACKUP_ROOT", home.join("root")).output().expect("it starts")
    }

    /// Runs the script, and checks that exactly the expected generations exist afterwards.
    fn night(&mut self, variables: &[(&str, &str)]) {
        let output = self.run_script(variables);
        let has_backup_with_nodes = self.generations().any(|(_, content)| content.nodes.is_some());
        if self.content.nodes.is_none() && has_backup_with_nodes {
            assert_eq!(output.status.code(), Some(107), "{output:?}");
        } else if output.status.success() {
            let path = String::from_utf8_lossy(&output.stdout).trim().into();
            self.own.push((path, self.content.clone()));
            self.own.drain(..self.own.len().saturating_sub(KEPT));
        }
        let is_disturbed = variables.iter().any(|(name, _)| ["INTERRUPT", "DAMAGE"].contains(name));
        assert_eq!(output.status.success(), !is_disturbed && self.content.nodes.is_some(), "{output:?}");

        let expected = self.generations().map(|(path, _)| path.clone());
        assert_eq!(self.generations_on_disk(), BTreeSet::from_iter(expected));
    }

    fn generations_on_disk(&self) -> BTreeSet<PathBuf> {
        let entries = fs::read_dir(self.safe.path().join("mgt1")).expect("it exists").flatten();
        entries.filter(|entry| entry.file_name().to_string_lossy().starts_with('0')).map(|entry| entry.path()).collect()
    }

    /// Replaces a program for the script. `$REAL` is the original.
    fn replace_program(&self, name: &str, commands: &str) {
        let real = run(clean("sh").args(["-c", &format!("command -v {name}")])).good();
        script(&self.member.home().join("wrapper").join(name), &format!("REAL={real}{commands}"));
    }

    fn generations(&self) -> impl Iterator<Item = &(PathBuf, Content)> {
        self.former.iter().chain(&self.own)
    }

    fn disaster(&mut self) {
        (self.member, self._service) = new_server();
        self.content = Content::default();
        self.former.append(&mut self.own);
    }

    /// Restores the nodes or one missing image of a generation.
    fn restore_part(&mut self, choice: usize) {
        let all = Vec::from_iter(self.generations().cloned());
        let (path, saved) = &all[choice / 2 % all.len()];
        let missing = saved.images.iter().find(|(name, _)| !self.content.images.contains_key(*name));
        if choice.is_multiple_of(2) {
            ok(&self.member, &format!("restore {} everything", path.display()));
            self.content.nodes = saved.nodes;
        } else if let Some((name, kernel)) = missing {
            ok(&self.member, &format!("restore {} --profile {name} --overlay", path.display()));
            self.content.images.insert(name.clone(), kernel.clone());
        }
        assert_eq!(content_of(&self.member), self.content);
    }

    fn take_step(&mut self, step: usize, kind: usize, choice: usize) {
        let image = ["compute", "login"][choice % 2];
        match kind {
            0 => self.store_image(image, &format!("kernel {step}")),
            1 => {
                if let Some((name, _)) = self.content.images.pop_first() {
                    ok(&self.member, &format!("os remove {name}"));
                }
            }
            2 => self.change_nodes(step),
            3 => self.night(&[("INTERRUPT", ["--complete", "config show", "--verify"][choice % 3])]),
            4 => self.night(&[("DAMAGE", "1")]),
            5 => {
                self.disaster();
                self.restore_part(choice);
                self.night(&[]);
            }
            6 => self.restore_part(choice),
            _ => self.night(&[]),
        }
    }
}

/// Takes each kind of step so many times, in a random order, and then restores each generation on a new server.
fn every_generation_restores_whole(seed: u64, times: usize) {
    println!("seed {seed}");
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let mut site = Site::new();
    site.night(&[]);
    let mut kinds = Vec::from_iter((0..KINDS_OF_STEPS * times).map(|index| index % KINDS_OF_STEPS));
    kinds.sort_by_cached_key(|_| random.next_u32());
    for (step, kind) in (1..).zip(kinds) {
        site.take_step(step, kind, random.next_u32() as usize);
    }

    for (path, saved) in site.generations() {
        let (member, _service) = new_server();
        ok(&member, &format!("restore {}", path.display()));
        assert_eq!(content_of(&member), *saved, "{path:?}");
        let step = saved.nodes.expect("no generation lacks nodes");
        assert!(ok(&member, "attrib n1 --reveal bmcpass").ends_with(&format!("hush-{step}\n")));
        assert!(ok(&member, "log").contains(" n1"));
    }
}

#[test]
fn every_generation_restores_whole_after_a_random_history() {
    every_generation_restores_whole(1, 1);
}

#[test]
#[ignore = "second tier"]
fn heavy_every_generation_restores_whole_after_long_random_histories() {
    (0..3).for_each(|seed| every_generation_restores_whole(seed, 5));
}

#[test]
fn seven_generations_share_their_images_and_none_is_deleted_for_one_that_is_not_verified() {
    let mut site = Site::new();
    (0..KEPT).for_each(|_| site.night(&[]));
    site.night(&[("DAMAGE", "1")]);
    // The clock has gone back.
    script(&site.member.home().join("wrapper/date"), "echo 2001-01-01T000000Z");
    (0..2).for_each(|_| site.night(&[]));
    let kernel = largest_file(&site.own[0].0.join("files"));
    assert_eq!(kernel.metadata().expect("it exists").nlink(), KEPT as u64);

    site.disaster();
    site.night(&[]);
    site.change_nodes(1);
    site.night(&[]);
    assert_eq!(site.generations().count(), KEPT + 1);
}

#[test]
fn a_night_saves_the_certificate_and_at_least_the_database() {
    let mut site = Site::new();
    let ssl = site.member.home().join("root/etc/ssl");
    fs::create_dir(&ssl).expect("our directory");
    fs::write(ssl.join("renewed.pem"), "the certificate").expect("our directory");
    symlink("renewed.pem", ssl.join("site.pem")).expect("our directory");
    symlink("ssl", ssl.with_file_name("kea")).expect("our directory");
    site.night(&[("COLLECTIVE_HTTPS_CERTIFICATE", "/etc/ssl/site.pem")]);
    // `/etc/kea` is a link to the directory.
    for (archive, path) in [("certificate.tar", "etc/ssl/site.pem"), ("files.tar", "etc/ssl/renewed.pem")] {
        assert_eq!(run(clean("tar").arg("-xOf").arg(site.own[0].0.join(archive)).arg(path)).good(), "the certificate");
    }

    site.store_image("login", "lost kernel");
    lose_boot_file(&site.member, "lost kernel");
    assert_eq!(site.run_script(&[]).status.code(), Some(75));
    let database = largest_file(&site.safe.path().join("mgt1"));
    assert!(ok(&site.member, &format!("backup --verify {}", database.display())).contains("1 node"));
}

#[test]
fn a_missing_path_fails_each_run_and_costs_neither_the_rotation_nor_the_last_whole_generation() {
    let site = Site::new();
    let root = site.member.home().join("root");
    let night = |variables: &[(&str, &str)], code| {
        let output = site.run_script(variables);
        assert_eq!(output.status.code(), Some(code), "{output:?}");
        PathBuf::from(String::from_utf8_lossy(&output.stdout).trim())
    };
    let paths = [("PATHS", "/first /moved /last")];
    ["first", "moved", "last"].iter().for_each(|name| fs::create_dir(root.join(name)).expect("our directory"));
    let [_older, whole] = [night(&paths, 0), night(&paths, 0)];

    fs::remove_dir(root.join("moved")).expect("it is empty");
    let mut kept = Vec::from_iter((0..KEPT).map(|_| night(&paths, 105)));
    assert_eq!(fs::read_to_string(kept[0].join("missing")).expect("it exists"), "/moved\n");
    assert_eq!(run(clean("tar").arg("-tf").arg(kept[0].join("files.tar"))).good(), "etc/collective/\nfirst/\nlast/\n");
    kept[0] = night(&[("COLLECTIVE_HTTPS_KEY", "/absent.key")], 105);
    assert_eq!(site.generations_on_disk(), BTreeSet::from_iter(kept.iter().cloned().chain([whole])));

    kept[1] = night(&[], 0);
    assert_eq!(site.generations_on_disk(), BTreeSet::from_iter(kept));
}

/// Returns the content and the time of the last write of each file below a directory.
fn files_below(directory: &Path) -> BTreeMap<PathBuf, (Vec<u8>, i64, i64)> {
    let mut files = BTreeMap::new();
    for path in fs::read_dir(directory).expect("it exists").flatten().map(|entry| entry.path()) {
        let metadata = path.metadata().expect("it exists");
        if metadata.is_dir() {
            files.extend(files_below(&path));
        } else {
            files.insert(path.clone(), (fs::read(&path).expect("readable"), metadata.mtime(), metadata.mtime_nsec()));
        }
    }
    files
}

#[test]
fn a_finished_generation_never_changes_whatever_the_target_says_about_its_links() {
    let mut site = Site::new();
    site.night(&[]);
    let first = site.own[0].0.clone();
    let before = files_below(&first);

    // Some mounts show a link as another file, so that `cp` would truncate the original.
    site.replace_program("cp", r#"for to; do :; done; [ ! -f "$to" ] || : >"$to"; exec $REAL "$@""#);
    for (step, ln) in [(1, r#"$REAL "$@"; exit 1"#), (2, "exit 1")] {
        site.replace_program("ln", ln);
        site.change_nodes(step);
        site.night(&[("INTERRUPT", "--verify")]);
        site.night(&[]);
        assert!(files_below(&first) == before, "with {ln}");
    }
    for (path, _) in site.generations() {
        ok(&site.member, &format!("backup --verify {}", path.display()));
    }
}

#[test]
fn what_a_failed_or_killed_run_has_left_is_deleted_before_the_next_one_needs_the_space() {
    let mut site = Site::new();
    let home = site.safe.path().join("mgt1");
    let has_file = |content: &str| files_below(&home).values().any(|(found, ..)| found == content.as_bytes());
    site.night(&[]);

    site.replace_program("tar", r#"printf "half an archive" >"$4"; exit 2"#);
    assert_eq!(site.run_script(&[]).status.code(), Some(1));
    assert!(!has_file("half an archive"));
    assert!(ok(&site.member, &format!("backup --verify {}", largest_file(&home).display())).contains("1 node"));

    fs::remove_file(site.member.home().join("wrapper/tar")).expect("our file");
    site.store_image("compute", "continued");
    site.store_image("login", "removed");
    site.night(&[("INTERRUPT", "--verify")]);
    ok(&site.member, "os remove login");
    site.night(&[("INTERRUPT", "--complete")]);
    let work = files_below(&home).into_keys().filter(|path| path.to_string_lossy().contains(".incomplete-"));
    assert!(work.into_iter().all(|path| path.extension().is_none_or(|it| it != "tar")));

    // Only the interrupted run has this file now.
    lose_boot_file(&site.member, "continued");
    site.night(&[]);
    assert!(has_file("continued") && !has_file("removed"));
}

#[test]
fn a_second_run_finds_the_lock_also_on_cifs_and_a_target_without_locks_works() {
    let mut site = Site::new();
    site.night(&[]);
    let lock = File::open(site.safe.path().join("mgt1/.lock")).expect("it exists");
    flock(&lock, FlockOperation::NonBlockingLockExclusive).expect("it is free");
    assert_eq!(site.run_script(&[]).status.code(), Some(75));

    // flock(1) exits with 65 both for the `EACCES` of CIFS and for `ENOSYS`.
    site.replace_program("flock", r#"$REAL "$@" || exit 65"#);
    assert_eq!(site.run_script(&[]).status.code(), Some(75));
    site.replace_program("flock", "exit 65");
    site.night(&[]);
}

#[test]
fn a_run_that_replaces_a_damaged_file_says_that_older_generations_stay_damaged() {
    let mut site = Site::new();
    site.night(&[]);
    let warns = || {
        let output = site.run_script(&[]);
        assert!(output.status.success(), "{output:?}");
        String::from_utf8_lossy(&output.stderr).contains("had 1 damaged file; older generations")
    };
    assert!(!warns());
    flip_bit(&largest_file(&site.own[0].0.join("files")));
    assert!(warns() && !warns());
}

/// Runs the script with a target and further paths below the root, and returns its exit code and the saved names.
fn night_in(site: &Site, target: &str, paths: &str) -> (Option<i32>, String) {
    let target = site.member.home().join("root").join(target);
    let output = site.run_script(&[("DIRECTORY", &target.to_string_lossy()), ("PATHS", paths)]);
    let archive = Path::new(String::from_utf8_lossy(&output.stdout).trim()).join("files.tar");
    assert!(archive.exists(), "{output:?}");
    (output.status.code(), run(clean("tar").arg("-tf").arg(archive)).good())
}

fn write_below_root(site: &Site, path: &str) {
    let file = site.member.home().join("root").join(path);
    fs::create_dir_all(file.parent().expect("a directory")).expect("our directory");
    fs::write(file, "the only copy").expect("our directory");
}

#[test]
fn paths_below_the_target_are_saved_and_only_its_generations_are_left_out() {
    let site = Site::new();
    let root = site.member.home().join("root");
    let other_generation = "mnt/bk[1]/mgt2/00001-2027-01-03T000002Z-id/manifest.json";
    for path in ["mnt/bk[1]/slurm/slurm.conf", "mnt/bk[1]/tftp/loader", "mnt/bk[1]/mgt1/notes", other_generation] {
        write_below_root(&site, path);
    }
    fs::create_dir(root.join("srv")).expect("our directory");
    symlink("../mnt/bk[1]/tftp", root.join("srv/tftp")).expect("our directory");
    symlink("mnt", root.join("link")).expect("our directory");

    for (paths, file) in [
        ("/mnt/bk[1]/slurm", "slurm/slurm.conf"),
        ("/mnt", "slurm/slurm.conf"),
        ("/link/bk[1]/", "slurm/slurm.conf"),
        ("/mnt/bk[1]/mgt1", "mgt1/notes"),
        ("/", "mgt1/notes"),
    ] {
        let (code, names) = night_in(&site, "mnt/bk[1]", paths);
        assert!(code == Some(0) && names.contains(file) && names.contains("bk[1]/tftp/loader"), "{paths}: {names}");
        assert!(!names.contains("manifest.json") && !names.contains(".incomplete"), "{paths}: {names}");
    }
}

#[test]
fn an_empty_mount_point_and_a_dangling_link_are_missing_but_an_empty_directory_is_not() {
    let site = Site::new();
    let root = site.member.home().join("root");
    let code = |paths| night_in(&site, "safe", paths).0;
    write_below_root(&site, "shared/file");
    fs::create_dir(root.join("empty")).expect("our directory");
    assert_eq!([code("/shared /empty"), code("/shared /empty")], [Some(0); 2]);

    fs::remove_file(root.join("shared/file")).expect("our file");
    assert_eq!([code("/shared"), code("/shared")], [Some(105); 2]);
    fs::write(root.join("etc/fstab"), "nas:/empty /empty nfs defaults 0 0\n").expect("our directory");
    assert_eq!(code("/empty"), Some(105));

    symlink("../absent", root.join("etc/kea")).expect("our directory");
    assert_eq!(code("/etc/fstab"), Some(105));
    write_below_root(&site, "absent/kea.conf");
    assert_eq!(code("/etc/fstab"), Some(0));
}

#[test]
fn a_directory_beside_the_generations_does_not_change_their_numbers() {
    let mut site = Site::new();
    site.night(&[]);
    fs::create_dir(site.safe.path().join("mgt1/20270105-before-upgrade")).expect("our directory");
    site.night(&[]);
    assert!(site.own[1].0.to_string_lossy().contains("/mgt1/00002-"), "{:?}", site.own);
}
