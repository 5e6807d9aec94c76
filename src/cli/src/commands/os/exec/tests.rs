//! Tests how the result of a command is stored, with a scripted member and without a sandbox.

use std::process::Command;

use clap::{CommandFactory, FromArgMatches};
use collective_api::{Members, Nodes, OVERLAY_FILE, Request};
use collective_config::Environment;
use collective_daemon::admin::testing::ScriptedDaemon;
use serde_json::{from_value, json};
use tempfile::TempDir;

use super::*;
use crate::args::Cli;
use crate::context::Io;
use crate::offline::Offline;
use crate::options::Global;
use crate::tests::node;

const OFFLINE: Offline =
    Offline { demo: |_| unreachable!(), init: |_, _| unreachable!(), recover: |_, _| unreachable!() };

/// What the member responds.
#[derive(Clone, Copy, Debug)]
struct Member {
    /// The value of `deployment.profile` of its only node.
    deployed: &'static str,
    release: &'static str,
    preview_refusal: Option<ErrorCode>,
}

const MEMBER: Member = Member { deployed: "other", release: "99.0.0", preview_refusal: None };

impl Member {
    fn respond(self, request: &Request) -> Response {
        match (request, self.preview_refusal) {
            (Request::Expand(call::Expand { expression, .. }), _) => {
                let is_selected = *expression == format!("deployment.profile={}", self.deployed);
                Response::Nodes(Nodes { nodes: Vec::from_iter(is_selected.then(|| node("n1"))), ..Nodes::default() })
            }
            (Request::BootVersion, _) => {
                let version =
                    json!({ "schema": "collective.boot-version/1", "member": "mgt1", "stale": false, "version": "" });
                from_value(version).expect("a response")
            }
            (Request::Members(_), _) => {
                let member = json!({ "name": "mgt1", "version": self.release, "state": "alive", "role": "voter",
                    "votes": true, "learner": false, "draining": false, "manages": 0, "fingerprint": "" });
                Response::Members(Members {
                    members: vec![from_value(member).expect("a member")],
                    ..Members::default()
                })
            }
            (Request::Profiles, _) => Response::Profiles(Default::default()),
            (Request::Attributes { .. }, _) => Refusal::new(ErrorCode::Permission, "no access to keys", "").into(),
            (Request::Preview(_), Some(code)) => Refusal::new(code, "refused", "").into(),
            _ => Response::done("done"),
        }
    }

    /// Runs a part of a command. Returns its result, and the version that it has stored.
    fn run<T>(
        self,
        dir: &Path,
        part: impl FnOnce(&mut Context<'_, '_>) -> Result<T, Failure>,
    ) -> (Result<(), ErrorCode>, Option<call::AddEditedImage>) {
        let daemon = ScriptedDaemon::start(move |request| Some(self.respond(request)));
        let mut environment = Environment::new();
        environment.insert("COLLECTIVE_SOCKET".to_owned(), daemon.socket().display().to_string());
        environment.insert("TMPDIR".to_owned(), dir.display().to_string());
        let words = Global::augment_args(clap::Command::new("collective")).get_matches_from(["collective"]);
        let global = Global::from_arg_matches(&words).expect("no options");
        let mut io = Io {
            stdin: &mut io::empty(),
            stdout: &mut io::sink(),
            stderr: &mut io::sink(),
            stdin_is_terminal: false,
            is_watched: false,
            stdout_is_terminal: false,
            read_secret: |_| unreachable!(),
        };
        let mut cx = Context::new(global, &environment, &mut io, &OFFLINE, Cli::command).expect("valid settings");

        let result = part(&mut cx).map(drop).map_err(|failure| Refusal::from(failure).code);
        let stored = daemon.requests().into_iter().find_map(|request| match request {
            Request::AddEditedImage(stored) => Some(stored),
            _ => None,
        });
        (result, stored)
    }
}

fn profile_with(file: &str) -> OsProfile {
    let files = json!({ file: { "sha256": "0".repeat(64), "bytes": 0 } });
    from_value(json!({ "name": "compute", "kind": "diskless", "files": files })).expect("a profile")
}

/// The root that a command has left, and the version that it has started from.
struct Edited {
    base: Base,
    root: PathBuf,
    dir: TempDir,
}

impl Edited {
    fn new() -> Self {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let [root, busybox] = [ROOT, BUSYBOX].map(|name| dir.path().join(name));
        test_support::write_root_file_system(&root);
        fs::copy(root.join("usr/bin/busybox"), &busybox).expect("our directory");
        let base = Base {
            profile: profile_with(OVERLAY_FILE),
            overlay: Overlay::default(),
            public: vec!["/etc/passwd".into()],
            kernel: Some("6.10".to_owned()),
            drivers: vec!["card".to_owned()],
            busybox,
        };
        Self { base, root, dir }
    }

    fn store(&self, member: Member) -> (Result<(), ErrorCode>, Option<call::AddEditedImage>) {
        member.run(self.dir.path(), |cx| {
            let mut publisher = Publisher::prepare(cx, "compute", false)?;
            publisher.origin = Some(Origin { version: "former".to_owned(), command: vec!["true".to_owned()] });
            self.base.store(cx, publisher, &self.root)
        })
    }
}

#[test]
fn the_next_version_keeps_the_overlay_and_is_staged_if_a_node_has_the_image() {
    test_support::require!("mksquashfs");
    let edited = Edited::new();
    for (deployed, is_staged) in [("other", false), ("compute", true), ("compute/disk", true)] {
        let stored = edited.store(Member { deployed, ..MEMBER }).1.expect(deployed);
        assert_eq!((stored.stage, &*stored.based_on), (is_staged, "former"), "{deployed}");
        assert_eq!(stored.profile.files[OVERLAY_FILE], edited.base.profile.files[OVERLAY_FILE]);
    }
}

#[test]
fn nothing_is_stored_if_the_result_equals_its_base_or_that_was_replaced_meanwhile() {
    test_support::require!("mksquashfs");
    let mut edited = Edited::new();
    let refusing = |code| Member { preview_refusal: Some(code), ..MEMBER };
    assert_eq!(edited.store(refusing(ErrorCode::ConditionFailed)), (Err(ErrorCode::ConditionFailed), None));
    edited.base.profile = edited.store(refusing(ErrorCode::TryAgain)).1.expect("the upload may help").profile;
    assert_eq!(edited.store(MEMBER), (Ok(()), None));
}

#[test]
fn private_files_need_upgraded_members_and_then_the_right_to_their_key() {
    test_support::require!("mksquashfs");
    let edited = Edited::new();
    fs::set_permissions(edited.root.join("etc/os-release"), Permissions::from_mode(0o600)).expect("our file");
    for (member, code) in [
        (Member { release: "0.11.0", ..MEMBER }, ErrorCode::VersionMismatch),
        (Member { preview_refusal: Some(ErrorCode::VersionMismatch), ..MEMBER }, ErrorCode::VersionMismatch),
        (MEMBER, ErrorCode::Permission),
    ] {
        assert_eq!(edited.store(member), (Err(code), None), "{member:?}");
    }
}

#[test]
fn an_edit_does_not_begin_while_the_record_of_its_options_is_unreachable() {
    let dir = tempfile::tempdir().expect("a temporary directory");
    let load = |file| MEMBER.run(dir.path(), |cx| Base::load(cx, profile_with(file), &[], dir.path())).0;
    assert_eq!(load(RECORD_FILE), Err(ErrorCode::TryAgain));
    assert_eq!(load("linux"), Err(ErrorCode::BadData), "without a record, it goes on to the missing first stage");
}

#[test]
fn a_refused_result_is_kept_from_other_users_with_the_command_that_stages_it() {
    let Edited { base, root, dir: _dir } = Edited::new();
    let parent = tempfile::tempdir().expect("a temporary directory");
    let refusal = base.keep_result(&root, parent.path(), Refusal::new(ErrorCode::Failure, "refused", ""));
    let kept = fs::read_dir(parent.path()).expect("our directory").flatten().next().expect("it is kept").path();
    assert_eq!(kept.metadata().expect("it exists").permissions().mode() & 0o077, 0);
    assert!(kept.join("root/etc/passwd").exists() && kept.join(BUSYBOX).exists());
    let options = " --kernel 6.10 --driver card --public /etc/passwd";
    assert!(refusal.hint.contains(" --stage ") && refusal.hint.ends_with(options), "{}", refusal.hint);
}

#[test]
fn a_command_that_is_killed_does_not_count_as_a_success() {
    for (script, code) in [("true", 0), ("exit 3", 3), ("kill -KILL $$", 137)] {
        let mut command = Command::new("sh");
        command.args(["-c", script]);
        assert_eq!(child::run(command).expect("the shell runs"), code, "{script}");
    }
}
