//! Reads the master keys from the environment, a file or a command. The keys are never printed.

use std::fs::File;
use std::io::{self, Read as _};
use std::os::unix::ffi::OsStrExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use liftbridge_broker::KeySource;
use liftbridge_commitlog::{InvalidKeyLine, InvalidMasterKey, KeyNameTaken, MasterKey};
use rustix::process::{Pid, Signal, kill_process_group};
use thiserror::Error;
use zeroize::Zeroizing;

use crate::config::{KEY_VARIABLE, MasterKeySources};

/// The id of the key from the environment.
const VARIABLE_KEY_ID: &str = "environment";
/// The largest list of keys, in bytes. Real lists are much smaller.
const LIST_BYTES_MAX: u64 = 64 * 1024;
/// The time limit for a source. The start of the server waits for it.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Invalid keys. Every error text is one line that tells the user what to do, and none contains a key.
#[derive(Debug, Error)]
pub(crate) enum MasterKeysError {
    #[error("`{KEY_VARIABLE}`: {0}")]
    Variable(InvalidMasterKey),
    #[error("cannot read the keys in `{}`: {error}; see `encryption.key.file`", path.display())]
    File { path: PathBuf, error: io::Error },
    #[error("the command that prints keys failed: {reason}; see `encryption.key.command`")]
    Command { reason: String },
    #[error("line {line} of `{key}`: {reason}")]
    Line { key: &'static str, line: usize, reason: InvalidKeyLine },
    #[error("`{key}` holds no key")]
    NoKey { key: &'static str },
    #[error(transparent)]
    Names(KeyNameTaken),
}

impl MasterKeySources {
    /// Reads all keys. Blocks until every source has answered.
    pub(crate) fn read_all(&self) -> Result<Vec<MasterKey>, MasterKeysError> {
        let sources = self.read_each().collect::<Result<Vec<_>, _>>()?;
        Ok(sources.into_iter().flatten().collect())
    }

    /// Reads the keys from the sources that are readable. Blocks like [`MasterKeySources::read_all`].
    pub(crate) fn read_available(&self) -> Vec<MasterKey> {
        let tell = |error: &MasterKeysError| {
            tracing::error!(%error, "master keys are missing: what is encrypted with them is offline until they can be read and \
                `liftbridge-admin keys rotate` was run");
        };
        self.read_each().filter_map(|keys| keys.inspect_err(tell).ok()).flatten().collect()
    }

    fn read_each(&self) -> impl Iterator<Item = Result<Vec<MasterKey>, MasterKeysError>> {
        let variable = self.variable.iter().map(|key| {
            MasterKey::new(VARIABLE_KEY_ID, key.as_bytes()).map(|key| vec![key]).map_err(MasterKeysError::Variable)
        });
        let file = self.file.iter().map(|path| {
            let from = path.clone();
            let read = within(TIMEOUT, move || File::open(from).and_then(read_list));
            let read = read.unwrap_or_else(|| Err(io::ErrorKind::TimedOut.into()));
            let list = read.map_err(|error| MasterKeysError::File { path: path.clone(), error })?;
            parse("encryption.key.file", &list)
        });
        let command = self.command.iter().map(|command| {
            let list = run(command, TIMEOUT).map_err(|reason| MasterKeysError::Command { reason })?;
            parse("encryption.key.command", &list)
        });
        variable.chain(file).chain(command)
    }
}

/// Keeps the keys out of the memory dumps that a crash creates.
pub(crate) fn keep_out_of_core_dumps() {
    if let Err(error) = crate::platform::forbid_core_dumps() {
        tracing::warn!(%error, "if this server crashes, its core dump may hold master keys");
    }
}

impl KeySource for MasterKeySources {
    fn read(&self) -> Result<Vec<MasterKey>, String> {
        self.read_all().map_err(|error| error.to_string())
    }
}

fn read_list(from: impl io::Read) -> io::Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::new());
    from.take(LIST_BYTES_MAX).read_to_string(&mut text)?;
    Ok(text)
}

/// Runs the command and returns what it prints to standard output. Its standard error is that of the server. If it
/// takes too long, it is killed with all processes that it has started.
fn run(command: &str, timeout: Duration) -> Result<Zeroizing<String>, String> {
    tracing::info!("running the command that prints master keys");
    let mut shell = Command::new("sh");
    shell.args(["-c", command]).stdin(Stdio::null()).stdout(Stdio::piped()).process_group(0);
    let child = shell.spawn().map_err(|error| error.to_string())?;
    let group = Pid::from_child(&child);
    within(timeout, move || finish(child)).unwrap_or_else(|| {
        // The command may have ended in this moment.
        let _ = kill_process_group(group, Signal::KILL);
        Err(format!("it took longer than {} s", timeout.as_secs()))
    })
}

/// Runs a function that may block forever. `None` if it takes longer than `timeout`.
fn within<T: Send + 'static>(timeout: Duration, act: impl FnOnce() -> T + Send + 'static) -> Option<T> {
    let (ended, end) = mpsc::channel();
    // The receiver may be gone.
    std::thread::spawn(move || drop(ended.send(act())));
    end.recv_timeout(timeout).ok()
}

fn finish(mut child: Child) -> Result<Zeroizing<String>, String> {
    let list = child.stdout.take().map(read_list).transpose();
    let status = child.wait().map_err(|error| error.to_string())?;
    if !status.success() {
        return Err(status.to_string());
    }
    list.map(Option::unwrap_or_default).map_err(|error| error.to_string())
}

fn parse(key: &'static str, list: &str) -> Result<Vec<MasterKey>, MasterKeysError> {
    let keys = MasterKey::parse_list(list).map_err(|(line, reason)| MasterKeysError::Line { key, line, reason })?;
    if keys.is_empty() { Err(MasterKeysError::NoKey { key }) } else { Ok(keys) }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "000102030405060708090a0b0c0d0e0f";

    fn ids(sources: &MasterKeySources) -> Vec<String> {
        sources.read_all().unwrap().iter().map(|key| key.id().to_owned()).collect()
    }

    #[test]
    fn keys_come_from_everywhere_and_the_last_is_the_current_one() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("keys");
        std::fs::write(&path, format!("# ours\nold {DIGITS}\n\nnew\t{DIGITS}{DIGITS}\n")).unwrap();
        let sources = MasterKeySources {
            variable: Some("0123456789abcdef".into()),
            file: Some(path),
            command: Some(format!("echo store {DIGITS}")),
        };
        assert_eq!(ids(&sources), ["environment", "old", "new", "store"]);
        assert_eq!(ids(&MasterKeySources::default()), Vec::<String>::new());
        assert!(!format!("{sources:?}").contains("0123456789"));
    }

    #[track_caller]
    fn check_refused(list: &str, text: &str) {
        let refused = parse("encryption.key.file", list).unwrap_err().to_string();
        assert!(refused.contains(text), "{refused}");
        assert!(!refused.contains("0001"), "{refused}");
    }

    #[test]
    fn a_bad_list_is_refused_by_its_line_and_never_shown() {
        check_refused("", "holds no key");
        check_refused(&format!("a {DIGITS}\n{DIGITS}"), "line 2");
    }

    #[test]
    fn a_command_that_fails_gives_no_key() {
        let sources = MasterKeySources { command: Some("exit 3".to_owned()), ..MasterKeySources::default() };
        assert!(sources.read_all().unwrap_err().to_string().contains("exit status: 3"));
        assert!(sources.read_available().is_empty());
    }

    #[test]
    fn a_command_that_does_not_end_is_ended() {
        // The shell never writes to that pipe, and both of its ends are closed when the shell is killed.
        let refusal = run("sleep infinity | cat", Duration::from_millis(10)).unwrap_err();
        assert!(refusal.contains("longer than"), "{refusal}");
    }
}
