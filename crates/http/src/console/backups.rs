//! The backups in the object store.

use liftbridge_auth::Action;
use liftbridge_broker::{Backup, ChangeArchive};
use liftbridge_ingest_formats::time_text;
use liftbridge_types::Timestamp;
use serde_json::{Value, json};

use super::call::{Call, failed};
use crate::refusal::Refusal;

/// The newest first.
pub(super) async fn list(call: &Call<'_>) -> Result<Value, Refusal> {
    let backups = call.broker.admin().list_backups(&call.ask(Action::ManageArchive)?).await.map_err(failed)?;
    let rows =
        call.page(backups.iter().rev())?.map(|Backup { name, time, streams, messages, bytes, master_keys, remark }| {
            json!({
                "name": name,
                // The pin of restored streams has no time.
                "time": (*time != Timestamp::EPOCH).then(|| time_text(*time)),
                "streams": streams,
                "messages": messages.to_string(),
                "bytes": bytes,
                "keys": master_keys,
                "remark": remark,
            })
        });
    Ok(json!({ "count": backups.len(), "rows": Vec::from_iter(rows) }))
}

pub(super) async fn create(Call { broker, caller, .. }: &Call<'_>, name: &str) -> Result<(), Refusal> {
    let change = ChangeArchive::CreateBackup(name.to_owned());
    caller.change(change, |it| broker.admin().create_backup(it, name)).await?.map(drop).map_err(failed)
}

pub(super) async fn delete(Call { broker, caller, .. }: &Call<'_>, name: &str) -> Result<(), Refusal> {
    let change = ChangeArchive::DeleteBackup(name.to_owned());
    caller.change(change, |it| broker.admin().delete_backup(it, name)).await?.map_err(failed)
}
