//! macOS, and other systems without Linux's `/proc`. The figures that come from there are unknown.

use std::io;
use std::time::Duration;

use rustix::process::{Resource, Rlimit, setrlimit};

/// The text of `process.txt` in a debug bundle.
pub(crate) fn describe_process() -> String {
    format!(
        "{} on {}; details of the process are collected only on Linux\n",
        std::env::consts::OS,
        std::env::consts::ARCH
    )
}

pub(crate) fn processor_time() -> Option<Duration> {
    None
}

pub(crate) fn resident_memory_bytes() -> Option<u64> {
    None
}

pub(crate) fn open_file_count() -> Option<u64> {
    None
}

/// Without an id, the server takes each crash for a restart of the machine, which is the safe side.
pub(crate) fn boot_id() -> Option<String> {
    None
}

pub(crate) fn forbid_core_dumps() -> io::Result<()> {
    Ok(setrlimit(Resource::Core, Rlimit { current: Some(0), maximum: Some(0) })?)
}
