//! Moves and deletes groups without members.

use std::time::SystemTime;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{PartitionMove, SeekError, SeekGroup, SeekMode};
use liftbridge_gate::{Need, SeekRefusal};
use liftbridge_types::{LogPosition, Offset};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::groups::{Group, unknown_positions};
use crate::context::Caller;
use crate::parameters::Parameters;
use crate::refusal::{Code, Refusal};

/// Where a group or a queue goes on in one stream.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct MoveRequest {
    pub(crate) stream: String,
    /// `None` = all partitions.
    pub(crate) partition: Option<u32>,
    /// A position as text, or an offset as a number.
    to: Value,
    #[serde(default)]
    preview: bool,
}

/// The answer to a move.
#[derive(Serialize)]
pub(crate) struct Moved {
    partitions: Vec<MovedPartition>,
    skipped: u64,
    repeated: u64,
}

#[derive(Serialize)]
struct MovedPartition {
    partition: u32,
    from: Option<u64>,
    to: u64,
}

#[derive(Serialize)]
pub(super) struct MovedGroup {
    #[serde(flatten)]
    moved: Moved,
    protocol: &'static str,
    is_new: bool,
}

impl MoveRequest {
    pub(crate) fn position(&self) -> Result<LogPosition, Refusal> {
        let position = match &self.to {
            Value::String(text) => LogPosition::parse(text.trim(), SystemTime::now().into()).map(|it| it.position),
            number => LogPosition::parse_offset(&number.to_string()).map(LogPosition::Offset),
        };
        position.map_err(|error| Refusal::new(Code::BadBody, format!("`to`: {error}")))
    }

    pub(crate) fn mode(&self) -> SeekMode {
        if self.preview { SeekMode::DryRun } else { SeekMode::Apply }
    }
}

impl Moved {
    pub(crate) fn with_skipped(self, skipped: u64) -> Self {
        Self { skipped, ..self }
    }

    pub(crate) fn of(moves: &[PartitionMove]) -> Self {
        let row = |planned: &PartitionMove| MovedPartition {
            partition: planned.partition.get(),
            from: planned.from.map(Offset::get),
            to: planned.to.get(),
        };
        Self {
            partitions: moves.iter().map(row).collect(),
            skipped: moves.iter().map(|planned| planned.skipped).fold(0, u64::saturating_add),
            repeated: moves.iter().map(|planned| planned.repeated).fold(0, u64::saturating_add),
        }
    }
}

impl From<SeekRefusal> for Refusal {
    fn from(refusal: SeekRefusal) -> Self {
        match refusal {
            SeekRefusal::Gate(refusal) => refusal.into(),
            SeekRefusal::Seek(error) => {
                let mut refusal = Self::of_change(&error);
                if let SeekError::BeyondEnd { end, .. } = error {
                    refusal.details.end = Some(end.get());
                }
                refusal
            }
        }
    }
}

pub(super) async fn move_group(
    caller: &Caller,
    id: &str,
    mut parameters: Parameters,
    request: MoveRequest,
) -> Result<MovedGroup, Refusal> {
    caller.gate.confirm(&Need::on(Action::JoinConsumerGroup, id))?;
    let group = Group::find(caller, id, &mut parameters).await?;
    check_is_known(&group)?;
    let seek = SeekGroup {
        group: group.name.clone(),
        to: request.position()?,
        mode: request.mode(),
        partition: request.partition,
        streams: [request.stream].into(),
    };
    let moves = caller.gate.seek_group(&caller.broker, &seek).await?;
    Ok(MovedGroup { moved: Moved::of(&moves), protocol: group.protocol(), is_new: !group.exists() })
}

/// Deletes its positions in all streams.
pub(super) async fn delete(caller: &Caller, id: &str, mut parameters: Parameters) -> Result<(), Refusal> {
    let group = Group::find(caller, id, &mut parameters).await?;
    group.check_exists()?;
    // A group with members may have no position yet, and then no coordinator would refuse.
    if !group.members.is_empty() {
        return Err(Refusal::of_change(&SeekError::HasMembers(group.members.len())));
    }
    check_is_known(&group)?;
    // The gate's refusal would name the stream.
    if !group.partitions.iter().all(|it| caller.gate.sees(Resource::stream(&it.stream))) {
        return Err(Refusal::new(Code::Forbidden, "the group has a position in a stream that you may not read"));
    }
    Ok(caller.gate.delete_positions(&caller.broker, &group.name, group.partitions).await?)
}

/// Without the report of every server, a move could create a second group of the name, and a deletion could leave
/// positions behind.
fn check_is_known(group: &Group) -> Result<(), Refusal> {
    if group.is_complete { Ok(()) } else { Err(unknown_positions()) }
}
