//! Measures how fast a log is checked for damage, beside a loop that only reads and checksums the same bytes. It
//! does so through the page cache, as `log verify` reads, and without it, as servers read in the background.

use std::ops::ControlFlow;
use std::os::unix::fs::FileExt as _;
use std::time::Instant;

use liftbridge_commitlog::scan::{ScanItem, log_files, scan_file};
use liftbridge_commitlog::{DiskVolume, Scrubbed, Volume as _};

use super::{READ_BYTES_MAX, Scratch, mebibytes_per_second, read_bare};
use crate::Failure;

/// Reads that bypass the page cache need memory aligned to this many bytes.
const BLOCK_BYTES: usize = 4096;

/// The speeds of the check and of the bare loop, first with the page cache and then without it.
pub(super) fn round(scratch: &Scratch) -> Result<[f64; 4], Failure> {
    let bytes = scratch.log.size_bytes();
    let timed = |work: &mut dyn FnMut() -> Result<(), Failure>| -> Result<f64, Failure> {
        let start = Instant::now();
        work()?;
        Ok(mebibytes_per_second(bytes, start.elapsed()))
    };
    let mut memory = vec![0; READ_BYTES_MAX + BLOCK_BYTES];
    let begin = memory.as_ptr().align_offset(BLOCK_BYTES);
    let buffer = &mut memory[begin..begin + READ_BYTES_MAX];
    let cached = scratch.log_file()?;
    let path = scratch.log_path()?;
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    // With aligned memory, each read of this file is one system call that bypasses the cache.
    let direct = DiskVolume::new(scratch.directory.path()).directory("log").open_medium(&name)?;
    Ok([
        timed(&mut || verify(scratch))?,
        timed(&mut || read_bare(|buffer, position| cached.read_at(buffer, position), bytes, buffer))?,
        timed(&mut || scrub(scratch))?,
        timed(&mut || read_bare(|buffer, position| direct.read_at(buffer, position), bytes, buffer))?,
    ])
}

fn verify(scratch: &Scratch) -> Result<(), Failure> {
    let storage = DiskVolume::new(scratch.directory.path()).directory("log");
    let mut is_sound = true;
    for file in log_files(&*storage)? {
        scan_file(&*storage, &file, |item| {
            is_sound &= matches!(item, ScanItem::Batch { .. });
            is_sound
        })?;
    }
    if is_sound { Ok(()) } else { Err("the log is damaged".into()) }
}

fn scrub(scratch: &Scratch) -> Result<(), Failure> {
    let (view, mut verified) = (scratch.log.view(), 0);
    view.scrub(view.log_end(), |scrubbed| {
        verified += if let Scrubbed::Bytes(bytes) = scrubbed { bytes } else { 0 };
        ControlFlow::Continue(())
    })?;
    if verified == view.size_bytes() { Ok(()) } else { Err(format!("verified {verified} bytes").into()) }
}
