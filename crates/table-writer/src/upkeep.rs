//! Keeps a table small: joins its small files, and drops its old days and snapshots.

use std::sync::Arc;

use liftbridge_metadata_raft::{Table, TableObjectKind};
use liftbridge_tables::iceberg::{DataFile, Day, EntryStatus, Join, ManifestEntry, ManifestFile, Operation};

use crate::rules::joining::{Candidate, DayState, choose};
use crate::tenure::{Draft, NewManifest, Tenure};
use crate::trouble::Trouble;

/// The most manifests that one snapshot drops. Their entries are all in memory.
const DROPPED_MAX: usize = 4;
/// A file counts as if it had at least one byte for so many cells. A wide file of nulls is small in the store, but the
/// descriptions of its row groups would fill the memory.
const CELLS_PER_BYTE: u64 = 8;

/// Whether a step has found something to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Step {
    /// It has committed a snapshot, and there may be more.
    Busy,
    Finished,
}

/// Does the next thing that is due. It uploads nothing if nothing is.
pub(crate) async fn step(tenure: &mut Tenure, table: Arc<Table>) -> Result<Step, Trouble> {
    let mut draft = tenure.draft(table).await?;
    let manifests = draft.manifests().await?;
    let days_before = draft.state.open_days.len();
    let has_dropped = drop_old_days(tenure, &mut draft, &manifests).await?;
    let has_changed = if has_dropped { Ok(true) } else { join_small_files(tenure, &mut draft, &manifests).await };
    if has_changed == Ok(true) {
        tenure.commit(draft).await?;
        return Ok(Step::Busy);
    }
    // A join that fails must not keep snapshots from expiring, nor other days from closing.
    if draft.expire_snapshots() || draft.state.open_days.len() < days_before {
        tenure.commit(draft).await?;
    }
    has_changed.map(|_| Step::Finished)
}

/// Returns whether it has added a snapshot.
async fn drop_old_days(tenure: &mut Tenure, draft: &mut Draft, manifests: &[ManifestFile]) -> Result<bool, Trouble> {
    let Some(first_kept) = draft.first_kept_day() else { return Ok(false) };
    let mut old = Vec::from_iter(manifests.iter().filter(|manifest| manifest.day < first_kept));
    old.sort_by_key(|manifest| manifest.day);
    old.truncate(DROPPED_MAX);
    if old.is_empty() {
        return Ok(false);
    }
    let mut new = Vec::new();
    for manifest in &old {
        let mut entries = draft.objects.live_files(manifest).await?;
        entries.iter_mut().for_each(|entry| entry.status = EntryStatus::Deleted);
        new.push(NewManifest { day: manifest.day, entries });
    }
    let kept = manifests.iter().filter(|manifest| !old.contains(manifest)).cloned().collect();
    tenure.add_snapshot(draft, Operation::Delete, kept, new).await?;
    Ok(true)
}

/// Returns whether it has added a snapshot. It closes the days that are over and have nothing left to join. A damaged
/// file holds up only its own day.
async fn join_small_files(tenure: &mut Tenure, draft: &mut Draft, manifests: &[ManifestFile]) -> Result<bool, Trouble> {
    let today = Day::of(tenure.shared.broker.tables().now());
    let mut outcome = Ok(false);
    for day in draft.state.open_days.clone().into_iter().rev() {
        let day_state = if day < today { DayState::Over } else { DayState::Running };
        match join_in_day(tenure, draft, manifests, day, day_state).await {
            Ok(true) => return Ok(true),
            Ok(false) => draft.state.open_days.retain(|open| *open != day || day_state == DayState::Running),
            Err(trouble) => outcome = outcome.and(Err(trouble)),
        }
    }
    outcome
}

async fn join_in_day(
    tenure: &mut Tenure,
    draft: &mut Draft,
    manifests: &[ManifestFile],
    day: Day,
    day_state: DayState,
) -> Result<bool, Trouble> {
    for manifest in manifests.iter().filter(|manifest| manifest.day == day && manifest.live_files() > 1) {
        let mut entries = draft.objects.live_files(manifest).await?;
        let chosen = files_to_join(draft, &entries, day_state);
        if chosen.is_empty() {
            continue;
        }
        let joined = join(tenure, draft, &entries, &chosen).await?;
        chosen.iter().for_each(|file| entries[file.position].status = EntryStatus::Deleted);
        // So the files of a manifest stay in the order of their first rows.
        entries.insert(chosen[0].position, joined);
        let kept = manifests.iter().filter(|other| *other != manifest).cloned().collect();
        tenure.add_snapshot(draft, Operation::Replace, kept, vec![NewManifest { day, entries }]).await?;
        return Ok(true);
    }
    Ok(false)
}

/// Those of a manifest's files that should be joined next.
pub(crate) fn files_to_join(draft: &Draft, entries: &[ManifestEntry], day: DayState) -> Vec<Candidate> {
    let candidate = |(position, entry): (usize, &ManifestEntry)| match draft.objects.table.object_at(&entry.path)?.kind
    {
        TableObjectKind::Data { columns_version } => {
            let cells = entry.summary.rows.saturating_mul(draft.state.columns.field_count());
            Some(Candidate { position, bytes: entry.summary.bytes.max(cells / CELLS_PER_BYTE), columns_version })
        }
        _ => None,
    };
    choose(entries.iter().enumerate().filter_map(candidate), day)
}

/// Makes one file of the chosen ones. It never reads the log again, because that may have changed.
async fn join(
    tenure: &mut Tenure,
    draft: &Draft,
    entries: &[ManifestEntry],
    chosen: &[Candidate],
) -> Result<ManifestEntry, Trouble> {
    let shared = Arc::clone(&tenure.shared);
    let _turn = shared.conversion_turn(draft.objects.table.creator.as_ref()).await;
    let mut contents = Vec::new();
    for file in chosen {
        contents.push(draft.objects.data(&entries[file.position]).await?);
    }
    let Candidate { position, columns_version, .. } = chosen[0];
    let mut join = draft.objects.compute(move || Join::new(contents, columns_version)).await?;
    let joined: DataFile = loop {
        let step;
        (step, join) = draft.objects.compute(move || (join.step(), join)).await;
        if let Some(joined) = step? {
            break joined;
        }
    };
    drop(join);
    let rows: u64 = chosen.iter().map(|file| entries[file.position].summary.rows).sum();
    if joined.summary.rows != rows {
        return Err(Trouble(format!("files with {rows} rows were joined to one with {}", joined.summary.rows)));
    }
    tenure.upload(draft, entries[position].day, joined).await
}
