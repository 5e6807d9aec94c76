//! Loads and crash-safely saves the member's identity: a private key and its certificate, which are only valid
//! together.

use std::io::Write;
use std::path::{Path, PathBuf};

use aws_lc_rs::signature::{Ed25519KeyPair, KeyPair};
use zeroize::Zeroizing;

use super::dir::{self, DirError, Make};

/// The private key, PKCS#8 in DER.
const KEY_FILE: &str = "identity.key";
/// The certificate, X.509 in DER.
const CERTIFICATE_FILE: &str = "identity.crt";
/// Bytes in the largest key or certificate that is read.
const BYTES_MAX: u64 = 64 * 1024;

const LOST_KEY: &str = "is damaged; restore identity.key and identity.crt from a copy of the state directory. Without \
    a copy, a single member can get a new key with `collective recover --keep NAME`; otherwise, move the state \
    directory away and rejoin with a new invitation";
const LOST_CERTIFICATE: &str = "is missing or does not match the key, which may be damaged; restore identity.key and \
    identity.crt from a copy of the state directory. Without a copy, a single member can get a new key with `collective \
    recover --keep NAME`; otherwise, move the state directory away and rejoin with a new invitation";

/// A member's key and the certificate that carries its public half. Nothing of the key is ever printed.
#[derive(Clone, PartialEq, Eq, derive_more::Debug)]
#[debug("Identity {{ .. }}")]
pub struct Identity {
    /// X.509 in DER.
    pub certificate: Vec<u8>,
    /// PKCS#8 in DER; wiped from memory when dropped.
    pub key: Zeroizing<Vec<u8>>,
}

/// Returns whether a state directory has a key, whatever its condition.
pub(super) fn is_there(dir: &Path) -> bool {
    dir.join(KEY_FILE).symlink_metadata().is_ok()
}

/// Reads only the private key from a state directory, and does not check it; returns `None` if there is none.
///
/// # Errors
/// [`DirError`] when the file cannot be read, or is accessible to others.
pub fn load_key(dir: &Path) -> Result<Option<Zeroizing<Vec<u8>>>, DirError> {
    Ok(dir::read_private(&dir.join(KEY_FILE), BYTES_MAX)?.map(Zeroizing::new))
}

/// Reads the identity from a state directory; returns `None` if there is no key.
///
/// If a rotation was interrupted after its key was in place, this completes it.
///
/// # Errors
/// [`DirError`] when a file is damaged or accessible to others, or when certificate and key do not belong together. The
/// key is never replaced for that reason, because the other members identify this one by it.
pub fn load_identity(dir: &Path) -> Result<Option<Identity>, DirError> {
    let Some(key) = load_key(dir)? else { return Ok(None) };
    let pair = Ed25519KeyPair::from_pkcs8_maybe_unchecked(&key)
        .map_err(|_| DirError::Identity { path: dir.join(KEY_FILE), reason: LOST_KEY })?;
    let public = pair.public_key().as_ref();
    let path = dir.join(CERTIFICATE_FILE);
    let belongs = |certificate: &Vec<u8>| certificate.windows(public.len()).any(|window| window == public);
    if let Some(certificate) = dir::read_private(&path, BYTES_MAX)?.filter(belongs) {
        return Ok(Some(Identity { certificate, key }));
    }
    let staged = staged(&path);
    if let Some(certificate) = dir::read_private(&staged, BYTES_MAX)?.filter(belongs) {
        rename(&staged, &path)?;
        dir::sync_dir(dir)?;
        return Ok(Some(Identity { certificate, key }));
    }
    Err(DirError::Identity { path, reason: LOST_CERTIFICATE })
}

/// Writes the identity to a state directory. It survives a crash once this returns.
///
/// Both files are written under other names first. The identity changes at the moment when the key is renamed. If a
/// crash leaves the new certificate under its other name, [`load_identity`] finds it.
///
/// # Errors
/// [`DirError::Io`]. The previous identity is then still there.
pub fn save_identity(dir: &Path, identity: &Identity) -> Result<(), DirError> {
    let key_path = dir.join(KEY_FILE);
    let certificate_path = dir.join(CERTIFICATE_FILE);
    write(&staged(&certificate_path), &identity.certificate)?;
    write(&staged(&key_path), &identity.key)?;
    dir::sync_dir(dir)?;
    rename(&staged(&key_path), &key_path)?;
    dir::sync_dir(dir)?;
    rename(&staged(&certificate_path), &certificate_path)?;
    dir::sync_dir(dir)
}

/// Returns where a file is written before it gets its name.
fn staged(path: &Path) -> PathBuf {
    let mut name = path.as_os_str().to_owned();
    name.push(".new");
    name.into()
}

fn write(path: &Path, bytes: &[u8]) -> Result<(), DirError> {
    dir::remove(path)?;
    let mut file = dir::open_private(path, Make::New)?;
    file.write_all(bytes).and_then(|()| dir::sync_all(&file)).map_err(|error| DirError::io(path, error))
}

fn rename(from: &Path, to: &Path) -> Result<(), DirError> {
    std::fs::rename(from, to).map_err(|error| DirError::io(to, error))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{MetadataExt, PermissionsExt};

    use super::*;
    use crate::power_loss;

    fn identity() -> Identity {
        let key = rcgen::KeyPair::generate_for(&rcgen::PKCS_ED25519).expect("a key");
        let certificate = rcgen::CertificateParams::new(vec!["mgt1".to_owned()]).expect("a name").self_signed(&key);
        Identity {
            certificate: certificate.expect("a certificate").der().to_vec(),
            key: Zeroizing::new(key.serialize_der()),
        }
    }

    fn temporary() -> tempfile::TempDir {
        tempfile::tempdir().expect("a temporary directory")
    }

    #[test]
    fn an_identity_reads_back_and_is_private() {
        let dir = temporary();
        assert_eq!(load_identity(dir.path()), Ok(None));
        let identity = identity();
        assert_eq!(save_identity(dir.path(), &identity), Ok(()));
        assert_eq!(load_identity(dir.path()), Ok(Some(identity)));
        for file in [KEY_FILE, CERTIFICATE_FILE] {
            assert_eq!(std::fs::metadata(dir.path().join(file)).expect("is there").mode() & 0o777, 0o600);
        }
        assert_eq!(std::fs::read_dir(dir.path()).expect("is there").count(), 2);
    }

    #[test]
    fn a_key_that_others_may_read_is_refused() {
        let dir = temporary();
        save_identity(dir.path(), &identity()).expect("can be written");
        let key = dir.path().join(KEY_FILE);
        std::fs::set_permissions(&key, std::fs::Permissions::from_mode(0o644)).expect("own file");
        assert!(matches!(load_identity(dir.path()), Err(DirError::TooOpen { mode: 0o644, .. })));
    }

    #[test]
    fn a_rotation_cut_short_at_any_step_leaves_one_whole_identity() {
        let (old, new) = (identity(), identity());
        // The steps of `save_identity`. A crash follows each of them in turn.
        for (step, expected) in [(0, &old), (1, &old), (2, &old), (3, &new), (4, &new)] {
            let dir = temporary();
            save_identity(dir.path(), &old).expect("can be written");
            let (key, certificate) = (dir.path().join(KEY_FILE), dir.path().join(CERTIFICATE_FILE));
            let steps: [&dyn Fn() -> Result<(), DirError>; 4] = [
                &|| write(&staged(&certificate), &new.certificate),
                &|| write(&staged(&key), &new.key),
                &|| rename(&staged(&key), &key),
                &|| rename(&staged(&certificate), &certificate),
            ];
            steps[..step].iter().for_each(|step| step().expect("can be done"));
            assert_eq!(load_identity(dir.path()).as_ref(), Ok(&Some(expected.clone())), "step {step}");
            assert_eq!(save_identity(dir.path(), &new), Ok(()), "step {step}");
            assert_eq!(load_identity(dir.path()), Ok(Some(new.clone())), "step {step}");
        }
    }

    #[test]
    fn a_power_cut_at_any_moment_leaves_the_old_identity_or_the_new_one() {
        let (old, new) = (identity(), identity());
        let dir = temporary();
        for (before, after) in [(None, &old), (Some(&old), &new)] {
            let (saved, cuts) = power_loss::cuts_during(dir.path(), || save_identity(dir.path(), after));
            assert_eq!(saved, Ok(()));
            for cut in &cuts {
                let left = power_loss::put(cut);
                let found = load_identity(left.path()).unwrap_or_else(|error| panic!("{error}: {:?}", cut.keys()));
                assert!(found.as_ref() == before || found.as_ref() == Some(after), "{:?}", cut.keys());
            }
            let last = power_loss::put(cuts.last().expect("what is durable in the end"));
            assert_eq!(load_identity(last.path()).as_ref(), Ok(&Some(after.clone())), "it was reported as saved");
        }
    }

    #[test]
    fn a_key_without_its_certificate_is_an_error_and_never_a_new_identity() {
        let dir = temporary();
        save_identity(dir.path(), &identity()).expect("can be written");
        write(&dir.path().join(CERTIFICATE_FILE), &identity().certificate).expect("can be written");
        assert!(matches!(load_identity(dir.path()), Err(DirError::Identity { .. })));
        std::fs::remove_file(dir.path().join(CERTIFICATE_FILE)).expect("is there");
        assert!(matches!(load_identity(dir.path()), Err(DirError::Identity { .. })));
    }

    #[test]
    fn a_garbled_key_is_an_error() {
        let dir = temporary();
        for garbage in [&b""[..], b"garbage", &[0x30; 100_000]] {
            write(&dir.path().join(KEY_FILE), garbage).expect("can be written");
            assert!(matches!(load_identity(dir.path()), Err(DirError::Identity { .. })));
        }
    }

    #[test]
    fn a_key_is_never_printed() {
        assert_eq!(format!("{:?}", identity()), "Identity { .. }");
    }

    #[test]
    fn loading_completes_an_interrupted_rotation_durably() {
        let dir = temporary();
        let new = identity();
        write(&dir.path().join(KEY_FILE), &new.key).expect("can be written");
        write(&staged(&dir.path().join(CERTIFICATE_FILE)), &new.certificate).expect("can be written");
        let (_, cuts) = power_loss::cuts_during(dir.path(), || load_identity(dir.path()).expect("they match"));
        // The next rotation overwrites the staged file.
        assert_eq!(cuts.last().and_then(|files| files.get(CERTIFICATE_FILE)), Some(&new.certificate));
    }
}
