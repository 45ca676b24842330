//! The certificates and the login of a link. They are read again while the link runs, so new ones need no command.

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::LinkRefusal;
use liftbridge_client::{Credentials, Password, TlsOptions};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::state::CopyStatus;

/// Many fetchers may ask at once. They share one reading for this time.
const READING_AGE_MAX: Duration = Duration::from_millis(500);

/// The texts of the files. `None` stands for a file that does not exist.
#[derive(Default, PartialEq, Eq)]
pub(super) struct LinkFiles {
    authority: Option<String>,
    certificate: Option<String>,
    key: Option<String>,
    login: Option<String>,
    token: Option<String>,
}

/// It changes whenever one of the files does.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct FilesVersion(u64);

/// What a folder had at one time.
#[derive(Clone, Debug)]
pub(super) struct Reading {
    pub(super) version: FilesVersion,
    pub(super) files: Result<Arc<LinkFiles>, CopyStatus>,
    at: Instant,
}

#[derive(Debug)]
pub(super) struct LinkFolder {
    /// `None` without `links.directory`.
    path: Option<PathBuf>,
    last: Mutex<Option<Reading>>,
}

impl LinkFolder {
    pub(super) fn new(path: Option<PathBuf>) -> Self {
        Self { path, last: Mutex::default() }
    }

    pub(super) fn read(&self) -> Reading {
        let mut last = self.last.lock();
        if let Some(recent) = last.as_ref().filter(|it| it.at.elapsed() < READING_AGE_MAX) {
            return recent.clone();
        }

        let files = self.path.as_deref().map_or_else(|| Ok(LinkFiles::default()), LinkFiles::read).map(Arc::new);
        let version = match &*last {
            Some(before) if before.files == files => before.version,
            Some(before) => FilesVersion(before.version.0 + 1),
            None => FilesVersion::default(),
        };
        last.insert(Reading { version, files, at: Instant::now() }).clone()
    }
}

impl LinkFiles {
    fn read(folder: &Path) -> Result<Self, CopyStatus> {
        Ok(Self {
            authority: text_of(&folder.join("ca.pem"))?,
            certificate: text_of(&folder.join("cert.pem"))?,
            key: text_of(&folder.join("key.pem"))?,
            login: text_of(&folder.join("login"))?,
            token: text_of(&folder.join("token"))?,
        })
    }

    /// `None` if the link has no certificates.
    pub(super) fn tls(&self) -> Option<TlsOptions> {
        let mut tls = self.authority.clone().map(|authority| TlsOptions::default().ca_pem(authority));
        if let Some((certificate, key)) = self.certificate.clone().zip(self.key.clone()) {
            tls = Some(tls.unwrap_or_default().identity_pem(certificate, key));
        }
        tls
    }

    pub(super) fn has_blank_after_password(&self) -> bool {
        self.login.as_ref().is_some_and(|login| without_blank_lines(login).ends_with(char::is_whitespace))
    }

    /// A `login` goes before a `token`.
    pub(super) fn credentials(&self) -> Result<Option<Credentials>, CopyStatus> {
        if let Some(login) = &self.login {
            let credentials = credentials_of_login(login);
            return credentials.map(Some).ok_or_else(|| unusable("the link's file `login` must have USER:PASSWORD"));
        }
        let credentials = self.token.as_ref().map(|token| Credentials::token(token.trim())).transpose();
        credentials.map_err(|error| unusable(format_args!("the link's file `token` cannot be used: {error}")))
    }
}

impl fmt::Debug for LinkFiles {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("LinkFiles(***)")
    }
}

/// Drops the blank lines around a text. Blanks at the end of its last line may belong to a password, so they stay.
fn without_blank_lines(text: &str) -> &str {
    let text = text.trim_start();
    let (words, rest) = text.split_at(text.trim_end().len());
    let blanks = rest.find(['\r', '\n']).unwrap_or(rest.len());
    text.split_at(words.len() + blanks).0
}

fn credentials_of_login(text: &str) -> Option<Credentials> {
    let (user, password) = without_blank_lines(text).split_once(':')?;
    Credentials::password(user, &Password::new(password).ok()?).ok()
}

fn text_of(path: &Path) -> Result<Option<String>, CopyStatus> {
    match std::fs::read_to_string(path) {
        // Some editors begin a file with a byte order mark.
        Ok(text) => Ok(Some(text.trim_start_matches('\u{feff}').to_owned())),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) if error.kind() == std::io::ErrorKind::InvalidData => {
            Err(unusable(format_args!("`{}` is no text in UTF-8: save it with that encoding", path.display())))
        }
        Err(error) => Err(unusable(format_args!("`{}`: {error}", path.display()))),
    }
}

pub(super) fn unusable(cause: impl fmt::Display) -> CopyStatus {
    CopyStatus::refused(LinkRefusal::BadLinkFiles, cause)
}
