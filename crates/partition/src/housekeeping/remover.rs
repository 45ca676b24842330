//! Removes files on a thread of its own, one in each step, while publishers need the disk.
//!
//! It gets only files whose names already show that they are garbage. So the next start removes what a crash leaves.

use std::io;
use std::sync::{Arc, mpsc};
use std::time::Duration;

use liftbridge_commitlog::Volume;
use parking_lot::Mutex;

use crate::pacing::{Deadline, Effort, Pacer};
use crate::turn::{Abandoned, AfterTurn, Job, Workers};

/// How long a removal yields to publishers at most. The files have messages that users have deleted.
const YIELD_TIME_MAX: Duration = Duration::from_secs(10);
/// How long the caller waits for the removal of a directory. So a small stream is gone when its deletion is answered.
const AWAITED_TIME_MAX: Duration = Duration::from_millis(200);
const PAUSE_AFTER_FAILURE: Duration = Duration::from_mins(1);

#[derive(Debug)]
pub(crate) struct Remover {
    thread: Workers<Removal>,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    volume: Arc<dyn Volume>,
    pacer: Arc<Pacer>,
    failed: Mutex<Vec<FailedRemoval>>,
}

#[derive(Clone, Debug)]
enum Garbage {
    /// This directory with everything in it.
    Directory(String),
    Files {
        directory: String,
        names: Vec<String>,
    },
}

#[derive(Debug)]
struct FailedRemoval {
    garbage: Garbage,
    retry_at: Deadline,
}

#[derive(Debug)]
struct Removal {
    shared: Arc<Shared>,
    garbage: Garbage,
    deadline: Deadline,
    /// Dropped with the removal.
    _over: mpsc::Sender<()>,
}

impl Remover {
    /// Its thread begins with the first removal.
    pub(crate) fn new(volume: Arc<dyn Volume>, pacer: Arc<Pacer>) -> Self {
        let shared = Arc::new(Shared { volume, pacer, failed: Mutex::default() });
        Self { thread: Workers::named("remover", 1), shared }
    }

    /// Whether files should be left to the remover. Otherwise the caller removes them at once.
    pub(crate) fn is_wanted(&self) -> bool {
        self.shared.pacer.must_yield() && self.thread.can_run()
    }

    /// Blocks for a moment, unless earlier removals are still under way.
    pub(crate) fn remove_directory(&self, directory: String) {
        let time = if self.thread.is_idle() { AWAITED_TIME_MAX } else { Duration::ZERO };
        let _ = self.queue(Garbage::Directory(directory)).recv_timeout(time);
    }

    pub(crate) fn remove_files(&self, directory: &str, names: Vec<String>) {
        if !names.is_empty() {
            self.queue(Garbage::Files { directory: directory.to_owned(), names });
        }
    }

    /// Tries the removals again that have failed a while ago.
    pub(crate) fn retry_if_due(&self) {
        let is_due = |failed: &mut FailedRemoval| self.shared.pacer.has_passed(failed.retry_at);
        let due = Vec::from_iter(self.shared.failed.lock().extract_if(.., is_due));
        due.into_iter().for_each(|failed| drop(self.queue(failed.garbage)));
    }

    /// The receiver is disconnected when the removal is over.
    fn queue(&self, garbage: Garbage) -> mpsc::Receiver<()> {
        let (over, is_over) = mpsc::channel();
        let deadline = self.shared.pacer.deadline(YIELD_TIME_MAX);
        self.thread.queue(Arc::new(Removal { shared: Arc::clone(&self.shared), garbage, deadline, _over: over }));
        is_over
    }

    /// With `finish`, it first removes all that waits.
    pub(crate) fn stop(&self, finish: bool) {
        self.thread.stop(finish);
    }
}

impl Removal {
    fn remove_files(&self, directory: &str, names: &[String]) -> io::Result<()> {
        let Shared { volume, pacer, .. } = &*self.shared;
        let storage = volume.directory(directory);
        for name in names {
            let _step = pacer.step(Effort::Disk, || pacer.has_passed(self.deadline));
            match storage.remove(name) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(error),
                _ => {}
            }
        }
        Ok(())
    }

    /// Leaves only the directories, which free no blocks worth a rest.
    fn empty(&self, directory: &str) -> io::Result<()> {
        let volume = &self.shared.volume;
        let names = Vec::from_iter(volume.directory(directory).list()?.into_iter().map(|file| file.name));
        self.remove_files(directory, &names)?;
        volume.list_directories(directory)?.iter().try_for_each(|name| self.empty(&format!("{directory}/{name}")))
    }
}

impl Job for Removal {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        let Shared { volume, pacer, failed } = &*self.shared;
        let (directory, removed) = match &self.garbage {
            Garbage::Directory(path) => (path, self.empty(path).and_then(|()| volume.remove_directory(path))),
            Garbage::Files { directory, names } => (directory, self.remove_files(directory, names)),
        };
        if let Err(error) = removed {
            tracing::warn!(directory, %error, "files with deleted messages were not removed; it is tried again");
            let retry_at = pacer.deadline(PAUSE_AFTER_FAILURE);
            failed.lock().push(FailedRemoval { garbage: self.garbage.clone(), retry_at });
        }
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, _: Abandoned) {}
}
