//! A round: reads the new messages of all partitions, converts them one day after the other, and appends the files.

mod reading;

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use liftbridge_broker::{CommittedOffsets, NotDecoded, SourceReader, TableSource};
use liftbridge_metadata_raft::Table;
use liftbridge_tables::iceberg::{Converter, DataFile, Day, ManifestEntry, Operation};
use liftbridge_types::{Offset, PartitionId};
use tokio::time::{Instant, sleep};

use crate::converting::{Batch, Conversion, Pause};
use crate::rules::joining::DayState;
use crate::rules::state::Position;
use crate::tenure::{Draft, NewManifest, Tenure};
use crate::trouble::Trouble;
use crate::upkeep::files_to_join;

/// A round ends at any of these, and the next one follows at once. Meanwhile other tables have their turn.
const TIME_MAX: Duration = Duration::from_secs(10);
const BYTES_MAX: u64 = 256 * 1024 * 1024;
const FILES_MAX: usize = 64;
const DAYS_MAX: usize = 4;
/// So does a round that has waited so long for its owner's quota, because other tables wait behind it.
const QUOTA_WAIT_MAX: Duration = Duration::from_secs(1);
/// Each round writes the newest manifest of its day again.
const MANIFEST_FILES_MAX: usize = 1000;
/// One message can need the earlier versions of its schema, too.
const LOOKUPS_MAX: usize = 1000;

/// How a round has ended.
#[derive(Debug, Default)]
pub(crate) struct Outcome {
    /// Whether it has ended at a limit, and left messages behind.
    pub(crate) is_cut_short: bool,
    /// How long the owner's quota makes the next round wait.
    pub(crate) delay: Duration,
    /// Why some partition waits. The others have gone on.
    pub(crate) trouble: Option<Trouble>,
    pub(crate) has_files_to_join: bool,
}

/// A partition with messages for this round.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Backlog {
    partition: PartitionId,
    end: Offset,
}

/// What has come of one fetch.
enum Progress {
    /// The partition has more of this day.
    More,
    Done,
    /// Its next message is of this day.
    OtherDay(Day),
    /// It has to wait for another round.
    Stuck(String),
}

struct Round<'a> {
    tenure: &'a mut Tenure,
    draft: Draft,
    reader: SourceReader,
    deadline: Instant,
    quota_wait: Duration,
    files: Vec<ManifestEntry>,
    outcome: Outcome,
}

/// The partitions in which a table is not where it should be, with the longest backlog first.
pub(crate) fn backlogs(table: &Table, source: &TableSource) -> Vec<Backlog> {
    let backlog_of = |(&partition, log): (&PartitionId, &Option<CommittedOffsets>)| {
        let log = log.as_ref()?;
        let next = table.next_offset(partition);
        let end = log.visible_end.max(log.start);
        (next < end || next > log.high_watermark.max(log.start)).then_some(Backlog { partition, end })
    };
    let mut backlogs = Vec::from_iter(source.0.iter().filter_map(backlog_of));
    backlogs.sort_by_key(|backlog| Reverse(backlog.end.since(table.next_offset(backlog.partition))));
    backlogs
}

/// Runs one round.
pub(crate) async fn run(
    tenure: &mut Tenure,
    table: Arc<Table>,
    mut backlogs: Vec<Backlog>,
) -> Result<Outcome, Trouble> {
    let shared = Arc::clone(&tenure.shared);
    let reader = shared.broker.tables().reader_for(&table).await?;
    let delay = tenure.quota_wait.left(shared.uptime(), reader.count(&[]));
    if delay >= QUOTA_WAIT_MAX {
        return Ok(Outcome { is_cut_short: true, delay, trouble: tenure.stuck.trouble(), has_files_to_join: false });
    }
    tenure.quota_wait.end();
    tenure.stuck.arrange(&mut backlogs, |backlog| backlog.partition);
    let draft = tenure.draft(Arc::clone(&table)).await?;
    let state_before = draft.state.clone();

    let turn = shared.conversion_turn(reader.owner()).await;
    let converter = Converter::new(draft.state.columns.clone(), &table.settings.columns, shared.config.file_bytes_max);
    let conversion = Conversion::new(converter, draft.first_kept_day());
    let deadline = Instant::now() + TIME_MAX;
    let mut round = Round {
        tenure,
        draft,
        reader,
        deadline,
        quota_wait: Duration::ZERO,
        files: Vec::new(),
        outcome: Outcome::default(),
    };
    let conversion = round.convert_all(conversion, backlogs.into()).await?;
    drop(turn);

    let Round { mut draft, files, mut outcome, .. } = round;
    outcome.trouble = tenure.stuck.trouble();
    draft.state.undecoded_rows = draft.state.undecoded_rows.saturating_add(conversion.undecoded_rows);
    draft.state.rows_with_rest = draft.state.rows_with_rest.saturating_add(conversion.converter.rows_with_rest());
    draft.state.columns = conversion.converter.into_columns();
    if !files.is_empty() {
        outcome.has_files_to_join = append(tenure, &mut draft, files).await?;
    }
    if draft.state != state_before {
        tenure.commit(draft).await?;
    }
    Ok(outcome)
}

impl Round<'_> {
    /// Only one file is open at a time, so a partition waits while its next message is of another day.
    async fn convert_all(
        &mut self,
        mut conversion: Conversion,
        mut queue: VecDeque<Backlog>,
    ) -> Result<Conversion, Trouble> {
        let mut other_days = BTreeMap::<Day, VecDeque<Backlog>>::new();
        for _ in 0..DAYS_MAX {
            while !self.is_over()
                && let Some(backlog) = queue.pop_front()
            {
                let progress;
                (conversion, progress) = self.advance(conversion, backlog).await?;
                self.tenure.stuck.note(backlog.partition, None);
                match progress {
                    Progress::More => queue.push_front(backlog),
                    Progress::Done => {}
                    Progress::OtherDay(day) => other_days.entry(day).or_default().push_back(backlog),
                    Progress::Stuck(reason) => self.tenure.stuck.note(backlog.partition, Some(reason)),
                }
            }
            conversion = self.finish_file(conversion).await?;
            if !queue.is_empty() {
                break;
            }
            let Some((day, waiting)) = other_days.pop_first() else { return Ok(conversion) };
            conversion.day = Some(day);
            queue = waiting;
        }
        let mut left = queue.iter().chain(other_days.values().flatten());
        self.outcome.is_cut_short = left.any(|backlog| !self.tenure.stuck.contains(backlog.partition));
        Ok(conversion)
    }

    fn is_over(&self) -> bool {
        self.is_full() || self.quota_wait + self.outcome.delay >= QUOTA_WAIT_MAX
    }

    fn is_full(&self) -> bool {
        Instant::now() >= self.deadline
            || self.files.len() >= FILES_MAX
            || self.files.iter().map(|file| file.summary.bytes).sum::<u64>() >= BYTES_MAX
    }

    /// Fetches once, and converts as much of that as belongs into the open file's day.
    async fn advance(
        &mut self,
        mut conversion: Conversion,
        backlog: Backlog,
    ) -> Result<(Conversion, Progress), Trouble> {
        let Backlog { partition, end } = backlog;
        if !self.outcome.delay.is_zero() {
            self.quota_wait += self.outcome.delay;
            sleep(std::mem::take(&mut self.outcome.delay)).await;
        }
        let fetched = match reading::next_messages(&self.reader, &mut self.draft, partition, end).await {
            Ok(fetched) => fetched,
            Err(reason) => return Ok((conversion, Progress::Stuck(reason))),
        };
        self.outcome.delay = self.reader.count(&fetched.records);
        let records = Arc::from(fetched.records);
        let mut batch = Batch { partition, decoding: self.reader.decoding(&records).await, records, done: 0 };
        let mut progress = if fetched.next < end { Progress::More } else { Progress::Done };
        let mut lookup_count = 0;
        while batch.done < batch.records.len() {
            let done_before = batch.done;
            let job = move || {
                let pause = conversion.step(&mut batch);
                (conversion, batch, pause)
            };
            let pause;
            (conversion, batch, pause) = self.tenure.shared.broker.compute().run(self.reader.owner(), job).await;
            lookup_count = if batch.done > done_before { 0 } else { lookup_count + 1 };
            match pause {
                Pause::Yield => {}
                Pause::File(file) => self.upload(&conversion, file).await?,
                Pause::OtherDay(day) => progress = Progress::OtherDay(day),
                Pause::Schema(obstacle) => {
                    let table = &self.draft.objects.table.name;
                    if let Err(reason) = get_schema(table, &mut batch, obstacle, lookup_count).await {
                        progress = Progress::Stuck(reason);
                    }
                }
                Pause::Failed(error) => return Err(error.into()),
            }
            // One batch can have many days, schemas and megabytes.
            let is_cut = batch.done > 0 && batch.done < batch.records.len() && self.is_full();
            if is_cut && matches!(progress, Progress::Done) {
                progress = Progress::More;
            }
            if is_cut || matches!(progress, Progress::OtherDay(_) | Progress::Stuck(_)) {
                break;
            }
        }
        let next = batch.records.get(batch.done).map_or(fetched.next, |first_left| first_left.offset);
        self.draft.state.set(partition, Position::new(next, fetched.leader_epoch));
        Ok((conversion, progress))
    }

    async fn finish_file(&mut self, mut conversion: Conversion) -> Result<Conversion, Trouble> {
        let job = move || (conversion.converter.finish(), conversion);
        let (file, conversion) = self.tenure.shared.broker.compute().run(self.reader.owner(), job).await;
        if let Some(file) = file? {
            self.upload(&conversion, file).await?;
        }
        Ok(conversion)
    }

    async fn upload(&mut self, conversion: &Conversion, file: DataFile) -> Result<(), Trouble> {
        let day = conversion.day.expect("the first row of a file has set its day");
        self.files.push(self.tenure.upload(&self.draft, day, file).await?);
        Ok(())
    }
}

async fn get_schema(table: &str, batch: &mut Batch, obstacle: NotDecoded, lookup_count: usize) -> Result<(), String> {
    match obstacle {
        NotDecoded::Hidden(name) => {
            let partition = batch.partition;
            let offset = batch.records[batch.done].offset;
            Err(format!(
                "its owner may not read {name}, which offset {offset} of partition {partition} needs. Add that right, or \
                 skip the message with `tables seek {table} --partition {partition} --to {}`",
                offset.next()
            ))
        }
        NotDecoded::NeedsLookup(name) if lookup_count > LOOKUPS_MAX => {
            Err(format!("the registry keeps changing {name}"))
        }
        NotDecoded::NeedsLookup(name) => {
            batch.decoding.look_up(name).await.map_err(|reason| format!("a schema cannot be looked up: {reason}"))
        }
    }
}

/// Adds a snapshot with these files. Returns whether some files should be joined after it.
async fn append(tenure: &mut Tenure, draft: &mut Draft, files: Vec<ManifestEntry>) -> Result<bool, Trouble> {
    let mut by_day = BTreeMap::<Day, Vec<ManifestEntry>>::new();
    files.into_iter().for_each(|file| by_day.entry(file.day).or_default().push(file));
    let mut kept = draft.manifests().await?;
    let mut new = Vec::new();
    for (day, added) in by_day {
        let has_room = |files: u64| files + added.len() as u64 <= MANIFEST_FILES_MAX as u64;
        let mut entries = match kept.iter().position(|manifest| manifest.day == day && has_room(manifest.live_files()))
        {
            Some(position) => draft.objects.live_files(&kept.remove(position)).await?,
            None => Vec::new(),
        };
        entries.extend(added);
        draft.state.open_days.insert(day);
        new.push(NewManifest { day, entries });
    }
    let has_files_to_join = new.iter().any(|it| !files_to_join(draft, &it.entries, DayState::Running).is_empty());
    tenure.add_snapshot(draft, Operation::Append, kept, new).await?;
    Ok(has_files_to_join)
}
