//! `schemas ambiguous`: the ids under which clients mean different nested messages by one index.

use liftbridge_client::Client;
use liftbridge_schemas::ambiguous_messages;
use serde::Serialize;

use super::registry::Registry;
use crate::failure::Failure;
use crate::output::{Output, table};

#[derive(Debug, Serialize)]
struct AmbiguousView {
    id: i32,
    subject: String,
    version: u32,
    messages: Vec<String>,
}

pub(super) async fn list(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let registry = Registry::Own(client);
    let mut views = Vec::new();
    for at in registry.versions().await?.into_keys() {
        let Some(schema) = registry.schema(&at).await? else { continue };
        let messages = Vec::from_iter(ambiguous_messages(&schema.definition).into_iter().map(str::to_owned));
        if !messages.is_empty() {
            views.push(AmbiguousView { id: schema.id, subject: at.subject, version: at.version, messages });
        }
    }
    let cells =
        |it: &AmbiguousView| vec![it.id.to_string(), it.subject.clone(), it.version.to_string(), it.messages.join(",")];
    output.result(&views, || table(&["ID", "SUBJECT", "VERSION", "MESSAGES"], views.iter().map(cells)))
}
