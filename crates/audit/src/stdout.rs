//! Copies lines from the files to standard output. It has its own thread, so a full pipe delays nothing else.

use std::io::Write;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread::JoinHandle;

use crate::reader::Reader;

#[derive(Debug)]
pub(crate) struct StdoutSink {
    last_seq: Arc<AtomicU64>,
    wake: SyncSender<()>,
    thread: Option<JoinHandle<()>>,
}

impl StdoutSink {
    pub(crate) fn start(directory: PathBuf, first_seq: u64, output: impl Write + Send + 'static) -> Self {
        let (last_seq, (wake, woken)) = (Arc::new(AtomicU64::new(0)), sync_channel(1));
        let (reader, limit) = (Reader::new(directory, first_seq), Arc::clone(&last_seq));
        let warn = |error| tracing::warn!(%error, "audit records are not copied to standard output any more");
        let thread = std::thread::Builder::new()
            .name("audit-stdout".to_owned())
            .spawn(move || copy(reader, &limit, &woken, output).unwrap_or_else(warn));
        Self { last_seq, wake, thread: thread.map_err(warn).ok() }
    }

    /// Does not wait.
    pub(crate) fn copy_up_to(&self, last_seq: u64) {
        self.last_seq.store(last_seq, Ordering::Release);
        // If the channel is full, the thread wakes anyway.
        let _ = self.wake.try_send(());
    }

    /// Waits until all lines are copied.
    pub(crate) fn finish(self) {
        drop(self.wake);
        if let Some(thread) = self.thread {
            let _ = thread.join();
        }
    }
}

fn copy(mut reader: Reader, last_seq: &AtomicU64, woken: &Receiver<()>, mut output: impl Write) -> std::io::Result<()> {
    while woken.recv().is_ok() {
        // The writer reports trouble with the files. The next wake tries again.
        while let Some(lines) = reader.read(last_seq.load(Ordering::Acquire)).ok().filter(|lines| !lines.is_empty()) {
            // One write for each line, so that other output cannot land inside it.
            for mut line in lines {
                line.push(b'\n');
                output.write_all(&line)?;
            }
            output.flush()?;
        }
    }
    Ok(())
}
