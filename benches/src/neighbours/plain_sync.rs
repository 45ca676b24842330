//! Shows what the disk allows meanwhile: outside of the server, it overwrites and syncs one block after the other.

use std::fs::File;
use std::io::{Seek as _, Write as _};
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use crate::Failure;
use crate::waits::Waits;

const INTERVAL: Duration = Duration::from_millis(2);
const BLOCK: [u8; 4096] = [1; 4096];

/// Each wait counts from when its block was due, like those of the steady load.
pub(super) fn measure(directory: &Path, is_over: &AtomicBool) -> Result<Waits, Failure> {
    let mut file = File::create(directory.join("plain-sync"))?;
    file.write_all(&BLOCK)?;
    file.sync_all()?;
    let mut waits = Vec::new();
    let mut due = Instant::now();
    while !is_over.load(Ordering::Relaxed) {
        std::thread::sleep(due.saturating_duration_since(Instant::now()));
        // One sync serves all blocks that are due by now, as a round of the journal does.
        let began = Instant::now();
        file.rewind()?;
        file.write_all(&BLOCK)?;
        file.sync_data()?;
        while due <= began {
            waits.push(due.elapsed());
            due += INTERVAL;
        }
    }
    Waits::of(waits).ok_or_else(|| "the steady load ended before the first plain sync".into())
}
