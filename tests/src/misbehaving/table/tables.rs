//! Scripts that read an Iceberg table.

use super::FEW;
use crate::misbehaving::requests::Sender;
use crate::misbehaving::script::Script;
use crate::misbehaving::tables::{LOAD_PATH, SAMPLES, TableFile};

/// A client without a login has no token either.
pub(super) fn unread_files(sender: &Sender) -> Script {
    let TableFile { path, token } = &sender.table_file;
    let token = if sender.login.is_some() { token } else { "anonymous" };
    let requests =
        ["bytes=0-", "bytes=4-"].map(|range| sender.get(path, &[("x-amz-security-token", token), ("range", range)]));
    Script { repeats: FEW, ..Script::new(sender.scale.connections, requests) }.deaf()
}

/// Each load signs a token, and reads the store.
pub(super) fn unread_loads(sender: &Sender) -> Script {
    Script::new(sender.scale.connections, [sender.get(LOAD_PATH, &[])]).in_all(sender.scale.calls).deaf()
}

/// Each description parses the table's metadata.
pub(super) fn unread_descriptions(sender: &Sender) -> Script {
    let request = sender.get(&format!("/v1/tables/{SAMPLES}"), &[]);
    Script::new(sender.scale.connections, [request]).in_all(sender.scale.calls).deaf()
}
