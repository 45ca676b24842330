//! Asks the user for confirmation before a command does something that cannot be undone.

use std::io::{self, BufRead, IsTerminal};

use crate::failure::Failure;
use crate::output::{note, to_stderr};

/// For commands that a script may run only with `--yes`.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct ConfirmationArguments {
    /// Do not ask first. Needed where no user can answer, as in a script.
    #[arg(long)]
    yes: bool,
}

/// For commands that scripts ran before there was a question.
#[derive(Clone, Copy, Debug, clap::Args)]
pub(crate) struct TerminalConfirmationArguments {
    /// Do not ask first. Without a terminal, as in most scripts, there is no question.
    #[arg(long)]
    yes: bool,
}

/// `--yes` for a command that removes or moves something and has never asked. A question would stop the scripts that
/// run it at a terminal, and users should not have to remember which commands take the flag.
pub(crate) fn optional_yes() -> clap::Arg {
    clap::Arg::new("yes").long("yes").action(clap::ArgAction::SetTrue).help("Not needed: this command does not ask")
}

impl ConfirmationArguments {
    /// Whether the user has not confirmed yet.
    pub(crate) fn asks(self) -> bool {
        !self.yes
    }

    /// Like [`Self::confirm`], after it has shown the `plan` on standard error.
    pub(crate) fn confirm_after(self, plan: &str, deed: &str) -> Result<(), Failure> {
        note!("{plan}");
        self.confirm(deed)
    }

    /// Returns an error unless the user confirms `deed`, with `--yes` or by answering the question.
    pub(crate) fn confirm(self, deed: &str) -> Result<(), Failure> {
        if self.yes {
            return Ok(());
        }
        if !io::stdin().is_terminal() {
            return Err(Failure::Usage(format!("to {deed} without being asked, say --yes")));
        }
        ask(deed)
    }
}

impl TerminalConfirmationArguments {
    /// Asks the user to confirm `deed` if the command runs at a terminal, and returns an error if the user does not.
    /// Without a terminal it does not ask.
    pub(crate) fn confirm(self, deed: &str) -> Result<(), Failure> {
        let has_user = io::stdin().is_terminal() && io::stderr().is_terminal();
        if self.yes || !has_user { Ok(()) } else { ask(deed) }
    }
}

fn ask(deed: &str) -> Result<(), Failure> {
    // If standard error is closed, the user cannot see the question, so an answer would not count.
    to_stderr(&format!("{deed}? This cannot be undone. [y/N] "));
    let mut answer = String::new();
    let read = io::stdin().lock().read_line(&mut answer);
    if read.is_ok() && is_yes(&answer) { Ok(()) } else { Err(Failure::NotConfirmed) }
}

fn is_yes(answer: &str) -> bool {
    matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_clear_yes_is_one() {
        assert!(["y\n", "Yes\n", " YES "].into_iter().all(is_yes));
        assert!(!["", "\n", "n\n", "yep\n", "no, yes\n"].into_iter().any(is_yes));
    }
}
