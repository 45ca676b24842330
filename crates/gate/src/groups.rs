//! An operator's changes of consumer groups. They skip or repeat a team's work, so each one has an audit record.

use std::fmt::Write as _;

use futures_util::{StreamExt as _, TryStreamExt as _, stream};
use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_broker::{Broker, CursorError, MoveKafkaGroup, SetCursor, cursor_for_next, next_of_cursor};
use liftbridge_types::group_of_cursor;

use crate::caller::Caller;
use crate::needs::{Change, Need, NeedsRights};
use crate::refusal::Refusal;

/// How many cursors of a group are set at once.
const CURSORS_AT_ONCE: usize = 32;

/// The audit log cuts a longer list of positions.
const POSITIONS_BYTES_MAX: usize = 2200;

/// What an operator does to a group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum GroupChange {
    /// Sets positions.
    Move,
    /// Deletes positions.
    DeletePositions,
    /// Deletes the group with all its positions.
    Delete,
}

/// Where a group goes on in one partition.
#[derive(Clone, Copy, Debug)]
pub struct NewPosition<'a> {
    /// The stream.
    pub stream: &'a str,
    /// The partition.
    pub partition: i32,
    /// The offset of the next message. `None` if the position is deleted.
    pub next: Option<i64>,
}

/// A change that Kafka's listener carries out. The listener checks the right to each topic.
#[derive(Clone, Debug)]
pub struct ChangeKafkaGroup<'a> {
    group: &'a str,
    change: GroupChange,
    positions: String,
}

impl<'a> ChangeKafkaGroup<'a> {
    /// A change that gives a group these positions.
    pub fn new<'b>(group: &'a str, change: GroupChange, positions: impl IntoIterator<Item = NewPosition<'b>>) -> Self {
        Self { group, change, positions: positions_text(positions) }
    }
}

impl GroupChange {
    fn of<'a>(mut positions: impl Iterator<Item = NewPosition<'a>>) -> Self {
        if positions.all(|position| position.next.is_none()) { Self::DeletePositions } else { Self::Move }
    }

    const fn call(self) -> &'static str {
        match self {
            Self::Move => "MoveGroup",
            Self::DeletePositions => "DeleteGroupPositions",
            Self::Delete => "DeleteGroup",
        }
    }

    const fn action(self) -> Action {
        match self {
            Self::Move => Action::JoinConsumerGroup,
            Self::DeletePositions | Self::Delete => Action::LeaveConsumerGroup,
        }
    }
}

impl NeedsRights for ChangeKafkaGroup<'_> {
    fn need(&self) -> Need<'_> {
        Need::on(self.change.action(), self.group)
    }

    fn call(&self) -> &'static str {
        self.change.call()
    }
}

impl Change for ChangeKafkaGroup<'_> {
    fn details(&self) -> String {
        format!("protocol=kafka{}", self.positions)
    }
}

fn positions_of(request: &MoveKafkaGroup) -> impl Iterator<Item = NewPosition<'_>> {
    request.moves.iter().map(|it| NewPosition {
        stream: &it.stream,
        partition: it.partition,
        next: it.offset.map(|offset| offset.get().cast_signed()),
    })
}

fn change_of(request: &MoveKafkaGroup) -> GroupChange {
    if request.moves.is_empty() { GroupChange::Move } else { GroupChange::of(positions_of(request)) }
}

/// The same rights as for Kafka's `OffsetCommit` and `OffsetDelete`.
impl NeedsRights for MoveKafkaGroup {
    fn need(&self) -> Need<'_> {
        Need::on(change_of(self).action(), &self.group)
    }

    fn call(&self) -> &'static str {
        change_of(self).call()
    }

    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let deletes = self.moves.iter().any(|it| it.offset.is_none());
        let deletion = deletes.then(|| Need::on(Action::LeaveConsumerGroup, &self.group));
        let reads = self.moves.iter().map(|it| Need::on(Action::Subscribe, &it.stream));
        [self.need()].into_iter().chain(deletion).chain(reads)
    }
}

impl Change for MoveKafkaGroup {
    fn details(&self) -> String {
        format!("protocol=kafka{}", positions_text(positions_of(self)))
    }
}

/// Sets or deletes the cursors of one of Liftbridge's own groups.
struct ResetCursors<'a> {
    group: &'a str,
    cursors: Vec<SetCursor>,
}

impl ResetCursors<'_> {
    fn positions(&self) -> impl Iterator<Item = NewPosition<'_>> {
        self.cursors.iter().map(|cursor| NewPosition {
            stream: &cursor.name.stream,
            partition: cursor.name.partition,
            next: next_of_cursor(cursor.position).map(|next| next.get().try_into().unwrap_or(i64::MAX)),
        })
    }
}

impl NeedsRights for ResetCursors<'_> {
    fn need(&self) -> Need<'_> {
        Need::on(Action::JoinConsumerGroup, self.group)
    }

    fn call(&self) -> &'static str {
        GroupChange::of(self.positions()).call()
    }

    fn needs(&self, by_file: bool) -> impl Iterator<Item = Need<'_>> {
        self.cursors.iter().flat_map(move |cursor| cursor.needs(by_file))
    }
}

impl Change for ResetCursors<'_> {
    fn details(&self) -> String {
        format!("protocol=liftbridge{}", positions_text(self.positions()))
    }
}

impl Change for SetCursor {
    fn details(&self) -> String {
        let offset =
            if self.position == cursor_for_next(None) { "deleted".to_owned() } else { self.position.to_string() };
        format!("partition={} offset={offset} cursor={:.200}", self.name.partition, self.name.cursor)
    }
}

impl Caller {
    /// Sets or deletes a cursor. A reader's commit is data, and an operator's request is a change.
    ///
    /// # Errors
    /// See [`Self::change`].
    #[boxed]
    pub async fn set_cursor(&self, broker: &Broker, set: SetCursor) -> Result<Result<(), CursorError>, Refusal> {
        let carry_out = |request| broker.cursors().set_cursor(request);
        match group_of_cursor(&set.name.cursor) {
            // Members never delete a position.
            Some(group) if set.reset || set.position == cursor_for_next(None) => {
                let group = group.to_owned();
                Box::pin(self.reset_group(broker, &group, vec![set])).await
            }
            None if set.reset => Box::pin(self.change(set, carry_out)).await,
            _ => Ok(carry_out(self.admit(set)?).await),
        }
    }

    /// Sets or deletes cursors of a group without members. The rights for all are checked before the first one.
    ///
    /// # Errors
    /// See [`Self::change`].
    pub(crate) async fn reset_group(
        &self,
        broker: &Broker,
        group: &str,
        cursors: Vec<SetCursor>,
    ) -> Result<Result<(), CursorError>, Refusal> {
        let set = |cursor| broker.cursors().set_cursor(Authorized::by_gate(cursor, self.owner()));
        let set_all = |request: Authorized<ResetCursors<'_>>| {
            stream::iter(request.into_request().cursors).map(set).buffer_unordered(CURSORS_AT_ONCE).try_collect()
        };
        self.change(ResetCursors { group, cursors }, set_all).await
    }
}

/// For example ` stream=orders 0=17 1=deleted`.
fn positions_text<'a>(positions: impl IntoIterator<Item = NewPosition<'a>>) -> String {
    let mut text = String::new();
    let mut last_stream = None;
    for NewPosition { stream, partition, next } in positions {
        if text.len() > POSITIONS_BYTES_MAX {
            break;
        }
        // Writing to a string cannot fail.
        if last_stream.replace(stream) != Some(stream) {
            let _ = write!(text, " stream={stream:.200}");
        }
        let _ = match next {
            Some(offset) => write!(text, " {partition}={offset}"),
            None => write!(text, " {partition}=deleted"),
        };
    }
    text
}
