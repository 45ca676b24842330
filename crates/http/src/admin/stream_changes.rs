//! Creates, changes, empties and deletes streams. Each change needs the rights that it needs by gRPC.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use liftbridge_auth::Action;
use liftbridge_broker::{
    AlterStream, Classified, CreateStream, DeleteStream, ErrorKind, MoveReplicas, REPLICAS_DEFAULT, ReplicaChange,
    ReplicationFactor, SetStreamReadonly, TrimStream,
};
use liftbridge_gate::Need;
use liftbridge_types::{LogPosition, StreamName, Subject};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::settings::parse_changes;
use super::stream_jobs;
use crate::context::Caller;
use crate::refusal::{Code, Refusal, quoted};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewStream {
    name: String,
    /// `None` = the name.
    subject: Option<String>,
    partitions: Option<NonZeroU32>,
    /// `None` = three, or every server of a smaller cluster.
    replicas: Option<NonZeroU32>,
    #[serde(default)]
    settings: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Alteration {
    #[serde(default)]
    settings: BTreeMap<String, Value>,
    partitions: Option<NonZeroU32>,
    replicas: Option<NonZeroU32>,
    readonly: Option<bool>,
}

#[derive(Serialize)]
pub(super) struct CreatedStream {
    name: String,
    partition_count: u32,
    replicas: u32,
}

#[derive(Serialize)]
pub(super) struct EmptiedStream {
    /// The number of messages.
    removed: u64,
    /// The unfinished jobs among them. `None` if they could not be counted.
    unfinished_jobs: Option<u64>,
}

/// The texts of these errors are those of the Go server, which name no stream.
fn refused(name: &str, error: &(impl Classified + ToString)) -> Refusal {
    match error.class().kind {
        ErrorKind::NotFound => Refusal::no_stream(name),
        ErrorKind::Exists => Refusal::new(Code::Conflict, format!("the stream {} exists", quoted(name))),
        _ => Refusal::of_change(error),
    }
}

pub(super) async fn create(Caller { broker, gate }: &Caller, new: NewStream) -> Result<CreatedStream, Refusal> {
    let wrong =
        |field, error: &dyn ToString| Refusal::new(Code::BadBody, format!("`{field}`: {:.300}", error.to_string()));
    let name = StreamName::new(&new.name).map_err(|error| wrong("name", &error))?;
    let subject = Subject::new(new.subject.as_ref().unwrap_or(&new.name)).map_err(|error| wrong("subject", &error))?;
    if !subject.is_reachable() {
        return Err(wrong("subject", &"no message can match a subject with something behind its `>`"));
    }
    let overrides = parse_changes(new.settings)?.for_new_stream();
    let replicas = match new.replicas {
        Some(count) => count.get(),
        None => broker.streams().default_replicas(REPLICAS_DEFAULT).await,
    };
    let partitions = new.partitions.map_or(1, NonZeroU32::get);
    let replication_factor = ReplicationFactor::Count(replicas);
    let create = CreateStream { name, subject, group: None, partitions, replication_factor, overrides };
    gate.change(create, |it| broker.streams().create_stream(it)).await?.map_err(|error| refused(&new.name, &error))?;
    Ok(CreatedStream { name: new.name, partition_count: partitions, replicas })
}

/// The parts are changed one after the other. A part that is as wanted is left out, so a client can repeat the request.
/// A refusal ends it. So partitions, which stay, come late, and settings, which can delete messages, even later.
pub(super) async fn alter(Caller { broker, gate }: &Caller, name: &str, wanted: Alteration) -> Result<(), Refusal> {
    let streams = broker.streams();
    let changes = parse_changes(wanted.settings)?;
    let is_altered = !changes.is_empty();
    let mut actions = Vec::new();
    if wanted.replicas.is_some() {
        actions.push(Action::MoveReplicas);
    }
    if is_altered || wanted.partitions.is_some() {
        actions.push(Action::AlterStream);
    }
    if wanted.readonly.is_some() {
        actions.push(Action::SetStreamReadonly);
    }
    if actions.is_empty() {
        return Err(Refusal::new(Code::BadBody, "name a change: `settings`, `partitions`, `replicas` or `readonly`"));
    }
    // All rights come first, so that a missing one leaves no stream half changed.
    for action in actions {
        gate.confirm(&Need::on(action, name))?;
    }

    let stream = broker.kafka().awaited_stream(name).await.ok_or_else(|| Refusal::no_stream(name))?;
    if let Some(count) = wanted.replicas.map(NonZeroU32::get).filter(|count| *count != stream.replica_count) {
        let change =
            MoveReplicas { change: ReplicaChange::OfStream { stream: name.to_owned(), count }, is_dry_run: false };
        gate.change(change, |it| broker.admin().move_replicas(it)).await?.map_err(|it| refused(name, &it))?;
    }
    if let Some(partitions) =
        wanted.partitions.map(NonZeroU32::get).filter(|it| *it as usize != stream.partitions.len())
    {
        let add = streams.request_partitions(name.to_owned(), partitions);
        gate.change(add, |it| streams.add_partitions(it)).await?.map_err(|it| refused(name, &it))?;
    }
    if is_altered {
        let alter = AlterStream { name: name.to_owned(), changes: changes.set, unset: changes.unset };
        gate.change(alter, |it| streams.alter_stream(it)).await?.map_err(|it| refused(name, &it))?;
    }
    if let Some(readonly) = wanted.readonly {
        let set = SetStreamReadonly { name: name.to_owned(), partitions: Vec::new(), readonly };
        gate.change(set, |it| streams.set_stream_readonly(it)).await?.map_err(|it| refused(name, &it))?;
    }
    Ok(())
}

pub(super) async fn empty(caller: &Caller, name: &str) -> Result<EmptiedStream, Refusal> {
    let Caller { broker, gate } = caller;
    // A queue that cannot be read must not keep an operator from freeing the disk.
    let may_count = gate.may(Need::on(Action::FetchMetadata, name));
    let jobs = if may_count { stream_jobs::count(caller, name).await.ok() } else { None };
    let trim = TrimStream { name: name.to_owned(), partition: None, before: LogPosition::End };
    let moves = gate.change(trim, |it| broker.admin().trim_stream(it)).await?.map_err(|it| refused(name, &it))?;
    let removed = moves.iter().map(|moved| moved.skipped).fold(0, u64::saturating_add);
    Ok(EmptiedStream { removed, unfinished_jobs: jobs.map(|jobs| jobs.total()) })
}

pub(super) async fn delete(Caller { broker, gate }: &Caller, name: &str) -> Result<(), Refusal> {
    let deleted = gate.change(DeleteStream { name: name.to_owned() }, |it| broker.streams().delete_stream(it)).await?;
    deleted.map_err(|it| refused(name, &it))
}
