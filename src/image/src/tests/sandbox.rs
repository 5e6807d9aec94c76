//! Tests what a command in an image gets of this machine, with a script in place of the sandbox.

use super::*;

#[test]
fn a_bind_needs_an_existing_directory_and_an_absolute_target_below_the_root() {
    let dir = tempdir().expect("a temporary directory");
    fs::write(dir.path().join("file"), "").expect("our directory");
    let target = |suffix: &str| format!("{}{suffix}", dir.path().display()).parse::<Bind>().map(|bind| bind.target);
    assert_eq!(target("").as_deref(), Ok(dir.path()));
    assert_eq!(target(":/mnt").as_deref(), Ok(Path::new("/mnt")));
    for suffix in ["/missing:/mnt", "/file:/mnt", ":mnt", ":/", ":/mnt:ro"] {
        assert!(target(suffix).is_err(), "{suffix}");
    }
}

#[test]
fn a_sandbox_hides_the_environment_and_protects_this_machine() {
    let dir = tempdir().expect("a temporary directory");
    output_of(
        r#"cd $1; printf '%s\n' '#!/bin/sh' 'printf "%s\n" "${HOME-unset} $*"' >bwrap; chmod +x bwrap; ln bwrap systemd-nspawn"#,
        dir.path(),
    );
    let bubblewrap = [
        "--bind /image / ",
        "--ro-bind /sys /sys",
        "--ro-bind /proc/sys /proc/sys",
        "--unshare-pid",
        "--die-with-parent",
        "--cap-drop ALL",
        "--bind /srv/a:b /mnt",
        "--setenv HISTFILE /dev/null",
    ];
    let nspawn = [
        "--directory /image ",
        "--settings=no",
        "--resolv-conf=off",
        "--timezone=off",
        "--link-journal=no",
        r"--bind=/srv/a\:b:/mnt",
        "--setenv=HISTFILE=/dev/null",
    ];
    for (sandbox, options) in [(Sandbox::Bubblewrap, &bubblewrap[..]), (Sandbox::Nspawn, &nspawn[..])] {
        let binds = [Bind { source: "/srv/a:b".into(), target: "/mnt".into() }];
        let mut command = sandbox.command(Path::new("/image"), &binds, &["--version".to_owned()]);
        let output = command.env("PATH", dir.path()).output().expect("the shell runs");
        let line = String::from_utf8_lossy(&output.stdout);
        assert!(line.starts_with("unset ") && line.ends_with(" -- --version\n"), "{output:?}");
        assert!(options.iter().all(|option| line.contains(option)), "{line}");
        assert!(!line.contains("_ADMIN") && !line.contains("SYS_MODULE"), "{line}");
    }
}
