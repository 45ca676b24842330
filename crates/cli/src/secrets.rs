//! Reads passwords, tokens and other small texts from files, standard input and the terminal.

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read, Write};
use std::path::{Path, PathBuf};

use liftbridge_client::Password;
use rustix::termios::{LocalModes, OptionalActions, tcgetattr, tcsetattr};

use crate::failure::Failure;
use crate::output::printable;

/// More than the verifiers of all users, or all rules, that a cluster can have.
const FILE_BYTES_MAX: u64 = 16 * 1024 * 1024;
/// More than the longest password.
const TYPED_BYTES_MAX: u64 = 4096;
/// The name of standard input on the command line.
const STANDARD_INPUT: &str = "-";

/// Where a new password comes from.
#[derive(Debug, clap::Args)]
pub(crate) struct NewPasswordArguments {
    /// File with the new password. Without it, the command asks at the terminal or reads standard input.
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<PathBuf>,
}

impl NewPasswordArguments {
    pub(crate) fn read(&self, user: &str) -> Result<Password, Failure> {
        let text = match &self.new_password_file {
            Some(path) => line_of(path)?,
            None if !io::stdin().is_terminal() => line_of(Path::new(STANDARD_INPUT))?,
            None => {
                let ask = |what: &str| {
                    ask(what).map_err(|error| Failure::usage(format!("cannot ask for the new password: {error}")))
                };
                let text = ask(&format!("new password of `{user}`"))?;
                if ask("the same again")? != text {
                    return Err(Failure::usage("the two passwords differ"));
                }
                text
            }
        };
        let password = Password::new(&text).map_err(Failure::usage)?;
        if password.prepared().is_some() {
            // The command goes on if standard error is closed.
            let _ = writeln!(
                io::stderr(),
                "warning: the password has characters that SASLprep changes. It counts as it is typed, as in Kafka, so \
                 clients that apply SASLprep cannot use it for SCRAM"
            );
        }
        Ok(password)
    }
}

/// The text of a file, or of standard input for `-`, without a byte order mark.
pub(crate) fn text_of(path: &Path) -> Result<String, Failure> {
    let read = || {
        let source: Box<dyn Read> =
            if path == Path::new(STANDARD_INPUT) { Box::new(io::stdin()) } else { Box::new(File::open(path)?) };
        let mut bytes = Vec::new();
        if source.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
            return Err(io::Error::other(format!("it has more than {FILE_BYTES_MAX} bytes")));
        }
        String::from_utf8(bytes).map_err(|_| io::Error::other("it is not UTF-8: save it with that encoding"))
    };
    let text = read().map_err(|source| Failure::ReadFile { path: path.to_owned(), source })?;
    Ok(text.trim_start_matches('\u{feff}').to_owned())
}

/// The only line of a file. Blanks may be part of a password, so they stay.
pub(crate) fn line_of(path: &Path) -> Result<String, Failure> {
    let text = text_of(path)?;
    let line = text.trim_end_matches(['\r', '\n']);
    if line.contains('\n') {
        let reason = "it has several lines, but a password or token has one".to_owned();
        return Err(Failure::BadInput { place: path.display().to_string(), reason });
    }
    Ok(line.to_owned())
}

/// Asks at the terminal without showing the answer. Standard input stays free for the command's data.
pub(crate) fn ask(what: &str) -> io::Result<String> {
    let mut terminal = File::options().read(true).write(true).open("/dev/tty")?;
    let before = tcgetattr(&terminal)?;
    let mut silent = before.clone();
    silent.local_modes = (before.local_modes - LocalModes::ECHO) | LocalModes::ECHONL;
    tcsetattr(&terminal, OptionalActions::Now, &silent)?;
    let mut answer = String::new();
    let asked = write!(terminal, "{}: ", printable(what));
    let read = asked.and_then(|()| BufReader::new((&terminal).take(TYPED_BYTES_MAX)).read_line(&mut answer));
    tcsetattr(&terminal, OptionalActions::Now, &before)?;
    read.map(|_| answer.trim_end_matches(['\r', '\n']).to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_file_loses_only_what_editors_add() {
        let read = |bytes: &[u8]| {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, bytes).unwrap();
            line_of(file.path()).map_err(|error| error.to_string())
        };
        assert_eq!(read("\u{feff} pen cil \r\n".as_bytes()).unwrap(), " pen cil ");
        for wrong in [&b"hunter2\nmore"[..], b"hunter2\xff"] {
            assert!(!read(wrong).unwrap_err().contains("hunter2"));
        }
    }
}
