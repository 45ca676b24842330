//! Measures the stages of committed batches, and logs the slow ones.

use liftbridge_trace::slow;
use liftbridge_types::Offset;

use crate::state::OpenLog;
use crate::write::commit_times::BatchTimes;

impl OpenLog {
    /// Everything before `end` is committed.
    pub(crate) fn measure_commit(&mut self, end: Offset) {
        self.spans.end_before(end, Some("committed"));
        let (context, server) = (&self.context, &self.context.server);
        let lag = context.commit_lag.get_or_init(|| server.metrics.replication_lag(&context.route.stream));
        let (now, stages) = (server.clock.elapsed(), &server.metrics.stages);
        for BatchTimes { handed_over, append_began, appended } in self.commit_times.committed(end) {
            let (queue, append) = (append_began.saturating_sub(handed_over), appended.saturating_sub(append_began));
            let (commit, took) = (now.saturating_sub(appended), now.saturating_sub(handed_over));
            stages.queue.record(queue);
            stages.append.record(append);
            stages.commit.record(commit);
            lag.record(commit.as_secs_f64() * 1000.0);
            if let Some(left_out) = slow::gets_a_line("batch", took) {
                tracing::warn!(stream = %context.route.stream, partition = %context.route.partition, ?took, ?queue,
                    ?append, sync = ?self.sync_time, ?commit, left_out, "slow batch");
            }
        }
    }
}
