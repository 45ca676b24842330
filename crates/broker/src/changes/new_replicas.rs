//! Waits for servers that joined a moment ago, so that a new stream can be used at once. A server registers a moment
//! after it was let into the cluster, and its replicas are in sync another moment later.

use std::time::Duration;

use liftbridge_boxed::boxed;
use liftbridge_metadata_raft::{ClusterState, Command, Partition, Rejection};
use liftbridge_types::StreamName;
use tokio::time::{Instant, timeout_at};

use crate::broker::StreamCalls;
use crate::errors::NotAgreed;

/// How long to wait for other servers. From being let in to being in sync, a server takes about a second.
const TIMEOUT: Duration = Duration::from_secs(3);

/// With three replicas, a stream works on and loses nothing when one server fails.
pub const REPLICAS_DEFAULT: u32 = 3;

impl StreamCalls<'_> {
    /// The replicas of a stream whose creator names no number: `wanted`, or one on every server of a smaller cluster.
    /// Servers that are down or just joining count, so a bad moment does not cost a stream its replicas for good.
    #[boxed]
    pub async fn default_replicas(self, wanted: u32) -> u32 {
        let has_all = |state: &ClusterState| {
            state.brokers().count() >= wanted || state.brokers().iter().len() >= state.nodes().iter().len()
        };
        self.wait_until(self.broker.end_of(TIMEOUT), has_all).await;
        self.node.member.metadata.state().brokers().count().min(wanted).max(1)
    }

    /// Creates a stream. If it needs more servers than have registered, and enough servers were let in, this waits
    /// for them.
    pub(crate) async fn create_with_new_servers(self, command: Command) -> Result<(), NotAgreed> {
        let end = self.broker.end_of(TIMEOUT);
        let created = self.broker.reach(command.clone()).await;
        let Err(NotAgreed::Rejected(Rejection::TooManyReplicas { factor, .. })) = created else { return created };
        let needed = usize::try_from(factor).unwrap_or(usize::MAX);
        if self.node.member.metadata.state().nodes().iter().len() < needed {
            return created;
        }
        match self.wait_until(end, |state| state.brokers().iter().len() >= needed).await {
            true => self.broker.reach(command).await,
            false => created,
        }
    }

    /// Waits until a new stream has as many in-sync replicas as a message under `ALL` needs.
    pub(crate) async fn await_in_sync(self, name: &StreamName) {
        let has_enough = |state: &ClusterState| {
            state.streams().get(name.as_str()).is_none_or(|stream| {
                let minimum =
                    |partition: &Partition| partition.minimum_in_sync(self.node.replicas.min_isr(stream, partition));
                stream.partitions.iter().all(|partition| partition.isr.len() >= minimum(partition))
            })
        };
        // The stream exists in any case, so the result does not matter.
        self.wait_until(self.broker.end_of(TIMEOUT), has_enough).await;
    }

    /// Waits until the committed state, as far as this node has carried it out, is as wanted. Returns whether it is.
    async fn wait_until(self, end: Instant, is_wanted: impl Fn(&ClusterState) -> bool) -> bool {
        let mut done = self.node.member.agreement.carried_out();
        while !is_wanted(&self.node.member.metadata.state()) {
            match timeout_at(end, self.node.member.agreement.carried_out_after(done)).await {
                Ok(Some(further)) => done = further,
                Ok(None) | Err(_) => return false,
            }
        }
        true
    }
}
