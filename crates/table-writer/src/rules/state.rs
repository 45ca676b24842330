//! What a writer needs to go on with a table. It is a property in each `metadata.json`.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use liftbridge_tables::iceberg::{Day, TableColumns, TableMetadata};
use liftbridge_types::{LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

const PROPERTY: &str = "liftbridge.state";
const FORMAT: u32 = 1;

/// The state of a table's writer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableState {
    format: u32,
    pub(crate) columns: TableColumns,
    /// By partition. A partition beyond the last one begins at offset 0.
    pub positions: Vec<Position>,
    /// How many rows with an error the table has ever got.
    pub undecoded_rows: u64,
    /// How many rows it has ever got with a value in `_rest`.
    #[serde(default)]
    pub rows_with_rest: u64,
    /// The offsets that were skipped, or removed before the table read them.
    pub missed_offsets: u64,
    /// The offsets that it has read again, because the log had lost their first messages.
    pub reused_offsets: u64,
    /// The days that may have small files left to join.
    pub(crate) open_days: BTreeSet<Day>,
}

/// Where a table goes on reading a partition.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Position {
    next: u64,
    /// The epoch of the leader that has given the messages before. A later leader may lack them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    leader_epoch: Option<u64>,
}

impl Position {
    pub(crate) fn new(next: Offset, leader_epoch: Option<LeaderEpoch>) -> Self {
        Self { next: next.get(), leader_epoch: leader_epoch.map(LeaderEpoch::get) }
    }

    /// The offset of the next message.
    pub fn next(self) -> Offset {
        Offset::new(self.next)
    }

    pub(crate) fn leader_epoch(self) -> Option<LeaderEpoch> {
        self.leader_epoch.map(LeaderEpoch::new)
    }
}

impl TableState {
    /// The state of a table that begins at these offsets.
    pub(crate) fn new(starts: &BTreeMap<PartitionId, Offset>) -> Self {
        let mut state = Self {
            format: FORMAT,
            columns: TableColumns::default(),
            positions: Vec::new(),
            undecoded_rows: 0,
            rows_with_rest: 0,
            missed_offsets: 0,
            reused_offsets: 0,
            open_days: BTreeSet::new(),
        };
        starts.iter().for_each(|(partition, start)| state.set(*partition, Position::new(*start, None)));
        state
    }

    /// The state that a `metadata.json` has.
    ///
    /// # Errors
    /// Says what is wrong with it.
    pub fn of(metadata: &TableMetadata) -> Result<Self, String> {
        let text = metadata.properties.get(PROPERTY).ok_or_else(|| format!("it lacks the property `{PROPERTY}`"))?;
        let state: Self = serde_json::from_str(text).map_err(|error| format!("`{PROPERTY}`: {error}"))?;
        if state.format == FORMAT { Ok(state) } else { Err(format!("`{PROPERTY}` has format {}", state.format)) }
    }

    /// Puts it into a `metadata.json`, and makes its columns the current schema.
    pub fn store_in(&mut self, metadata: &mut TableMetadata) {
        metadata.set_columns(&mut self.columns);
        let text = serde_json::to_string(self).expect("texts, numbers and lists are always JSON");
        metadata.properties.insert(PROPERTY.to_owned(), text);
    }

    pub(crate) fn position(&self, partition: PartitionId) -> Position {
        self.positions.get(partition.get() as usize).copied().unwrap_or_default()
    }

    pub(crate) fn set(&mut self, partition: PartitionId, position: Position) {
        let index = partition.get() as usize;
        self.positions.resize(self.positions.len().max(index + 1), Position::default());
        self.positions[index] = position;
    }

    /// Goes back, because the log no longer has the messages from `end` on. Returns how far.
    pub(crate) fn go_back(&mut self, partition: PartitionId, end: Offset, leader_epoch: Option<LeaderEpoch>) -> u64 {
        let next = self.position(partition).next();
        self.set(partition, Position::new(next.min(end), leader_epoch));
        self.reused_offsets = self.reused_offsets.saturating_add(next.since(end));
        next.since(end)
    }

    /// Goes on in a restored stream whose partitions have these ends. Its leader epochs mean nothing there.
    pub(crate) fn follow_restore(&mut self, end_of: impl Fn(PartitionId) -> Offset) {
        for partition in (0..).map_while(PartitionId::from_wire).take(self.positions.len()) {
            self.go_back(partition, end_of(partition), None);
        }
    }

    /// Skips to where an operator has said, unless the table has passed that. `count` tells how many of some offsets
    /// can have had a message.
    pub(crate) fn skip(&mut self, partition: PartitionId, to: Offset, count: impl FnOnce(Range<Offset>) -> u64) {
        let next = self.position(partition).next();
        // A skip to the present position forgets its leader epoch. That ends a wait for damage before it.
        if next <= to {
            self.missed_offsets = self.missed_offsets.saturating_add(count(next..to));
            self.set(partition, Position::new(to, None));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn offsets(all: &[u64]) -> BTreeMap<PartitionId, Offset> {
        (0..).map_while(PartitionId::from_wire).zip(all.iter().copied().map(Offset::new)).collect()
    }

    #[test]
    fn a_restore_goes_back_only_where_the_log_is_shorter() {
        let mut state = TableState::new(&offsets(&[10, 20, 5]));
        let ends = offsets(&[15, 12]);
        state.follow_restore(|partition| ends.get(&partition).copied().unwrap_or_default());
        assert_eq!(state.positions, TableState::new(&offsets(&[10, 12, 0])).positions);
        assert_eq!((state.reused_offsets, state.missed_offsets), (13, 0));
    }

    #[test]
    fn a_skip_never_goes_back() {
        let mut state = TableState::new(&offsets(&[10]));
        for to in [7, 14, 14] {
            state.skip(PartitionId::default(), Offset::new(to), |skipped| skipped.end.since(skipped.start));
        }
        assert_eq!((state.positions[0].next().get(), state.missed_offsets), (14, 4));
    }

    #[test]
    fn the_stored_form_is_pinned() {
        let mut state = TableState::new(&offsets(&[10, 0]));
        state.set(PartitionId::default(), Position::new(Offset::new(11), Some(LeaderEpoch::new(3))));
        state.open_days.insert(Day(20_000));
        let mut metadata = TableMetadata::new(String::new(), String::new(), &mut state.columns);
        state.store_in(&mut metadata);
        let text = &metadata.properties[PROPERTY];
        assert!(
            text.starts_with(
                r#"{"format":1,"columns":{"version":0,"fields":[],"large_integers":[],"ids":[{"parent":0,"#
            )
        );
        assert!(text.ends_with(concat!(
            r#""positions":[{"next":11,"leader_epoch":3},{"next":0}],"#,
            r#""undecoded_rows":0,"rows_with_rest":0,"missed_offsets":0,"reused_offsets":0,"open_days":[20000]}"#
        )));
        assert_eq!(TableState::of(&metadata), Ok(state));
    }
}
