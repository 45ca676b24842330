//! What processors and disks did while something was measured.

use std::fs;

use serde::Serialize;

use crate::Failure;
use crate::figures::to_f64;
use crate::versus::proc_files::{MachineTicks, TICKS_PER_SECOND, flushes, machine_ticks, process_ticks};

/// The counters of the system at one moment.
pub(super) struct Counters {
    machine: MachineTicks,
    client: u64,
    /// `None` if the processes of the servers are not known.
    servers: Option<u64>,
    flushes: Option<u64>,
}

/// The difference of two [`Counters`].
#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(super) struct Usage {
    /// Processor time of this process and of the load generators that it started.
    pub(super) client_seconds: f64,
    /// Processor time of the servers, if their processes are known.
    pub(super) server_seconds: Option<f64>,
    /// The part of all processors that other processes used. It is not known without the processes of the servers.
    pub(super) others_share: Option<f64>,
    /// How often the disks of this machine were asked to write their caches to the medium.
    pub(super) flushes: Option<u64>,
}

impl Counters {
    /// Reads them. Processes that have ended are an error: their figures would be wrong.
    pub(super) fn now(server_processes: &[u32]) -> Result<Self, Failure> {
        let of_process = |id: &str| {
            let path = format!("/proc/{id}/stat");
            let stat = fs::read_to_string(&path).map_err(|error| format!("cannot read `{path}`: {error}"))?;
            process_ticks(&stat).ok_or_else(|| Failure::from(format!("`{path}` has an unknown form")))
        };
        let servers = server_processes.iter().map(|id| of_process(&id.to_string())).sum::<Result<u64, _>>()?;
        Ok(Self {
            machine: machine_ticks(&fs::read_to_string("/proc/stat")?).ok_or("`/proc/stat` has an unknown form")?,
            client: of_process("self")?,
            servers: (!server_processes.is_empty()).then_some(servers),
            flushes: fs::read_to_string("/proc/diskstats").ok().and_then(|text| flushes(&text)),
        })
    }

    pub(super) fn since(&self, before: &Self) -> Usage {
        let seconds = |now: u64, then: u64| to_f64(now.saturating_sub(then)) / TICKS_PER_SECOND;
        let client_seconds = seconds(self.client, before.client);
        let server_seconds = self.servers.zip(before.servers).map(|(now, then)| seconds(now, then));
        let total = seconds(self.machine.total, before.machine.total);
        let busy = seconds(self.machine.busy, before.machine.busy);
        let others_share = server_seconds
            .filter(|_| total > 0.0)
            .map(|server_seconds| ((busy - client_seconds - server_seconds) / total).max(0.0));
        let flushes = self.flushes.zip(before.flushes).map(|(now, then)| now.saturating_sub(then));
        Usage { client_seconds, server_seconds, others_share, flushes }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn counters(total: u64, busy: u64, client: u64, servers: Option<u64>, flushes: u64) -> Counters {
        Counters { machine: MachineTicks { total, busy }, client, servers, flushes: Some(flushes) }
    }

    #[test]
    fn what_neither_client_nor_servers_used_is_the_share_of_others() {
        let before = counters(1_000, 500, 100, Some(200), 7);
        let after = counters(1_400, 800, 200, Some(300), 9);
        let expected =
            Usage { client_seconds: 1.0, server_seconds: Some(1.0), others_share: Some(0.25), flushes: Some(2) };
        assert_eq!(after.since(&before), expected);
    }

    #[test]
    fn without_processes_of_servers_the_share_of_others_is_unknown() {
        let usage = counters(1_400, 800, 200, None, 9).since(&counters(1_000, 500, 100, None, 7));
        assert_eq!((usage.server_seconds, usage.others_share), (None, None));
    }
}
