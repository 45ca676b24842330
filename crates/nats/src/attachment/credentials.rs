//! Reads files with NATS credentials. Errors never show their contents.

use std::io::Read as _;
use std::path::Path;

use nkeys::KeyPair;

use super::AttachError;

/// The most bytes that are read of a file. Files with credentials are much smaller.
const FILE_BYTES_MAX: u64 = 64 * 1024;
/// The text in the line before the JWT.
const BEFORE_JWT: &str = "BEGIN NATS USER JWT";

/// The seed in a file. There may be other lines around it.
fn seed(path: &Path) -> Result<String, AttachError> {
    let text = read(path)?;
    let seed = text.lines().map(str::trim).find(|line| line.starts_with("SU"));
    seed.map(str::to_owned)
        .ok_or_else(|| unusable(path, "it has no line with the seed of a user, which begins with `SU`"))
}

/// The key for the seed in a file.
pub(super) fn key(path: &Path) -> Result<KeyPair, AttachError> {
    KeyPair::from_seed(&seed(path)?).map_err(|error| unusable(path, &error.to_string()))
}

/// The JWT in a credentials file.
pub(super) fn jwt(path: &Path) -> Result<String, AttachError> {
    let text = read(path)?;
    let mut behind = text.lines().map(str::trim).skip_while(|line| !line.contains(BEFORE_JWT)).skip(1);
    let jwt = behind.find(|line| !line.is_empty()).map(str::to_owned);
    jwt.ok_or_else(|| unusable(path, "it has no line `BEGIN NATS USER JWT` with a JWT behind it"))
}

/// The contents of a file.
fn read(path: &Path) -> Result<String, AttachError> {
    let mut text = String::new();
    let read = std::fs::File::open(path).and_then(|file| file.take(FILE_BYTES_MAX).read_to_string(&mut text));
    read.map(|_| text).map_err(|error| unusable(path, &error.to_string()))
}

/// The error for an unusable file.
fn unusable(path: &Path, reason: &str) -> AttachError {
    AttachError::Credentials { path: path.display().to_string(), reason: reason.to_owned() }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_credential_is_found_among_other_lines_and_a_file_without_one_is_named() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("user.nk");
        std::fs::write(&path, "-----BEGIN USER NKEY SEED-----\n SUAB \n------END\n").unwrap();
        assert_eq!(seed(&path).unwrap(), "SUAB");
        assert!(key(&path).is_err(), "it is no seed");
        std::fs::write(&path, "secret").unwrap();
        for refused in [seed(&path).unwrap_err(), jwt(&path).unwrap_err()] {
            let refused = refused.to_string();
            assert!(refused.contains("user.nk") && !refused.contains("secret"), "{refused}");
        }
        assert!(read(&directory.path().join("missing")).unwrap_err().to_string().contains("missing"));
    }
}
