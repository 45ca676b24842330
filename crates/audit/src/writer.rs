//! The thread that takes records from the queue to the file. It also keeps the times: syncs, minutes, retention.

use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use crate::config::Class;
use crate::directory::{EXPIRE, FileError, Limits, expired};
use crate::event::Event;
use crate::file_sink::FileSink;
use crate::log::Shared;
use crate::queue::Entry;
use crate::stdout::StdoutSink;

/// How often an idle writer looks for a deleted file, or tries a failed one again.
const TICK: Duration = Duration::from_millis(250);
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
const MINUTE: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Writer {
    shared: Arc<Shared>,
    pub(crate) file: FileSink,
    stdout: Option<StdoutSink>,
    synced_at: Instant,
    minute_began_at: Instant,
    /// How many records were written since the last sync.
    unsynced_count: u64,
    is_failing: bool,
}

impl Writer {
    pub(crate) fn new(shared: Arc<Shared>) -> Self {
        let file = FileSink::new(shared.config.directory.clone(), &shared.server, Limits::DEFAULT);
        let now = Instant::now();
        Self { shared, file, stdout: None, synced_at: now, minute_began_at: now, unsynced_count: 0, is_failing: false }
    }

    pub(crate) fn run(mut self) {
        while self.step(Instant::now()) {
            let mut queue = self.shared.queue.lock();
            // No handle is left that could stop the log.
            queue.is_stopping |= Arc::strong_count(&self.shared) == 1;
            if !queue.has_work() {
                self.shared.has_work.wait_for(&mut queue, TICK);
            }
        }
        // The file's lock must be free when `stop` returns.
        drop(self.file);
        if let Some(stdout) = self.stdout {
            stdout.finish();
        }
        self.shared.progress.send_modify(|progress| progress.has_stopped = true);
    }

    /// Does everything that is due. Returns whether the log goes on.
    pub(crate) fn step(&mut self, now: Instant) -> bool {
        let mut queue = self.shared.queue.lock();
        let (mut entries, gap, queued_count) = (queue.take(), queue.gap.clone(), queue.queued_count);
        let (is_sync_wanted, is_stopping) = (std::mem::take(&mut queue.is_sync_wanted), queue.is_stopping);
        drop(queue);
        // While the file fails, the counts stay in memory. So their sums stay exact.
        let is_minute_over = now.duration_since(self.minute_began_at) >= MINUTE && !self.is_failing;
        if (is_minute_over || is_stopping) && self.shared.is_recording() {
            entries.extend(self.shared.take_counts());
            entries.extend(is_stopping.then(|| Entry::system("Stop", None)));
        }
        let count = entries.len() as u64;
        if let Some(gap) = &gap {
            entries.insert(0, gap.entry());
        }
        match (self.file.append(&entries, SystemTime::now()), gap) {
            (Err(error), _) => self.fail(count, &error),
            (Ok(()), None) => self.unsynced_count += count,
            (Ok(()), Some(gap)) => {
                tracing::warn!(lost_count = gap.count, cause = gap.cause, "the audit log writes again");
                self.unsynced_count += count;
                self.is_failing = false;
                self.shared.queue.lock().note_reported(gap.count);
            }
        }
        if is_minute_over {
            self.minute_began_at = now;
            if let Err(error) = self.expire(SystemTime::now()) {
                tracing::warn!(%error, "old audit files are not removed");
            }
        }
        if is_sync_wanted || is_stopping || now.duration_since(self.synced_at) >= SYNC_INTERVAL {
            self.synced_at = now;
            self.sync(queued_count);
        }
        !is_stopping
    }

    fn sync(&mut self, queued_count: u64) {
        let unsynced_count = std::mem::take(&mut self.unsynced_count);
        let durable_seq = self.file.sync().map_err(|error| self.fail(unsynced_count, &error)).ok();
        self.shared.progress.send_if_modified(|progress| {
            let before = *progress;
            progress.settled_count = queued_count;
            progress.durable_seq = durable_seq.unwrap_or(before.durable_seq);
            *progress != before
        });
        if let (true, Some(first_seq), Some(seq)) = (self.shared.config.stdout, self.file.first_seq(), durable_seq) {
            let start = || StdoutSink::start(self.shared.config.directory.clone(), first_seq, std::io::stdout());
            self.stdout.get_or_insert_with(start).copy_up_to(seq);
        }
    }

    fn fail(&mut self, lost_count: u64, error: &FileError) {
        self.shared.queue.lock().lose(lost_count, &error.to_string());
        if !std::mem::replace(&mut self.is_failing, true) {
            tracing::error!(%error, "the audit log loses records; make room, or set `audit.file` to another directory");
        }
    }

    /// Removes old files. The record comes first: without it, the missing files would count as tampering.
    pub(crate) fn expire(&mut self, now: SystemTime) -> Result<(), FileError> {
        let confirmed = self.shared.cluster_time.get().map_or(Some(now), |time| time.confirmed_time());
        let reached = confirmed.map_or(SystemTime::UNIX_EPOCH, |confirmed| confirmed.min(now));
        let Some((files, first_kept)) = expired(&self.shared.config.directory, self.file.limits, reached)? else {
            return Ok(());
        };
        let (reason, after) = (format!("files beyond the retention: {}", files.len()), first_kept.to_string());
        let event = Event { reason: Some(&reason), after: Some(&after), ..Event::new(Class::System, EXPIRE) };
        self.file.append(&[Entry::new(event.fields(), 1)], now)?;
        self.file.sync()?;
        files.iter().try_for_each(|path| std::fs::remove_file(path).map_err(FileError::of("remove", path)))
    }
}
