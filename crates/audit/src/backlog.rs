//! The lines that the stream `__audit` does not have yet. They wait in the files, so a long outage costs no memory.

use std::path::PathBuf;
use std::time::Duration;

use tokio::sync::watch;
use tokio::task::spawn_blocking;

use crate::chain::Head;
use crate::directory::{read_position, write_position};
use crate::log::Progress;
use crate::reader::Reader;

/// The pause after a file could not be read.
const PAUSE: Duration = Duration::from_secs(5);

/// Hands out each line once, from the stored position on.
#[derive(Debug)]
pub struct Backlog {
    directory: PathBuf,
    progress: watch::Receiver<Progress>,
    reader: Option<Reader>,
    /// The files have no more lines up to this one.
    exhausted_seq: u64,
    handed_out: Option<Head>,
}

impl Backlog {
    pub(crate) fn new(directory: PathBuf, progress: watch::Receiver<Progress>) -> Self {
        Self { directory, progress, reader: None, exhausted_seq: 0, handed_out: None }
    }

    /// Waits for the next lines. They are durable, so a power failure cannot leave the stream ahead of the files.
    /// `None` when the log is gone.
    pub async fn next(&mut self) -> Option<Vec<Vec<u8>>> {
        loop {
            let exhausted_seq = self.exhausted_seq;
            let last_seq = self.progress.wait_for(|now| now.durable_seq > exhausted_seq).await.ok()?.durable_seq;
            let (reader, directory) = (self.reader.take(), self.directory.clone());
            let reading = spawn_blocking(move || {
                let first_seq = || read_position(&directory).map_or(0, |head| head.seq) + 1;
                let mut reader = reader.unwrap_or_else(|| Reader::new(directory.clone(), first_seq()));
                (reader.read(last_seq), reader)
            });
            let (lines, reader) = reading.await.ok()?;
            self.reader = Some(reader);
            match lines {
                Ok(lines) if lines.is_empty() => self.exhausted_seq = last_seq,
                Ok(lines) => {
                    self.handed_out = lines.last().and_then(|line| Head::of(line));
                    return Some(lines);
                }
                Err(error) => {
                    tracing::warn!(%error, "audit records wait to be copied to `__audit`");
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Stores that the stream has all lines that were handed out. The next run begins after them.
    pub async fn confirm(&mut self) {
        let (Some(head), directory) = (self.handed_out.take(), self.directory.clone()) else { return };
        if let Ok(Err(error)) = spawn_blocking(move || write_position(&directory, &head)).await {
            tracing::warn!(%error, "after a restart, some audit records are copied to `__audit` again");
        }
    }
}
