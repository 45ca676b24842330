//! Deletes the objects of a table that no snapshot needs, and all objects of a deleted table.

use std::sync::Arc;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_metadata_raft::{Table, TableObject, TableObjectKind};

use crate::objects::{Objects, REQUESTS_AT_ONCE};
use crate::rules::sweeping::{Missing, Unneeded};
use crate::shared::Shared;
use crate::trouble::Trouble;

/// A table at a moment when its writer knew it, and was not changing it. What was unneeded then stays so. A sweep can
/// therefore run beside later rounds, and even after another writer has taken over.
#[derive(Clone, Debug)]
pub(crate) struct Settled {
    pub(crate) table: Arc<Table>,
    pub(crate) next_object: TableObject,
}

/// One sweep. It deletes nothing unless it has read every list and every manifest.
///
/// Returns the last object that another writer has stored.
pub(crate) async fn sweep(
    shared: &Shared,
    settled: Settled,
    unneeded: &mut Unneeded,
) -> Result<Option<TableObject>, Trouble> {
    let Some(metadata) = settled.table.metadata() else { return Ok(None) };
    let _turn = shared.sweep_turn(settled.table.creator.as_ref()).await;
    let objects = Objects::of(&shared.broker, settled.table)?;
    let stored = objects.all().await?;
    let needed = objects.needed_by(metadata, &stored).await?;
    let due = unneeded.note(&stored, &needed, settled.next_object, shared.uptime());
    let due = due.map_err(|Missing(object)| Trouble::of_loss(&objects.table.path_of(object), "missing"))?;
    delete(&objects, due).await?;
    let own = settled.next_object;
    Ok(stored.iter().rfind(|object| object.epoch < own.epoch || object.salt != own.salt).copied())
}

/// Deletes all objects of a deleted table.
pub(crate) async fn remove_all(shared: &Shared, table: Arc<Table>) -> Result<(), Trouble> {
    let _turn = shared.sweep_turn(table.creator.as_ref()).await;
    let objects = Objects::of(&shared.broker, table)?;
    delete(&objects, objects.folder.objects().await?).await
}

async fn delete(objects: &Objects, due: Vec<TableObject>) -> Result<(), Trouble> {
    // An engine without the catalog takes the newest `metadata.json`, which must not outlive its files.
    let (first, later): (Vec<_>, Vec<_>) = due.into_iter().partition(|object| object.kind == TableObjectKind::Metadata);
    for part in [first, later].into_iter().filter(|part| !part.is_empty()) {
        objects.broker.tables().check_archive().await?;
        let deletions = stream::iter(part).map(|object| objects.folder.delete(object));
        deletions.buffered(REQUESTS_AT_ONCE).try_collect::<()>().await?;
    }
    Ok(())
}
