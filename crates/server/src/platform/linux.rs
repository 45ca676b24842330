//! What Linux says about this process. For a file that cannot be read, the figure is missing.

use std::path::Path;
use std::time::Duration;
use std::{fs, io};

use rustix::process::{DumpableBehavior, set_dumpable_behavior};

/// The unit of processor times in `/proc`, on every architecture.
const TICKS_PER_SECOND: u64 = 100;
/// Neither the environment nor the command line is among them, because these may hold secrets.
const FILES: [&str; 11] = [
    "/proc/version",
    "/proc/loadavg",
    "/proc/meminfo",
    "/proc/pressure/cpu",
    "/proc/pressure/io",
    "/proc/pressure/memory",
    "/proc/self/status",
    "/proc/self/limits",
    "/proc/self/smaps_rollup",
    "/proc/self/io",
    "/proc/self/mounts",
];

/// The text of `process.txt` in a debug bundle.
pub(crate) fn describe_process() -> String {
    let content = |path: &&str| fs::read_to_string(path).unwrap_or_else(|error| format!("not read: {error}\n"));
    let files = FILES.iter().map(|path| format!("\n# {path}\n{}", content(path)));
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten().filter_map(|task| {
        let (name, ticks) = name_and_ticks(&task.path())?;
        Some(format!("{:>12} ms {name}\n", ticks * 1000 / TICKS_PER_SECOND))
    });
    files.chain(["\n# processor time of each thread\n".to_owned()]).chain(threads).collect()
}

/// The processor time of all threads together.
pub(crate) fn processor_time() -> Option<Duration> {
    name_and_ticks(Path::new("/proc/self")).map(|(_, ticks)| Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

pub(crate) fn resident_memory_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let figure = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kibibytes: u64 = figure.split_whitespace().next()?.parse().ok()?;
    Some(kibibytes * 1024)
}

/// Sockets count too.
pub(crate) fn open_file_count() -> Option<u64> {
    fs::read_dir("/proc/self/fd").ok().map(|all| all.count() as u64)
}

/// The id of the machine's current boot.
pub(crate) fn boot_id() -> Option<String> {
    let id = fs::read_to_string("/proc/sys/kernel/random/boot_id").ok()?;
    Some(id.trim().to_owned()).filter(|id| !id.is_empty())
}

/// Afterwards only root can attach a debugger.
pub(crate) fn forbid_core_dumps() -> io::Result<()> {
    Ok(set_dumpable_behavior(DumpableBehavior::NotDumpable)?)
}

/// The name of a process or a thread, and its processor time in user and system mode together.
fn name_and_ticks(folder: &Path) -> Option<(String, u64)> {
    let stat = fs::read_to_string(folder.join("stat")).ok()?;
    let (name, numbers) = stat.split_once('(')?.1.rsplit_once(')')?;
    let ticks = numbers.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>();
    Some((name.to_owned(), ticks?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_core_dump_is_left_that_may_hold_a_key() {
        crate::master_keys::keep_out_of_core_dumps();
        assert_eq!(rustix::process::dumpable_behavior(), Ok(DumpableBehavior::NotDumpable));
    }
}
