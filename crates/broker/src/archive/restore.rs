//! Creates streams from an archive. `state` reads and `plan` checks, this file changes the cluster, and `positions`,
//! `queues`, `schemas`, `rights` and `tables` add the rest.

mod mqtt;
mod plan;
mod positions;
mod queues;
mod rights;
mod schemas;
mod source;
mod state;
mod tables;

use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ARCHIVE_LEVEL, CataloguedStream, Command, DeleteStream, SetReadonly};
use liftbridge_types::{StreamId, Timestamp};
use tokio::time::Instant;

use crate::broker::{AdminCalls, Broker};
use crate::errors::ArchiveCallError;
use crate::node::Node;
use crate::streams::{Inflow, is_half_restored};
use plan::{Plan, Planned};
use schemas::Schemas;

/// How long the answer waits for copies. They go on afterwards.
const COPY_TIMEOUT: Duration = Duration::from_secs(60);

/// What becomes of the old objects.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RestoreMode {
    /// The streams refer to them, and a pin keeps them.
    Refer,
    /// The messages are copied. The old archive is only read.
    Copy,
    /// Like `Refer`, and the old cluster stops its uploads and sweeps.
    Adopt,
    /// The streams are read-only, and follow the old cluster. The old archive is only read.
    Mount,
    /// The streams are read-only, and a pin keeps their present state.
    MountPinned,
}

impl RestoreMode {
    fn is_mount(self) -> bool {
        matches!(self, Self::Mount | Self::MountPinned)
    }
}

/// Create streams from an archive.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restore {
    /// The store.
    pub url: String,
    /// Needed to adopt an archive. Otherwise needed if the store has several, unless only one of them has the backup.
    pub cluster_id: Option<String>,
    /// `None` = a catalogue.
    pub backup: Option<String>,
    /// Later messages are left out.
    pub at: Option<Timestamp>,
    /// Names, in which `*` stands for any text. Empty = all streams, and the rights too.
    pub streams: Vec<String>,
    /// The new name, in which `%` stands for the old one.
    pub rename: Option<String>,
    /// What becomes of the old objects.
    pub mode: RestoreMode,
    /// Whether the old schemas are left out, and checked streams are created all the same.
    pub ignores_schemas: bool,
    /// Whether it is a dry run. Audit records have the names of these fields, so they stay.
    pub is_trial: bool,
}

/// The result of a restore.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Restored {
    /// The old cluster.
    pub cluster_id: String,
    /// The time of its catalogue.
    pub time: Timestamp,
    /// By their old names.
    pub streams: Vec<RestoredStream>,
    /// What the operator has to know, one line each.
    pub notes: Vec<String>,
}

/// One restored stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredStream {
    /// Its new name.
    pub name: String,
    /// The number of its partitions.
    pub partitions: u32,
    /// The number of its messages.
    pub messages: u64,
    /// Their bytes.
    pub bytes: u64,
    /// The time of the newest one.
    pub newest_time: Option<Timestamp>,
}

impl AdminCalls<'_> {
    /// Creates streams from an archive. Once it has begun to change the cluster, it goes on without its caller.
    ///
    /// # Errors
    /// When the archive cannot be read, one of the streams exists, or a checked one would lack its schemas.
    #[boxed]
    pub async fn restore(self, request: Authorized<Restore>) -> Result<Restored, ArchiveCallError> {
        let (request, node) = (request.into_request(), Arc::clone(self.node));
        self.broker.check_level(ARCHIVE_LEVEL)?;
        let mut plan = Plan::make(&node, request).await?;
        plan.streams.iter().try_for_each(|planned| self.broker.check_hides_strays(&planned.stream))?;
        let mut schemas = Schemas::plan(self.broker, &plan).await?;
        schemas.mark_other_ids(self.broker, &mut plan);
        let mut restored = plan.described();
        restored.notes.append(&mut schemas.notes);
        if !plan.request.is_trial {
            let carried_out = tokio::spawn(async move { carry_out(&node, &plan, schemas).await }).await;
            restored.notes.extend(carried_out.map_err(|error| ArchiveCallError::Unavailable(error.to_string()))??);
        }
        Ok(restored)
    }
}

/// Returns further notes.
async fn carry_out(node: &Arc<Node>, plan: &Plan, schemas: Schemas) -> Result<Vec<String>, ArchiveCallError> {
    let mode = plan.request.mode;
    if !matches!(mode, RestoreMode::Copy | RestoreMode::Mount) {
        plan.pin(node.replicas.clock.now()).await?;
    }
    let is_mount = mode.is_mount();
    // Nothing is created if these cannot be read.
    let positions = if is_mount { positions::Positions::default() } else { positions::read(plan).await? };
    // No message is readable before its schema is.
    schemas.store(&Broker::of(Arc::clone(node))).await?;
    let mut notes = Vec::new();
    // The rules come first, so that they cover the streams from their first moment.
    if plan.restores_rights() {
        notes.extend(rights::restore(node, &plan.catalogue.access).await?);
    }
    let mut ids = Vec::new();
    for planned in &plan.streams {
        ids.push(create(node, plan, &planned.stream).await.map_err(|error| {
            let name = &planned.stream.definition.name;
            ArchiveCallError::Refused(format!("the restore has stopped at `{name}`: {error}. Repeat the command"))
        })?);
    }
    notes.extend(positions.store(node, plan, &ids).await?);
    // Until here, the same request can begin anew.
    for Planned { stream, .. } in plan.streams.iter().filter(|_| !is_mount) {
        node.change_inflow(&stream.definition.name, is_copied(mode, stream).then_some(Inflow::Copy)).await?;
    }
    let mut is_adopted = false;
    if mode == RestoreMode::Adopt {
        let cluster_id = node.member.metadata.state().cluster_id().to_owned();
        let closed = plan.folder.close(&cluster_id).await;
        is_adopted = closed.is_ok();
        notes.extend(
            closed.err().map(|error| format!("the streams are restored, but the archive is not adopted: {error}")),
        );
    }
    if !is_mount {
        notes.extend(Broker::of(Arc::clone(node)).tables().restore(plan, &ids, is_adopted).await);
    }
    let copy_end = Instant::now() + COPY_TIMEOUT;
    for planned in plan.streams.iter().filter(|_| !is_mount) {
        notes.extend(finish(node, &planned.stream, copy_end).await?);
    }
    Ok(notes)
}

async fn create(node: &Arc<Node>, plan: &Plan, stream: &CataloguedStream) -> Result<StreamId, ArchiveCallError> {
    let (name, mode) = (&stream.definition.name, plan.request.mode);
    let inflow = match mode {
        RestoreMode::Mount => Inflow::Mount(plan.folder.id(), stream.id),
        RestoreMode::MountPinned => Inflow::Pinned,
        RestoreMode::Refer | RestoreMode::Copy | RestoreMode::Adopt => Inflow::Restore,
    };
    let feature_level = node.member.metadata.state().feature_level();
    let present = node.member.metadata.state().streams().get(name.as_str()).cloned();
    if let Some(half) = present.filter(|it| is_half_restored(it)) {
        let delete = DeleteStream::exactly(name.clone(), half.id, feature_level);
        node.member.agreement.reach(Command::DeleteStream(delete)).await?;
    }
    let id = node.create_with_inflow(stream.definition.clone(), inflow).await?;
    // A mount takes no messages of its own, so it needs nothing but the offsets.
    let links = node.link_service().filter(|_| !mode.is_mount());
    let values = links.map(|links| links.restored_values(stream)).unwrap_or_default();
    Broker::of(Arc::clone(node)).copy_gaps(name, id, stream, values).await?;
    node.attach((name, id), &stream.pointers, &plan.locations, is_copied(mode, stream)).await?;
    Ok(id)
}

/// Compaction needs the whole log on the disk. A mount only reads from the store.
fn is_copied(mode: RestoreMode, stream: &CataloguedStream) -> bool {
    mode == RestoreMode::Copy || !mode.is_mount() && stream.pointers.iter().any(|pointer| pointer.is_compacted)
}

/// Waits for the copy of a stream, and makes its partitions read-only that were.
async fn finish(node: &Node, stream: &CataloguedStream, copy_end: Instant) -> Result<Option<String>, ArchiveCallError> {
    let name = stream.definition.name.clone();
    let is_copying = || {
        let state = node.member.metadata.state();
        state.streams().get(name.as_str()).is_some_and(|it| Inflow::of(&it.overrides.topic_configs).is_some())
    };
    while is_copying() {
        if Instant::now() > copy_end {
            let readonly = if stream.readonly.is_empty() { "" } else { ". Make it read-only again afterwards" };
            return Ok(Some(format!(
                "`{name}` takes publishes when its copy is complete, see `partitions explain`{readonly}"
            )));
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    if !stream.readonly.is_empty() {
        let (partitions, at) = (stream.readonly.clone(), node.replicas.clock.now());
        node.member.agreement.reach(Command::SetReadonly(SetReadonly { name, partitions, readonly: true, at })).await?;
    }
    Ok(None)
}
