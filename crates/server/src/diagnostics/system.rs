//! What Linux says about this process. On other systems, and for files that cannot be read, the figures are missing.

use std::fs;
use std::path::Path;
use std::time::Duration;

use metrics::{describe_gauge, gauge};
use rustix::process::{Resource, getrlimit};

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
pub(super) fn describe() -> String {
    let content = |path: &&str| fs::read_to_string(path).unwrap_or_else(|error| format!("not read: {error}\n"));
    let files = FILES.iter().map(|path| format!("\n# {path}\n{}", content(path)));
    let threads = fs::read_dir("/proc/self/task").into_iter().flatten().flatten().filter_map(|task| {
        let (name, ticks) = name_and_ticks(&task.path())?;
        Some(format!("{:>12} ms {name}\n", ticks * 1000 / TICKS_PER_SECOND))
    });
    files.chain(["\n# processor time of each thread\n".to_owned()]).chain(threads).collect()
}

/// The processor time of all threads together.
pub(super) fn processor_time() -> Option<Duration> {
    name_and_ticks(Path::new("/proc/self")).map(|(_, ticks)| Duration::from_millis(ticks * 1000 / TICKS_PER_SECOND))
}

/// Shows the metrics that every Prometheus dashboard expects.
pub(super) fn show_metrics() {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let resident_kib =
        status.lines().find_map(|line| line.strip_prefix("VmRSS:")?.split_whitespace().next()?.parse::<u64>().ok());
    for (name, about, value) in [
        ("process_resident_memory_bytes", "Memory of the process.", resident_kib.map(|kib| kib * 1024)),
        (
            "process_open_fds",
            "Open files and sockets.",
            fs::read_dir("/proc/self/fd").ok().map(|all| all.count() as u64),
        ),
        ("process_max_fds", "The limit of open files and sockets.", getrlimit(Resource::Nofile).current),
    ] {
        describe_gauge!(name, about);
        value.inspect(|value| gauge!(name).set(*value as f64));
    }
}

/// The name of a process or a thread, and its processor time in user and system mode together.
fn name_and_ticks(folder: &Path) -> Option<(String, u64)> {
    let stat = fs::read_to_string(folder.join("stat")).ok()?;
    let (name, numbers) = stat.split_once('(')?.1.rsplit_once(')')?;
    let ticks = numbers.split_whitespace().skip(11).take(2).map(|ticks| ticks.parse::<u64>().ok()).sum::<Option<u64>>();
    Some((name.to_owned(), ticks?))
}
