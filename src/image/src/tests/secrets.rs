//! Tests that an import publishes no secret, and gives no group further rights.

use super::record::change;
use super::*;

const PEM: &str = "echo '-----BEGIN PRIVATE KEY-----'";

/// Returns the paths for which an import is refused.
fn refused_paths(dir: &TempDir, public: &[PathBuf]) -> Vec<String> {
    match import_with(dir, "@root", &Choices { public, ..Choices::default() }) {
        Ok(_) => Vec::new(),
        Err(Error::Secrets(secrets)) => secrets.into_keys().collect(),
        Err(error) => panic!("{error}"),
    }
}

#[test]
fn an_image_with_secrets_is_refused_until_each_is_declared_public() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        &format!(
            "mkdir -p etc/munge opt/app usr/local/slurm var/lib/site
            echo key >var/lib/site/blob; ln -s /var/lib/site/blob etc/munge/munge.key; echo key >usr/local/slurm/slurm.key
            {PEM} >opt/app/tls.pem; seq -f 'user%g:*:1::::::' 9000 >etc/shadow; echo 'ann:$6$a$b:1::::::' >>etc/shadow"
        ),
    );
    let all = ["/etc/munge/munge.key", "/etc/shadow", "/opt/app/tls.pem", "/usr/local/slurm/slurm.key"];
    assert_eq!(refused_paths(&dir, &[]), all);
    assert_eq!(refused_paths(&dir, &["etc/shadow".into(), "/opt".into()]), [all[0], all[3]]);
    assert_eq!(refused_paths(&dir, &all.map(PathBuf::from)), [""; 0]);
}

#[test]
fn a_key_is_found_in_usr_local_and_in_a_hidden_file_that_must_stay_public() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        &format!(
            r"mkdir -p etc/ssh usr/local/nginx usr/share/app; {PEM} >usr/local/nginx/site.key
            printf '\5\2\0' >usr/share/app/a.keytab; echo keyboard >usr/share/app/b.keytab
            umask 077; {PEM} >etc/ssh/id; {PEM} >usr/share/app/c.pem; {PEM} >etc/private.pem"
        ),
    );
    let all = ["/etc/ssh/id", "/usr/local/nginx/site.key", "/usr/share/app/a.keytab", "/usr/share/app/c.pem"];
    assert_eq!(refused_paths(&dir, &[]), all);
}

#[test]
fn the_samples_of_packages_and_the_keys_that_are_left_out_are_no_obstacle() {
    if !can_build() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        &format!(
            "mkdir -p etc/ssh etc/munge etc/warewulf tmp usr/share/app opt/python/test
            for key in etc/ssh/ssh_host_rsa_key etc/munge/munge.key tmp/.key usr/share/app/a.pem opt/python/test/b.pem
            do {PEM} >$key; done
            echo /etc/munge/munge.key >etc/warewulf/excludes; echo 'root:*:1::::::' >etc/shadow"
        ),
    );
    let image = import(&dir, "@root").expect("the import succeeds");
    let packed = output_of("unsquashfs -l $1 | cut -d/ -f2- | grep -E '(key|pem)$' | xargs", &image.rootfs);
    assert_eq!(packed, "opt/python/test/b.pem usr/share/app/a.pem\n");
}

#[test]
fn a_group_gets_no_rights_that_only_the_mask_of_an_acl_had() {
    test_support::require!("setfacl");
    if !can_build_as_root() {
        return;
    }
    let dir = workplace();
    change(
        &dir,
        r#"mkdir -p acl; mkdir -m 2750 acl/dir; cd acl; touch 'a "b\' plain; chmod 600 a*; chmod 660 plain; chown 7:8 a*
        echo text >secret; chmod 600 secret; setfacl -m u:9:rwx a* dir secret; cd ..; tar --acls -cf ../text .; tar --xattrs --xattrs-include='*' -cf ../binary ."#,
    );
    for source in ["@root", "@text", "@binary"] {
        let image = import(&dir, source).expect("the import succeeds");
        let modes = output_of("unsquashfs -lln $1 | grep root/acl/ | cut -d' ' -f1,2 | xargs", &image.rootfs);
        assert_eq!(modes, "-rw------- 7/8 drwxr-s--- 0/0 -rw-rw---- 0/0\n", "{source}");
        let private = PrivateFile::read_all(&image.private_archive.expect("a private file")).expect("a valid archive");
        assert_eq!(private[0].mode, 0o600, "{source}");
    }
    assert_eq!(output_of("stat -c %a $1/root/acl/dir", dir.path()), "2770\n", "the source stays as it is");
}
