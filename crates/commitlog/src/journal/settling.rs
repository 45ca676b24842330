//! Settles the journal: syncs the files of the logs, so that their entries can go.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use parking_lot::MutexGuard;

use crate::error::{LogError, Shortage};
use crate::journal::covered_files::{CoveredFiles, DueSync, Need};
use crate::journal::pacing::{Pacing, Unpaced};
use crate::journal::replay::{Kept, replay};
use crate::journal::rounds::Layout;
use crate::journal::sealed_files::{Disposal, SealedFiles};
use crate::journal::{JOURNAL_DIRECTORY, Journal, side_by_side};

/// What went wrong although the journal was settled.
struct Settled {
    /// The files whose entries could not be written back.
    kept: BTreeMap<String, Kept>,
    /// Why a round had failed.
    round_failure: Option<LogError>,
}

impl Journal {
    /// Whether [`Journal::maintain`] or [`Journal::settle`] should settle the journal, because it is large, could not
    /// be written, or keeps a removed file open.
    pub fn is_due(&self) -> bool {
        let state = self.state.lock();
        let due_bytes = match state.layout {
            Layout::SingleUse => self.options.settle_bytes,
            // Settling costs a sync for each log. So it comes later if there are many, and few need only a small ring.
            Layout::Ring { file_bytes, ring_bytes } => (state.covered.len() as u64)
                .saturating_mul(self.options.log_sync_bytes)
                .clamp(file_bytes, ring_bytes / 2),
        };
        // The bytes of a settling that has failed still fill the journal.
        let bytes = state.bytes + state.waiting.bytes() + if self.sealed.is_locked() { 0 } else { state.sealed_bytes };
        bytes >= due_bytes || state.failure.is_some() || state.must_settle
    }

    /// Whether [`Journal::maintain`] has anything to do.
    pub fn needs_maintenance(&self) -> bool {
        self.is_due() || self.state.lock().covered.has_due()
    }

    /// Settles the journal if that [is due](Journal::is_due), but keeps the files of a ring for their next use.
    /// Otherwise it syncs the files of the logs that have many new entries, or were [released](Journal::release).
    /// Blocks.
    ///
    /// # Errors
    /// As [`Journal::settle`].
    pub fn maintain(&self) -> Result<(), LogError> {
        self.maintain_paced(&mut Unpaced)
    }

    /// Like [`Journal::maintain`], with rests between the files.
    ///
    /// # Errors
    /// As [`Journal::settle`].
    pub fn maintain_paced(&self, pacing: &mut dyn Pacing) -> Result<(), LogError> {
        let is_due = self.is_due();
        let mut sealed = self.lock_sealed();
        if !is_due {
            let syncs = self.state.lock().covered.take_due();
            self.sync_logs(syncs, pacing);
            if !self.state.lock().must_settle {
                return Ok(());
            }
        }
        self.settle_sealed(&mut sealed, pacing)?.round_failure.map_or(Ok(()), Err)
    }

    /// Syncs the files that have entries so far, and removes these entries, with all old bytes in a ring. Blocks.
    /// Other threads can add entries and write rounds meanwhile.
    ///
    /// # Errors
    /// When the journal's own files cannot be read, written or removed, also in a round since the last call. Nothing is
    /// lost: an entry stays in the journal until its bytes are durable in their own file. If a log's file fails, that
    /// log gets the error at its next sync or opening.
    pub fn settle(&self) -> Result<(), LogError> {
        self.settle_paced(&mut Unpaced)
    }

    /// Like [`Journal::settle`], with rests between the files.
    ///
    /// # Errors
    /// As [`Journal::settle`].
    pub fn settle_paced(&self, pacing: &mut dyn Pacing) -> Result<(), LogError> {
        let mut sealed = self.lock_sealed();
        sealed.disposal = Disposal::Remove;
        self.settle_sealed(&mut sealed, pacing)?.round_failure.map_or(Ok(()), Err)
    }

    fn lock_sealed(&self) -> MutexGuard<'_, SealedFiles> {
        self.waiting_count.fetch_add(1, Ordering::Relaxed);
        let sealed = self.sealed.lock();
        self.waiting_count.fetch_sub(1, Ordering::Relaxed);
        sealed
    }

    /// Whether further rests would hold up a log.
    fn is_settling_urgent(&self) -> bool {
        let state = self.state.lock();
        let urgent_bytes = match state.layout {
            Layout::SingleUse => self.options.settle_bytes / 2 * 3,
            // A settling is due at half of the ring at the latest.
            Layout::Ring { ring_bytes, .. } => ring_bytes / 8 * 5,
        };
        state.sealed_bytes + state.bytes >= urgent_bytes
            || state.failure.is_some()
            || self.waiting_count.load(Ordering::Relaxed) > 0
    }

    /// Settles the journal if a file `is_in_the_way`. Fails if one still is.
    pub(super) fn make_way(&self, is_in_the_way: impl Fn(&CoveredFiles) -> Option<Arc<str>>) -> io::Result<()> {
        let in_the_way = || is_in_the_way(&self.state.lock().covered);
        if in_the_way().is_none() {
            return Ok(());
        }
        let mut sealed = self.lock_sealed();
        // Many logs may wait here after a change of leaders. The first one settles the journal for all of them.
        if in_the_way().is_none() {
            return Ok(());
        }
        let settled = self.settle_sealed(&mut sealed, &mut Unpaced);
        let Some(path) = in_the_way() else { return Ok(()) };
        let cause = settled.map_or_else(Some, |mut settled| settled.kept.remove(&*path).and_then(Kept::into_error));
        Err(match cause {
            None => io::Error::other("the journal has entries for this file"),
            // Only the system's own code shows this shortage.
            Some(cause) if cause.shortage() == Some(Shortage::Files) => cause.source,
            Some(cause) => io::Error::new(cause.source.kind(), cause.to_string()),
        })
    }

    fn settle_sealed(&self, sealed: &mut SealedFiles, pacing: &mut dyn Pacing) -> Result<Settled, LogError> {
        // The entries so far have to get into the files that are sealed.
        let last_round = self.state.lock().waiting.last();
        if let Some(round) = last_round {
            self.commit_up_to(&round);
        }
        let (sealed_end, round_failure) = {
            let mut writer = self.writer.lock();
            sealed.numbers.extend(writer.seal());
            let mut state = self.state.lock();
            // A file that has failed is never used again, and a full disk needs the room.
            if state.layout == Layout::SingleUse || state.failure.is_some() {
                sealed.disposal = Disposal::Remove;
            }
            // This cannot wait, or the next round would take a spare with old messages.
            if sealed.disposal == Disposal::Remove {
                sealed.loose_spares.append(&mut writer.spares);
            }
            state.sealed_bytes += std::mem::take(&mut state.bytes);
            state.must_settle = false;
            debug_assert!(sealed.numbers.iter().all(|number| *number < writer.number()), "a sealed file gets no round");
            (writer.number(), state.failure.take())
        };
        let syncs = self.state.lock().covered.take_all();
        // After a failed round, the logs sync their own files until this is over.
        let pacing = if round_failure.is_some() { &mut Unpaced } else { pacing };
        self.sync_logs(syncs, pacing);
        let storage = self.volume.directory(JOURNAL_DIRECTORY);
        let unwritten = self.state.lock().covered.needing(|need| matches!(need, Need::Rewrite));
        let kept = replay(&*self.volume, &sealed.numbers, &unwritten, self.side_by_side)?;
        for path in &unwritten {
            match kept.get(&**path) {
                None => self.state.lock().covered.note_need(path, Need::Nothing, sealed_end),
                Some(Kept::LogIsGone) => self.state.lock().covered.note_need(path, Need::ItsLog, sealed_end),
                Some(Kept::Failed(_)) => {}
            }
        }
        let staying = self.state.lock().covered.needing(|need| matches!(need, Need::Rewrite | Need::ItsLog));
        let spares = sealed.keep_only(&*storage, staying, || _ = pacing.next_step(&|| self.is_settling_urgent()))?;
        self.writer.lock().spares.extend(spares);
        let mut state = self.state.lock();
        state.sealed_bytes = 0;
        state.covered.forget_settled(sealed_end);
        Ok(Settled { kept, round_failure })
    }

    /// The caller has locked `sealed`, so none of these files is cut or replaced meanwhile.
    fn sync_logs(&self, syncs: Vec<DueSync>, pacing: &mut dyn Pacing) {
        debug_assert!(self.sealed.is_locked(), "files are synced only while none can be cut or replaced");
        let mut syncs = syncs.into_iter();
        while syncs.len() > 0 {
            let size = pacing.next_step(&|| self.is_settling_urgent());
            let step = syncs.by_ref().take(size.file_count()).collect();
            side_by_side::for_each(self.side_by_side, step, |due| self.sync_log(&due));
        }
    }

    fn sync_log(&self, due: &DueSync) {
        let outcome = due.sync.run();
        let mut state = self.state.lock();
        match outcome {
            Ok(()) => state.covered.note_synced(due),
            Err(error) => {
                state.covered.note_failed_sync(&due.path, &error);
                state.must_settle = true;
            }
        }
    }
}
