//! Counts what the servers ask of the kernel for one request. Counts vary much less between runs than rates do.

use std::ffi::OsStr;
use std::process::Command;

use serde::Serialize;

use crate::figures::to_f64;
use crate::markdown::figure;
use crate::versus::spread::Spread;

const SYSTEM_CALLS: &str = "raw_syscalls:sys_enter";
const DATA_SYNCS: &str = "syscalls:sys_enter_fdatasync";
const FULL_SYNCS: &str = "syscalls:sys_enter_fsync";
const PAGE_FAULTS: &str = "page-faults";
const SWITCHES: &str = "sched:sched_switch";
/// The thread waits, with or without interruption. In other switches it only has to give up its processor.
const IS_SLEEP: &str = "prev_state & 3";

/// The means of one measurement, for each `Produce` or `Fetch`.
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct RequestCosts {
    syncs: f64,
    system_calls: f64,
    sleeps: f64,
    page_faults: f64,
}

/// Runs `client` under `perf`, which counts the events of the servers meanwhile, and prints them to standard error.
pub(super) fn counting(server_processes: &[u32], client: impl AsRef<OsStr>) -> Command {
    let processes = Vec::from_iter(server_processes.iter().map(u32::to_string)).join(",");
    let events = [SYSTEM_CALLS, DATA_SYNCS, FULL_SYNCS, PAGE_FAULTS].join(",");
    let mut perf = Command::new("perf");
    perf.args(["stat", "--field-separator", ",", "--pid", &processes, "--event", &events]);
    perf.args(["--event", SWITCHES, "--filter", IS_SLEEP, "--"]).arg(client);
    perf
}

impl RequestCosts {
    pub(super) const HEAD: [&str; 5] = ["for each request", "syncs", "system calls", "sleeps", "page faults"];

    /// `None` if `perf` has not counted one of the events, or there was no request.
    pub(super) fn of(perf_report: &str, requests: u64) -> Option<Self> {
        let mean = |event: &str| {
            let line = perf_report.lines().find(|line| line.split(',').nth(2) == Some(event))?;
            let count = line.split(',').next()?.parse().ok()?;
            (requests > 0).then(|| to_f64(count) / to_f64(requests))
        };
        Some(Self {
            syncs: mean(DATA_SYNCS)? + mean(FULL_SYNCS)?,
            system_calls: mean(SYSTEM_CALLS)?,
            sleeps: mean(SWITCHES)?,
            page_faults: mean(PAGE_FAULTS)?,
        })
    }

    /// The median of each count. `None` if there are no measurements.
    pub(super) fn median(all: &[Self]) -> Option<Self> {
        let median = |count: fn(&Self) -> f64| Spread::of(all.iter().map(count)).map(|spread| spread.median);
        Some(Self {
            syncs: median(|it| it.syncs)?,
            system_calls: median(|it| it.system_calls)?,
            sleeps: median(|it| it.sleeps)?,
            page_faults: median(|it| it.page_faults)?,
        })
    }

    pub(super) fn cells(self, name: &str) -> [String; 5] {
        [name.to_owned(), figure(self.syncs), figure(self.system_calls), figure(self.sleeps), figure(self.page_faults)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REPORT: &str = "\
290,,raw_syscalls:sys_enter,1470746,100.00,,
4,,syscalls:sys_enter_fdatasync,1470746,100.00,,
1,,syscalls:sys_enter_fsync,1470746,100.00,,
480,,page-faults,1470746,100.00,,
20,,sched:sched_switch,1470746,100.00,,
";

    #[test]
    fn counts_are_divided_by_the_requests() {
        let expected = RequestCosts { syncs: 0.5, system_calls: 29.0, sleeps: 2.0, page_faults: 48.0 };
        assert_eq!(RequestCosts::of(REPORT, 10), Some(expected));
    }

    #[test]
    fn an_event_that_was_not_counted_is_no_zero() {
        assert_eq!(RequestCosts::of(&REPORT.replace("480", "<not supported>"), 10), None);
        assert_eq!(RequestCosts::of(REPORT, 0), None);
    }
}
