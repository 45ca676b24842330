//! What the machine does with the same bytes when no server is in the way: disk, memory, checksums and loopback.

use std::fs::File;
use std::hint::black_box;
use std::io::{Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde::Serialize;
use tempfile::TempDir;

use crate::figures::per_second;
use crate::{Failure, directory};

/// The size of a batch of our client.
const SMALL_PIECE_BYTES: usize = 256 * 1024;
/// The size of many batches that share a sync.
const LARGE_PIECE_BYTES: usize = 4 * 1024 * 1024;
/// Too large for the caches of a processor.
const COPIED_BYTES: usize = 64 * 1024 * 1024;
/// How long each limit is measured in each round.
const TIME: Duration = Duration::from_millis(400);

/// The names of the limits, in the order of [`LimitRates::all`].
pub(super) const NAMES: [&str; 5] = [
    "write and sync in turn, 256 KiB pieces",
    "write and sync in turn, 4 MiB pieces",
    "copy memory",
    "CRC-32C, 256 KiB pieces",
    "loopback TCP, 256 KiB pieces",
];

/// Measures the limits with a file in one directory.
pub(super) struct Limits {
    directory: PathBuf,
    /// Deleted when this is dropped. `None` if the user named a directory.
    _scratch: Option<TempDir>,
}

/// What was possible in one round, in bytes a second.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct LimitRates {
    pub(super) synced_small: f64,
    pub(super) synced_large: f64,
    pub(super) copied: f64,
    pub(super) checksummed: f64,
    pub(super) looped_back: f64,
}

impl LimitRates {
    pub(super) fn all(&self) -> [f64; 5] {
        [self.synced_small, self.synced_large, self.copied, self.checksummed, self.looped_back]
    }

    /// The least limit of work with or without syncs.
    ///
    /// A server may sync small or large pieces, so the disk's limit is the better one of the two.
    pub(super) fn least(&self, syncs: bool) -> f64 {
        let disk = if syncs { self.synced_small.max(self.synced_large) } else { f64::INFINITY };
        [self.copied, self.checksummed, self.looped_back].into_iter().fold(disk, f64::min)
    }
}

impl Limits {
    pub(super) fn new(directory: Option<&Path>) -> Result<Self, Failure> {
        if let Some(directory) = directory {
            return Ok(Self { directory: directory.to_owned(), _scratch: None });
        }
        let scratch = directory::scratch()?;
        Ok(Self { directory: scratch.path().to_owned(), _scratch: Some(scratch) })
    }

    pub(super) fn measure(&self) -> Result<LimitRates, Failure> {
        Ok(LimitRates {
            synced_small: self.write_and_sync(SMALL_PIECE_BYTES)?,
            synced_large: self.write_and_sync(LARGE_PIECE_BYTES)?,
            copied: copy_memory(),
            checksummed: checksum(),
            looped_back: loop_back()?,
        })
    }

    /// The file has no name, so it is gone when this returns.
    fn write_and_sync(&self, piece_bytes: usize) -> Result<f64, Failure> {
        let mut file: File = tempfile::tempfile_in(&self.directory)
            .map_err(|error| format!("cannot write in `{}`: {error}", self.directory.display()))?;
        let piece = vec![7; piece_bytes];
        rate(piece_bytes, || {
            file.write_all(&piece)?;
            Ok(file.sync_data()?)
        })
    }
}

/// Repeats a step for a while. Returns the bytes a second.
fn rate(step_bytes: usize, mut step: impl FnMut() -> Result<(), Failure>) -> Result<f64, Failure> {
    let begun = Instant::now();
    let mut bytes = 0;
    while begun.elapsed() < TIME {
        step()?;
        bytes += step_bytes as u64;
    }
    Ok(per_second(bytes, begun.elapsed()))
}

fn copy_memory() -> f64 {
    let (source, mut target) = (vec![7_u8; COPIED_BYTES], vec![0_u8; COPIED_BYTES]);
    let copied = rate(COPIED_BYTES, || {
        target.copy_from_slice(black_box(&source));
        black_box(&target);
        Ok(())
    });
    copied.expect("copying memory cannot fail")
}

fn checksum() -> f64 {
    let piece = vec![7; SMALL_PIECE_BYTES];
    let summed = rate(SMALL_PIECE_BYTES, || {
        black_box(crc_fast::crc32_iscsi(black_box(&piece)));
        Ok(())
    });
    summed.expect("a checksum cannot fail")
}

/// Counts what arrives at the other end of the connection.
fn loop_back() -> Result<f64, Failure> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut sender = TcpStream::connect(listener.local_addr()?)?;
    let (mut receiver, _) = listener.accept()?;
    let receiving = std::thread::spawn(move || {
        let mut buffer = vec![0; SMALL_PIECE_BYTES];
        let mut bytes = 0;
        loop {
            match receiver.read(&mut buffer)? {
                0 => return std::io::Result::Ok(bytes),
                count => bytes += count as u64,
            }
        }
    });
    let piece = vec![7; SMALL_PIECE_BYTES];
    let begun = Instant::now();
    while begun.elapsed() < TIME {
        sender.write_all(&piece)?;
    }
    drop(sender);
    let bytes = receiving.join().map_err(|_| "the receiver on loopback panicked")??;
    Ok(per_second(bytes, begun.elapsed()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_synced_work_is_limited_by_the_disk() {
        let rates = LimitRates {
            synced_small: 100.0,
            synced_large: 300.0,
            copied: 9_000.0,
            checksummed: 8_000.0,
            looped_back: 2_000.0,
        };
        assert!((rates.least(true) - 300.0).abs() < f64::EPSILON);
        assert!((rates.least(false) - 2_000.0).abs() < f64::EPSILON);
    }
}
