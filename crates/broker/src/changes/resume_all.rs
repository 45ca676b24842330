//! Streams whose next publish resumes every partition, whichever partition it goes to. This module detects that
//! publish and asks the cluster to resume them.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{Command, ResumeStream};

use crate::broker::StreamCalls;
use crate::errors::NotAgreed;
use crate::streams::LocalStream;

/// How long the publish waits for the other partitions. After that it is stored anyway.
const TIMEOUT: Duration = Duration::from_secs(1);
/// How long after a failed attempt a publish may try again.
const RETRY: Duration = Duration::from_secs(5);

impl StreamCalls<'_> {
    /// Resumes all paused partitions of a stream if that is due. Waits only for a moment: a cluster without a
    /// controller cannot resume partitions, but can still store messages in those that are open.
    pub(crate) async fn resume_all(self, stream: &Arc<LocalStream>) {
        if stream.resume_all.is_due() && stream.resume_all.take() {
            self.resume_all_now(stream).await;
        }
    }

    #[boxed]
    async fn resume_all_now(self, stream: &Arc<LocalStream>) {
        let (broker, stream) = (self.broker.clone(), Arc::clone(stream));
        // A task, because the publisher may stop waiting before it is done.
        let resuming = tokio::spawn(async move {
            let Err(NotAgreed::Unavailable(reason)) = broker.streams().resume_paused(&stream).await else { return };
            tracing::warn!(stream = %stream.name, %reason, "partitions were not resumed");
            tokio::spawn(async move {
                tokio::time::sleep(RETRY).await;
                if let Some(agreed) = broker.agreed(stream.name.as_str()).filter(|agreed| agreed.id == stream.id) {
                    stream.resume_all.note(&agreed);
                }
            });
        });
        // The task fails only when its runtime shuts down.
        let _ = tokio::time::timeout(TIMEOUT, resuming).await;
    }

    async fn resume_paused(self, stream: &LocalStream) -> Result<(), NotAgreed> {
        let Some(agreed) = self.broker.agreed(stream.name.as_str()) else { return Ok(()) };
        let paused = agreed.numbered_partitions().filter(|(_, partition)| partition.paused);
        let partitions: Vec<_> = paused.map(|(id, _)| id).collect();
        if partitions.is_empty() {
            return Ok(());
        }
        let (name, at) = (stream.name.clone(), self.node.replicas.clock.now());
        self.broker.reach(Command::ResumeStream(ResumeStream { name, partitions, at })).await
    }
}
