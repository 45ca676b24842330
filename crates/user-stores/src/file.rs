//! Users in a file, with a line `name:verifiers` for each.

use std::collections::HashMap;
use std::fs::File;
use std::io::Read;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use liftbridge_auth::{
    Found, Identity, InvalidVerifier, Password, Source, StoreAnswer, StoreError, UserStore, Verifiers,
};
use parking_lot::RwLock;

const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct FileStore {
    path: PathBuf,
    users: RwLock<Users>,
}

type Users = HashMap<Arc<str>, User>;

#[derive(Debug)]
struct User {
    verifiers: Verifiers,
    /// This and the digest take a hash to compute, and running calls ask for them.
    version: u64,
    digest: u64,
    line: usize,
}

impl FileStore {
    pub(crate) fn open(path: &Path) -> Result<Self, StoreError> {
        Ok(Self { path: path.to_owned(), users: RwLock::new(read_users(path)?) })
    }
}

impl UserStore for FileStore {
    fn source(&self) -> Source {
        Source::File
    }

    fn find<'a>(&'a self, name: &'a str, _password: Option<&'a Password>) -> StoreAnswer<'a, Found> {
        let found = self.users.read().get(name).map_or(Found::Unknown, |user| Found::Verifiers(user.verifiers.clone()));
        Box::pin(std::future::ready(Ok(found)))
    }

    fn is_current(&self, name: &str, version: u64) -> bool {
        self.users.read().get(name).is_some_and(|user| user.version == version)
    }

    fn digest_of(&self, name: &str) -> Option<u64> {
        self.users.read().get(name).map(|user| user.digest)
    }

    fn reload(&self) -> Option<Result<(), StoreError>> {
        Some(read_users(&self.path).map(|users| *self.users.write() = users))
    }
}

/// No error repeats a part of a line, because any part may be a password.
fn read_users(path: &Path) -> Result<Users, StoreError> {
    let text = read_text(path, FILE_BYTES_MAX).map_err(|reason| StoreError(format!("`auth.file`: {reason}")))?;
    let mut users = Users::new();
    for (line, text) in (1..).zip(text.lines().map(str::trim)) {
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        let invalid = |reason: &str| StoreError(format!("`{}`, line {line}: {reason}", path.display()));
        let split = text.split_once(':').filter(|(name, _)| !name.contains("SCRAM-SHA-"));
        let (name, verifiers) = split.ok_or_else(|| invalid("expected a name, a colon and the user's verifiers"))?;
        let name = Identity::check_user_name(name.trim_end())
            .map_err(|_| invalid("the name is empty, too long, or has a control character"))?;
        let verifiers: Verifiers = verifiers.parse().map_err(|error: InvalidVerifier| {
            invalid(&format!("passwords and the hashes of `htpasswd` are not accepted; {error}"))
        })?;
        let user = User { version: verifiers.version(), digest: verifiers.digest(), verifiers, line };
        if let Some(earlier) = users.insert(name, user) {
            return Err(invalid(&format!("line {} has the same name: keep one of them", earlier.line)));
        }
    }
    Ok(users)
}

/// The text of a file, without a byte order mark.
pub(crate) fn read_text(path: &Path, bytes_max: u64) -> Result<String, String> {
    let mut bytes = Vec::new();
    let read = File::open(path).and_then(|file| file.take(bytes_max + 1).read_to_end(&mut bytes));
    let path = path.display();
    if read.map_err(|error| format!("cannot read `{path}`: {error}"))? as u64 > bytes_max {
        return Err(format!("`{path}` has more than {bytes_max} bytes"));
    }
    let text = str::from_utf8(&bytes).ok().filter(|text| !text.contains('\0'));
    let text = text.ok_or_else(|| format!("`{path}` is not UTF-8: save it as UTF-8"))?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn verifiers(salt: u8) -> Verifiers {
        Verifiers::new(&Password::new("hunter2").unwrap(), &[salt; 16], 4096)
    }

    #[tokio::test]
    async fn a_reload_changes_the_users_and_a_bad_file_changes_nothing() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let (old, new) = (verifiers(1), verifiers(2));
        std::fs::write(&file, format!("\u{feff}ada:{0}\r\n\r\n# staff\r\nbob : {0}", old.expose())).unwrap();
        let store = FileStore::open(file.path()).unwrap();
        assert_eq!(store.find("ada", None).await, Ok(Found::Verifiers(old.clone())));
        assert_eq!(store.find("ADA", None).await, Ok(Found::Unknown));
        std::fs::write(&file, "ada\n").unwrap();
        assert!(store.reload().unwrap().is_err());
        assert!(store.is_current("ada", old.version()) && store.is_current("bob", old.version()));
        std::fs::write(&file, format!("ada:{}\n", new.expose())).unwrap();
        assert_eq!(store.reload(), Some(Ok(())));
        assert!(store.is_current("ada", new.version()));
        assert!(!store.is_current("ada", old.version()) && !store.is_current("bob", old.version()));
    }

    #[test]
    fn a_new_password_with_the_old_salt_changes_the_digest() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("ada:{}", verifiers(1).expose())).unwrap();
        let store = FileStore::open(file.path()).unwrap();
        let new = Verifiers::new(&Password::new("new").unwrap(), &[1; 16], 4096);
        assert_ne!(store.digest_of("ada"), Some(new.digest()));
        std::fs::write(&file, format!("ada:{}", new.expose())).unwrap();
        assert_eq!(store.reload(), Some(Ok(())));
        assert_eq!(store.digest_of("ada"), Some(new.digest()));
    }

    #[test]
    fn an_error_names_the_line_and_does_not_repeat_it() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let good = verifiers(1).expose();
        for (line, reason) in [
            ("hunter2", "expected a name"),
            ("ada:hunter2", "users hash"),
            ("ada:$2y$05$hunter2", "users hash"),
            (&format!(":{good}"), "the name is empty"),
            (&good, "expected a name"),
            (&format!("hunter2:{good}"), "line 1 has the same name"),
        ] {
            std::fs::write(&file, format!("hunter2:{good}\n{line}\n")).unwrap();
            let error = FileStore::open(file.path()).unwrap_err().0;
            assert!(error.contains("line 2") && error.contains(reason) && !error.contains("hunter2"), "{error}");
        }
    }
}
