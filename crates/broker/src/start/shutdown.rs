//! Stops a node: the order in which its parts end.

use std::sync::Arc;
use std::thread::Builder;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_partition::{Completion, has_threads};
use tokio::sync::oneshot;

use crate::broker::Broker;
use crate::cluster::Phase;
use crate::node::Node;
use crate::requests::Shutdown;

/// How long threads get to leave the storage after the stop was cut short. A thread that is stuck there cannot be
/// ended.
const CUT_OFF_TIMEOUT: Duration = Duration::from_secs(2);

impl Broker {
    /// Stops the broker. Returns when everything has stopped, at the latest soon after the given time. A second call
    /// with [`Shutdown::Fast`] cuts a graceful stop short.
    #[boxed]
    pub async fn shutdown(&self, how: Shutdown) {
        let (phase, timeout) = match how {
            Shutdown::Graceful(timeout) => (Phase::Finishing, timeout),
            Shutdown::Fast => (Phase::Hurrying, Duration::ZERO),
        };
        let stopped = self.node.member.lifecycle.reached(Phase::Stopped);
        if phase == Phase::Finishing && self.node.member.lifecycle.is_running() {
            self.leaderships().transfer_leaderships().await;
            self.queues().hand_over_all().await;
        }
        if self.node.member.lifecycle.advance(phase) {
            // Use a separate task, so that the stop finishes even if the caller stops waiting.
            tokio::spawn(stop(Arc::clone(&self.node), timeout));
        }
        stopped.await;
    }
}

/// Finishes within `timeout`, or until a fast stop is requested. What is not finished by then is cut off.
async fn stop(node: Arc<Node>, timeout: Duration) {
    let finished = tokio::select! {
        finished = tokio::time::timeout(timeout, finish(&node)) => finished.is_ok(),
        () = node.member.lifecycle.reached(Phase::Hurrying) => false,
    };
    if !finished {
        tracing::warn!("shutdown left work unfinished; the next start recovers it");
        if tokio::time::timeout(CUT_OFF_TIMEOUT, cut_off(&node)).await.is_err() {
            tracing::error!("the storage does not answer: stopped without the threads that wait for it");
        }
    }
    node.member.lifecycle.advance(Phase::Stopped);
}

/// Stops the partitions first, because they need the workers. Then closes the metadata, so that nothing is committed
/// here that no task carries out. Stops the workers last. Takes as long as the storage does.
async fn finish(node: &Arc<Node>) {
    finish_partitions(node).await;
    on_a_thread(node, |node| {
        node.member.metadata.close();
        node.replicas.host.stop(true);
        // Before this broker has registered, the cluster does not know what an earlier run may have lost. Then the
        // volume must not be marked as cleanly stopped.
        if let Some(Err(error)) = node.member.has_opened().then(|| node.replicas.host.record_clean_stop()) {
            tracing::warn!(%error, "could not record the clean shutdown: the next start treats it as a crash");
        }
    })
    .await;
}

/// Ends everything where it stands. Here the workers stop first: the follower may wait for a worker, and the metadata
/// for the follower.
async fn cut_off(node: &Arc<Node>) {
    on_a_thread(node, |node| {
        node.replicas.host.stop(false);
        node.member.metadata.close();
    })
    .await;
}

/// Runs blocking work on a thread outside the runtime. A runtime would wait for its own threads when it ends.
async fn on_a_thread(node: &Arc<Node>, ends: impl FnOnce(&Node) + Send + 'static) {
    if !has_threads() {
        return ends(node);
    }
    let (done, ended) = oneshot::channel::<()>();
    let node = Arc::clone(node);
    let started = Builder::new().name("shutdown".to_owned()).spawn(move || {
        ends(&node);
        drop(done);
    });
    if let Err(error) = started {
        tracing::error!(%error, "no thread to stop with");
    }
    // The result is always an error, because the sender is dropped without a message. This marks the end of the work.
    let _ = ended.await;
}

async fn finish_partitions(node: &Node) {
    let streams = node.replicas.streams.all();
    let ends: Vec<Completion> = streams
        .iter()
        .flat_map(|stream| stream.present_and_former_replicas())
        .map(|replica| replica.shutdown())
        .collect();
    for end in ends {
        end.await;
    }
}
