//! The rules about Iceberg tables. Most judge each commit that a server shows. Two need a cluster at rest.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use liftbridge_metadata_raft::{Table, TableObject, TableObjectKind};
use liftbridge_tables::iceberg::Day;
use liftbridge_types::{Offset, Timestamp};
use serde_json::Value;

use super::Verdict;
use crate::cluster::bucket::Objects;
use crate::cluster::server::BEGINNING;
use crate::cluster::tables::{FileRow, SnapshotView, TableView};

/// The most small files of one day with the same columns, once the writer has had its time.
const SMALL_FILES_MAX: usize = 24;
/// The clocks of this world begin a few seconds before this time. No run lasts until the next day is due to be dropped.
const MIDNIGHT: Timestamp = BEGINNING;

/// What the log of one partition has had.
#[derive(Debug, Default)]
pub(in crate::cluster) struct Committed<'a> {
    pub(in crate::cluster) values: BTreeMap<Offset, &'a [u8]>,
    /// Some replica has removed the messages before this offset.
    pub(in crate::cluster) removed_end: Offset,
    pub(in crate::cluster) times: BTreeMap<Offset, Timestamp>,
}

/// What the rules remember of a table.
#[derive(Debug, Default)]
pub(in crate::cluster) struct TableRules {
    /// The highest epoch so far, and the newest `metadata.json` at that time.
    epoch: u64,
    newest: Option<TableObject>,
    /// The name and the type of each field id.
    fields: BTreeMap<i64, (String, Value)>,
    /// The sequence number of the last snapshot that was judged.
    judged: u64,
    /// Whether the day before midnight may have been dropped or passed over.
    may_have_dropped: bool,
}

impl TableRules {
    /// Rule 4: a former writer commits nothing. Returns the `metadata.json` if it is a new one.
    pub(in crate::cluster) fn on_state(&mut self, table: &Table) -> Result<Option<TableObject>, String> {
        let known_epoch = std::mem::replace(&mut self.epoch, table.progress.epoch);
        let Some(new) = table.metadata().filter(|object| Some(*object) != self.newest) else { return Ok(None) };
        if new.epoch < known_epoch || Some(new) < self.newest {
            return Err(format!("a former writer has committed {new} in epoch {known_epoch}"));
        }
        self.newest = Some(new);
        Ok(Some(new))
    }

    /// Rules 2 and 5, for the snapshots that are new in a commit.
    pub(in crate::cluster) fn on_commit(&mut self, table: &Table, view: &TableView) -> Verdict {
        view.metadata.schemas().iter().try_for_each(|schema| self.check_fields(schema))?;
        let keep = table.settings.keep;
        let updated_at = table.progress.contents.as_ref().map_or(Timestamp::EPOCH, |contents| contents.updated_at);
        self.may_have_dropped |= keep.is_some_and(|keep| updated_at.plus(CLOCK_TOLERANCE).minus(keep) >= MIDNIGHT);
        for (position, new) in
            view.snapshots.iter().enumerate().filter(|(_, it)| it.snapshot.sequence_number > self.judged)
        {
            if let Some(parent) = position.checked_sub(1).map(|before| &view.snapshots[before]) {
                check_change(parent, new, keep)?;
            }
            check_summaries(new)?;
        }
        self.judged = view.snapshots.last().map_or(0, |newest| newest.snapshot.sequence_number);
        Ok(())
    }

    /// Rule 5: field ids keep their meaning, and types change only as Iceberg allows.
    fn check_fields(&mut self, schema: &Value) -> Verdict {
        for field in schema["fields"].as_array().into_iter().flatten() {
            let id = field["id"].as_i64().ok_or("a field has no id")?;
            let name = field["name"].as_str().unwrap_or_default();
            let (known_name, known_type) = self.fields.entry(id).or_insert((name.to_owned(), field["type"].clone()));
            if known_name != name {
                return Err(format!("field id {id} has meant `{known_name}`, and now means `{name}`"));
            }
            // These messages have no schema, so no column is ever promoted.
            if *known_type != field["type"] {
                return Err(format!("the type of `{name}` has changed from {known_type} to {}", field["type"]));
            }
        }
        Ok(())
    }

    /// Rule 1: each message before the table's offsets is exactly one row, unless it counts as missed or was dropped.
    pub(in crate::cluster) fn check_rows(&self, view: &TableView, logs: &[Committed<'_>]) -> Verdict {
        let mut rows = BTreeMap::new();
        for row in view.snapshots.last().iter().flat_map(|it| &it.files).flat_map(|file| file.rows.iter()) {
            if rows.insert((row.partition, Offset::new(row.offset)), row).is_some() {
                return Err(format!("offset {} of partition {} is two rows", row.offset, row.partition));
            }
        }
        let mut removed_count = 0;
        for ((partition, position), log) in (0..).zip(&view.state.positions).zip(logs) {
            let mut own = rows.range((partition, Offset::ZERO)..=(partition, Offset::MAX));
            let last_row = own.next_back().map(|((_, offset), _)| *offset);
            if let Some(offset) = last_row.filter(|offset| *offset >= position.next()) {
                return Err(format!("offset {offset} of partition {partition} is a row, and will be read again"));
            }
            for (&offset, value) in log.values.range(..position.next()) {
                let time = *log.times.get(&offset).ok_or("the time of a committed message is unknown")?;
                let micros = time.as_nanos().div_euclid(1000);
                match rows.get(&(partition, offset)) {
                    Some(row) if row.value.as_bytes() == *value && row.micros == micros => {}
                    Some(row) => {
                        return Err(format!("offset {offset} of partition {partition} is another row: {row:?}"));
                    }
                    None if self.may_have_dropped && time < MIDNIGHT => {}
                    None if offset < log.removed_end => removed_count += 1,
                    None => return Err(format!("offset {offset} of partition {partition} is no row")),
                }
            }
        }
        let missed = view.state.missed_offsets;
        if removed_count > missed {
            return Err(format!("{removed_count} removed messages are no rows, and only {missed} count as missed"));
        }
        Ok(())
    }
}

/// A server goes by its own clock while that is this close to the cluster's time.
const CLOCK_TOLERANCE: Duration = Duration::from_secs(5);

/// Rule 2: a rewrite changes no row. An append only adds rows, and a deletion only removes those of old days.
fn check_change(parent: &SnapshotView, child: &SnapshotView, keep: Option<Duration>) -> Verdict {
    let before = parent.rows();
    let after = child.rows();
    let time = Timestamp::from_nanos(child.snapshot.timestamp_ms * 1_000_000).plus(CLOCK_TOLERANCE);
    let is_old = |row: &&FileRow| keep.is_some_and(|keep| day_of(row) < Day::of(time.minus(keep)));
    let operation = child.snapshot.summary["operation"].as_str();
    let is_right = match operation {
        "append" => before.is_subset(&after),
        "replace" => before == after,
        _ => after.is_subset(&before) && before.difference(&after).all(is_old),
    };
    if child.snapshot.timestamp_ms <= parent.snapshot.timestamp_ms {
        return Err("the time of a snapshot goes back".to_owned());
    }
    if is_right {
        Ok(())
    } else {
        Err(format!("an operation `{operation}` has changed the rows: {:?}", child.snapshot))
    }
}

fn day_of(row: &FileRow) -> Day {
    Day::of(Timestamp::from_nanos(row.micros * 1000))
}

/// Rule 5: what a manifest says of a file holds for each of its rows.
fn check_summaries(view: &SnapshotView) -> Verdict {
    let number_of = |bytes: &Vec<u8>| bytes.iter().rfold(0, |high, byte| high << 8 | i64::from(*byte));
    for file in &view.files {
        let path = &file.entry.path;
        for column in &file.entry.summary.columns {
            let numbers = || file.rows.iter().filter_map(|row| row.numbers.get(&column.id));
            let bounds = column.bounds.as_ref().map(|bounds| number_of(bounds.start())..=number_of(bounds.end()));
            if numbers().any(|number| bounds.as_ref().is_none_or(|bounds| !bounds.contains(number))) {
                return Err(format!("a row of {path} is out of the bounds of field {}", column.id));
            }
            if numbers().count() as u64 + column.nulls != file.entry.summary.rows {
                return Err(format!("the counts of field {} in {path} are wrong", column.id));
            }
        }
        if file.rows.iter().any(|row| day_of(row) != file.entry.day) {
            return Err(format!("a row of {path} is of another day"));
        }
    }
    let row_count: usize = view.files.iter().map(|file| file.rows.len()).sum();
    let totals = view.snapshot.totals();
    if (totals.rows, totals.files) == (row_count as u64, view.files.len() as u64) {
        return Ok(());
    }
    Err(format!("a snapshot with {row_count} rows has the totals {totals:?}"))
}

/// Rule 3: every object of a kept snapshot exists, and no object is written twice.
pub(in crate::cluster) fn check_objects(view: Option<&TableView>, store: &Objects) -> Verdict {
    if let Some(name) = store.overwritten.iter().find(|name| name.contains("/tables/")) {
        return Err(format!("{name} is written twice"));
    }
    match view.and_then(|view| view.objects.iter().find(|name| !store.stored.contains_key(*name))) {
        Some(name) => Err(format!("{name} is deleted, and a later snapshot uses it")),
        None => Ok(()),
    }
}

/// Rule 6: when faults end, the lag ends.
pub(in crate::cluster) fn check_caught_up(table: &Table, view: &TableView, logs: &[Committed<'_>]) -> Verdict {
    for (position, log) in view.state.positions.iter().zip(logs) {
        if let Some((offset, _)) = log.values.range(position.next()..).next() {
            return Err(format!("the lag does not end at offset {offset}: {:?}", table.progress.trouble));
        }
    }
    table.progress.trouble.as_ref().map_or(Ok(()), |trouble| Err(format!("the table stays in trouble: {trouble}")))
}

/// Rule 6: sweeps leave no orphan.
pub(in crate::cluster) fn check_swept(view: &TableView, store: &Objects) -> Verdict {
    let orphan = store.stored.keys().find(|name| name.contains("/tables/") && !view.objects.contains(*name));
    orphan.map_or(Ok(()), |name| Err(format!("the orphan {name} is left")))
}

/// Rule 7: files, snapshots and schemas stay bounded.
pub(in crate::cluster) fn check_bounded(table: &Table, view: &TableView, today: Day) -> Verdict {
    let mut counts = BTreeMap::<_, usize>::new();
    for file in view.snapshots.last().iter().flat_map(|snapshot| &snapshot.files) {
        let kind = table.object_at(&file.entry.path).map(|object| object.kind);
        let Some(TableObjectKind::Data { columns_version }) = kind else {
            return Err("a file has a foreign name".to_owned());
        };
        *counts.entry((file.entry.day, columns_version)).or_default() += 1;
    }
    if let Some((key, count)) =
        counts.iter().find(|((day, _), count)| **count > if *day < today { 1 } else { SMALL_FILES_MAX })
    {
        return Err(format!("too many files are left: {count} for {key:?}"));
    }
    let schema_ids = BTreeSet::from_iter(view.snapshots.iter().map(|it| it.snapshot.schema_id));
    if view.snapshots.len() > 1 || view.metadata.schemas().len() > schema_ids.len() + 1 {
        return Err(format!(
            "{} snapshots and {} schemas are left",
            view.snapshots.len(),
            view.metadata.schemas().len()
        ));
    }
    Ok(())
}
