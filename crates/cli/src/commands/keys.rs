//! `keys`: the master keys with which servers encrypt their files.

use std::collections::BTreeSet;

use clap::Subcommand;
use liftbridge_client::{Client, KeysChange, ServerKeys};
use serde::Serialize;

use super::backup;
use crate::failure::Failure;
use crate::output::{Output, note, printable, table};

#[derive(Clone, Copy, Debug, Subcommand)]
pub(crate) enum KeysCommand {
    /// Show the master keys of every server, and how many files take which.
    List,
    /// Have every server read its master keys again, and use the last one for new files.
    Rotate,
    /// Switch all files from older master keys to the current one. No message is rewritten.
    Rewrap,
}

#[derive(Debug, Serialize)]
struct KeyRow {
    server: String,
    key: String,
    /// Whether the server uses the key for new files.
    current: bool,
    /// Whether the server has the key.
    given: bool,
    files: u64,
}

pub(super) async fn run(command: KeysCommand, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let change = match command {
        KeysCommand::List => KeysChange::Nothing,
        KeysCommand::Rotate => KeysChange::ReadAgain,
        KeysCommand::Rewrap => KeysChange::Rewrap,
    };
    let (mut rows, mut troubles) = (Vec::new(), Vec::new());
    for told in client.master_keys(change).await? {
        match told {
            Ok(keys) => {
                troubles.extend(keys.failures.iter().map(|failure| format!("server `{}`: {failure}", keys.server)));
                rows.extend(rows_of(&keys));
            }
            Err(error) => troubles.push(error.to_string()),
        }
    }
    output.result(&rows, || table(&["SERVER", "KEY", "STATE", "FILES"], rows.iter().map(KeyRow::cells)))?;
    warn_of_archive(client, &rows).await;
    if troubles.is_empty() { Ok(()) } else { Err(Failure::Keys { troubles: troubles.join("; ") }) }
}

/// A key that no file takes any more looks as if it could be removed.
async fn warn_of_archive(client: &Client, rows: &[KeyRow]) {
    let older = BTreeSet::from_iter(rows.iter().filter(|row| !row.current).map(|row| &row.key));
    if older.is_empty() {
        return;
    }
    let Some(backups) = backup::listed_soon(client).await else { return };
    for key in older {
        let names = backup::names(backups.iter().filter(|backup| backup.master_keys.contains(key)));
        let key = printable(key);
        note!("`archive upload` switches archived messages to the current key. Earlier catalogues still need `{key}`");
        if let Some(names) = names {
            note!("these backups need `{key}`: {names}");
        }
    }
}

/// One row for each key that the server has, or that its files need.
fn rows_of(keys: &ServerKeys) -> Vec<KeyRow> {
    let missing = keys.in_use.keys().filter(|id| !keys.master_keys.contains(id));
    let row = |id: &String| KeyRow {
        server: keys.server.clone(),
        key: id.clone(),
        current: keys.master_keys.last() == Some(id),
        given: keys.master_keys.contains(id),
        files: keys.in_use.get(id).copied().unwrap_or_default(),
    };
    keys.master_keys.iter().chain(missing).map(row).collect()
}

impl KeyRow {
    fn cells(&self) -> Vec<String> {
        let state = match (self.current, self.given) {
            (true, _) => "current",
            (false, true) => "older",
            (false, false) => "missing",
        };
        vec![self.server.clone(), self.key.clone(), state.to_owned(), self.files.to_string()]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_that_files_take_and_the_server_lacks_are_listed_as_missing() {
        let keys = ServerKeys {
            server: "a".to_owned(),
            master_keys: vec!["old".to_owned(), "new".to_owned()],
            in_use: [("lost".to_owned(), 3), ("new".to_owned(), 1)].into(),
            rewrapped: 0,
            failures: Vec::new(),
        };
        let rows: Vec<Vec<String>> = rows_of(&keys).iter().map(KeyRow::cells).collect();
        assert_eq!(rows, [["a", "old", "older", "0"], ["a", "new", "current", "1"], ["a", "lost", "missing", "3"]]);
    }
}
