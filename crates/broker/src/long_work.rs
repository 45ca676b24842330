//! Work that walks all partitions, in callers that cannot await.

use tokio::runtime::{Handle, RuntimeFlavor};

/// Runs `work` on the calling thread, while another thread takes over its tasks. A server may have only two threads for
/// tasks, and it is fenced if neither gets to its heartbeats.
pub fn run_long_work<T>(work: impl FnOnce() -> T) -> T {
    let has_workers = Handle::try_current().is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::MultiThread);
    if has_workers { tokio::task::block_in_place(work) } else { work() }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[tokio::test(flavor = "multi_thread", worker_threads = 1)]
    async fn other_tasks_run_meanwhile() {
        let working = tokio::spawn(async {
            let (heartbeat, heard) = std::sync::mpsc::channel();
            tokio::spawn(async move { heartbeat.send(()) });
            run_long_work(|| heard.recv_timeout(Duration::from_secs(30)))
        });
        assert_eq!(working.await.unwrap(), Ok(()));
    }
}
