//! Reports a change of rules, roles, users or quotas.

use liftbridge_client::AccessChanged;
use serde::Serialize;

use crate::failure::{Failure, warn};
use crate::output::{Output, printable};

#[derive(Debug, Serialize)]
struct ChangedView<'a> {
    changes: &'a [String],
    version: u64,
    behind: &'a [String],
}

/// Prints one line for each of the `changes`, and warns of the servers that may not use them yet.
pub(super) fn report(changed: &AccessChanged, changes: &[String], output: &mut Output) -> Result<(), Failure> {
    let view = ChangedView { changes, version: changed.version, behind: &changed.behind };
    output.result(&view, || lines(changes))?;
    warn_of_servers_behind(changed);
    Ok(())
}

pub(super) fn warn_of_servers_behind(changed: &AccessChanged) {
    if !changed.behind.is_empty() {
        warn(&format!(
            "these servers have not confirmed the change, and may still decide as before: `{}`",
            changed.behind.join("`, `")
        ));
    }
}

/// The lines as one text that is safe for a terminal.
pub(super) fn lines(lines: &[String]) -> String {
    lines.iter().map(|line| printable(line) + "\n").collect()
}
