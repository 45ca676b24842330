//! The names, meanings and labels of all metrics of this crate.

use std::time::Duration;

use liftbridge_gate::Protocol;
use liftbridge_listener::Counted;
use metrics::{Histogram, Unit, describe_gauge, describe_histogram, gauge, histogram};
use tonic::Code;

/// The time from a request to its answer. For a subscription, the time until it has started. For `PublishAsync`, the
/// time from each message to its outcome; for `Append`, from each batch. Labels: `rpc` is the name of the call. `code`
/// is the name of the gRPC status code; for a message of `PublishAsync` it is the code that `Publish` would have
/// returned.
pub(crate) const REQUEST_LATENCY_SECONDS: &str = "liftbridge_request_latency_seconds";
/// The same in milliseconds.
pub(crate) const REQUEST_LATENCY_MS: &str = "liftbridge_request_latency_ms";
/// Open `PublishAsync` and `Append` calls.
pub(crate) const PUBLISH_STREAMS: &str = "liftbridge_publish_streams";

/// The label `rpc` for messages of `PublishAsync`.
pub(crate) const PUBLISH_ASYNC: &str = "PublishAsync";

/// Registers a description of each metric.
pub fn describe_metrics() {
    describe_histogram!(REQUEST_LATENCY_SECONDS, Unit::Seconds, "Time from a request to its answer.");
    describe_histogram!(REQUEST_LATENCY_MS, Unit::Milliseconds, "Time from a request to its answer, in milliseconds.");
    describe_gauge!(PUBLISH_STREAMS, "Open PublishAsync and Append calls.");
}

/// Records the duration of a request.
pub(crate) fn request_finished(rpc: &'static str, code: Code, took: Duration) {
    let code = code_name(code);
    histogram!(REQUEST_LATENCY_SECONDS, "rpc" => rpc, "code" => code).record(took.as_secs_f64());
    histogram!(REQUEST_LATENCY_MS, "rpc" => rpc, "code" => code).record(took.as_secs_f64() * 1000.0);
}

/// Records how long it took to store the messages, or batches, of one call. Messages arrive and are answered in
/// bursts, so many messages in a row have the same duration. These are recorded together.
#[derive(Debug)]
pub(crate) struct StoredLatency {
    seconds: Histogram,
    milliseconds: Histogram,
    /// The duration of the last messages, and how many of them are not recorded yet.
    took: Duration,
    count: usize,
}

impl StoredLatency {
    /// Starts without any message. `rpc` is the name of the call.
    pub(crate) fn of(rpc: &'static str) -> Self {
        let code = code_name(Code::Ok);
        Self {
            seconds: histogram!(REQUEST_LATENCY_SECONDS, "rpc" => rpc, "code" => code),
            milliseconds: histogram!(REQUEST_LATENCY_MS, "rpc" => rpc, "code" => code),
            took: Duration::ZERO,
            count: 0,
        }
    }

    /// Adds a stored message.
    pub(crate) fn add(&mut self, took: Duration) {
        if took != self.took {
            self.record();
            self.took = took;
        }
        self.count += 1;
    }

    /// Records the added messages.
    pub(crate) fn record(&mut self) {
        if self.count > 0 {
            self.seconds.record_many(self.took.as_secs_f64(), self.count);
            self.milliseconds.record_many(self.took.as_secs_f64() * 1000.0, self.count);
            Protocol::Grpc.publishes().count_ok(self.count as u64);
            self.count = 0;
        }
    }
}

impl Drop for StoredLatency {
    fn drop(&mut self) {
        self.record();
    }
}

/// Counts an open `PublishAsync` or `Append` call.
pub(crate) fn count_publish_stream() -> Counted {
    Counted::new(gauge!(PUBLISH_STREAMS))
}

/// The name of a status code, in lower case.
pub(crate) fn code_name(code: Code) -> &'static str {
    match code {
        Code::Ok => "ok",
        Code::Cancelled => "cancelled",
        Code::Unknown => "unknown",
        Code::InvalidArgument => "invalid_argument",
        Code::DeadlineExceeded => "deadline_exceeded",
        Code::NotFound => "not_found",
        Code::AlreadyExists => "already_exists",
        Code::PermissionDenied => "permission_denied",
        Code::ResourceExhausted => "resource_exhausted",
        Code::FailedPrecondition => "failed_precondition",
        Code::Aborted => "aborted",
        Code::OutOfRange => "out_of_range",
        Code::Unimplemented => "unimplemented",
        Code::Internal => "internal",
        Code::Unavailable => "unavailable",
        Code::DataLoss => "data_loss",
        Code::Unauthenticated => "unauthenticated",
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_diagnostics::MetricsPage;

    use super::*;

    #[test]
    fn latency_is_counted_in_seconds_and_in_milliseconds_by_call_and_code() {
        let (recorder, page) = MetricsPage::with_recorder();
        metrics::with_local_recorder(&recorder, || {
            request_finished("Publish", Code::Ok, Duration::from_millis(3));
        });
        let page = page.render();
        for line in [
            "liftbridge_request_latency_seconds_bucket{rpc=\"Publish\",code=\"ok\",le=\"0.005\"} 1",
            "liftbridge_request_latency_seconds_bucket{rpc=\"Publish\",code=\"ok\",le=\"0.0025\"} 0",
            "liftbridge_request_latency_ms_bucket{rpc=\"Publish\",code=\"ok\",le=\"5\"} 1",
            "liftbridge_request_latency_ms_count{rpc=\"Publish\",code=\"ok\"} 1",
        ] {
            assert!(page.lines().any(|found| found == line), "{line} in\n{page}");
        }
    }
}
