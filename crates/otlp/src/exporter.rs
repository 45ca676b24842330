//! The task that sends the finished spans.

use std::time::Duration;

use liftbridge_trace::{Outcome, Sampling, Tracer};
use tokio::sync::oneshot;
use tokio::task::JoinHandle;
use tokio::time::sleep;

use crate::collector::Collector;
use crate::encode;
use crate::send::{Failure, Sender};

const INTERVAL: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(10);
/// Collectors take requests of 4 MiB. A span with all its links has about 5 KiB.
const SPANS_PER_REQUEST: usize = 512;

/// The settings of tracing.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tracing {
    /// Where the spans go.
    pub collector: Collector,
    /// Which requests get a span.
    pub sampling: Sampling,
    /// The attributes that say which server this is.
    pub resource: Vec<(String, String)>,
}

/// Sends the spans of one tracer. If it is dropped, it sends the last ones and ends.
#[derive(Debug)]
pub struct Exporter {
    tracer: Tracer,
    stop: oneshot::Sender<()>,
    task: JoinHandle<()>,
}

impl Exporter {
    /// Starts the task. Call this within a tokio runtime.
    pub fn start(Tracing { collector, sampling, resource }: Tracing) -> Self {
        let (tracer, (stop, mut stopped)) = (Tracer::new(sampling), oneshot::channel());
        let (address, source) = (collector.uri.to_string(), tracer.clone());
        let task = tokio::spawn(async move {
            let (sender, mut is_failing, mut is_last) = (Sender::new(collector), false, false);
            while !is_last {
                is_last = tokio::select! { () = sleep(INTERVAL) => false, _ = &mut stopped => true };
                let Some(outcome) = export(&source, &sender, &resource).await else { continue };
                match (&outcome, is_failing) {
                    (Err(error), false) => tracing::warn!(address, %error,
                        "spans are lost: check the collector, `tracing.endpoint` and `tracing.protocol`"),
                    (Ok(()), true) => tracing::info!(address, "the collector takes spans again"),
                    _ => {}
                }
                is_failing = outcome.is_err();
            }
        });
        Self { tracer, stop, task }
    }

    /// The tracer whose spans it sends.
    pub fn tracer(&self) -> &Tracer {
        &self.tracer
    }

    /// Sends the last spans, for `timeout` at most.
    pub async fn stop(self, timeout: Duration) {
        drop(self.stop);
        let _ = tokio::time::timeout(timeout, self.task).await;
    }
}

/// Sends all finished spans. After a failure the rest is given up. `None` if there are none.
async fn export(tracer: &Tracer, sender: &Sender, resource: &[(String, String)]) -> Option<Result<(), Failure>> {
    let mut spans = Some(tracer.take_finished()).filter(|spans| !spans.is_empty())?;
    while !spans.is_empty() {
        let some = spans.split_off(spans.len().saturating_sub(SPANS_PER_REQUEST));
        let (count, request) = (some.len() as u64, encode::request(resource, some));
        match tokio::time::timeout(TIMEOUT, sender.send(&request)).await.unwrap_or_else(|late| Err(late.into())) {
            Ok(rejected) => {
                Outcome::Sent.counter().increment(count.saturating_sub(rejected));
                Outcome::Failed.counter().increment(count.min(rejected));
            }
            Err(error) => {
                Outcome::Failed.counter().increment(count + spans.len() as u64);
                return Some(Err(error));
            }
        }
    }
    Some(Ok(()))
}
