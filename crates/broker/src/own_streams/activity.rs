//! The stream `__activity`, which reports what happens in the cluster. The controller publishes the events in
//! order. It leaves out only an event that is too large to be stored. [`ActivityConfig::encode`] decides how an
//! event looks to clients.
//!
//! Events that are not published yet are part of the cluster's metadata. They stay there until the cluster has
//! committed that they were published. If a controller fails in between, the next one publishes the same events
//! again, under the same ids. A reader that skips every id that is not larger than the last one it saw gets each
//! event once and in order.

use std::sync::{Arc, Weak};
use std::time::Duration;

use liftbridge_metadata_raft::{
    ActivityBacklog, ActivityEvent, Command, CreateStream, LogIndex, Part, ProposeError, Rejection,
};
use liftbridge_partition::PublishError;
use liftbridge_types::{Message, PartitionId, Subject};
use thiserror::Error;

use crate::broker::Broker;
use crate::config::ActivityConfig;
use crate::node::Node;
use crate::own_streams::make_own_stream;
use crate::streams::{ACTIVITY, definition_of};

/// How many events are published at most before the cluster commits that they are.
const BURST_MAX: usize = 100;
/// The longest pause after a failure.
const PAUSE_MAX: Duration = Duration::from_secs(10);

/// Why activity could not be published yet.
#[derive(Debug, Error)]
enum ActivityError {
    #[error(transparent)]
    NotAgreed(#[from] ProposeError),
    #[error(transparent)]
    NotPublished(#[from] PublishError),
    #[error("an event was not acknowledged within {timeout:?}")]
    Late { timeout: Duration },
}

/// Publishes activity for as long as this server is the controller. If `config` is `None`, it turns the recording
/// of activity off in the whole cluster instead.
pub(crate) async fn publish_activity(node: Weak<Node>, config: Option<ActivityConfig>, subject: Subject) {
    let Some((mut raft_status, progress)) =
        node.upgrade().map(|node| (node.member.raft_status.clone(), node.member.agreement.progress().clone()))
    else {
        return;
    };
    let mut failures = 0;
    while raft_status.wait_for(|raft_status| raft_status.part == Part::Controller).await.is_ok() {
        let Some(broker) = node.upgrade().map(Broker::of) else { return };
        let seen = broker.node.member.agreement.carried_out();
        let done = match &config {
            Some(config) => publish_what_waits(&broker, config, &subject).await,
            None => record(&broker.node, false).await.map_err(ActivityError::from),
        };
        if !broker.node.member.lifecycle.is_running() {
            return;
        }
        drop(broker);
        match done {
            Ok(()) => {
                failures = 0;
                if progress.beyond(seen).await.is_none() {
                    return;
                }
            }
            Err(error) => {
                let pause = pause_after(failures);
                tracing::warn!(%error, ?pause, "activity waits to be published");
                failures += 1;
                tokio::time::sleep(pause).await;
            }
        }
    }
}

/// The pause after this many failures in a row: 1 s, doubled with each failure, up to [`PAUSE_MAX`].
fn pause_after(failures: u32) -> Duration {
    Duration::from_secs(1_u64.checked_shl(failures).unwrap_or(u64::MAX)).min(PAUSE_MAX)
}

async fn publish_what_waits(broker: &Broker, config: &ActivityConfig, subject: &Subject) -> Result<(), ActivityError> {
    let node = &broker.node;
    // Recording starts first, so that the creation of the stream is its first event.
    record(node, true).await?;
    make_own_stream(
        node,
        CreateStream { subject: subject.clone(), ..definition_of(ACTIVITY, node.replicas.clock.now()) },
    )
    .await?;
    loop {
        let (published, outcome) = publish_in_order(broker, config, &first_waiting(node)).await;
        let Some(published) = published else { return outcome };
        node.member.agreement.reach(Command::PassActivity(published)).await?;
        outcome?;
    }
}

fn first_waiting(node: &Node) -> Vec<Arc<ActivityEvent>> {
    let state = node.member.metadata.state();
    state.activity().into_iter().flat_map(ActivityBacklog::iter).take(BURST_MAX).cloned().collect()
}

/// Publishes each event after the one before is acknowledged. Returns the index of the last acknowledged event.
async fn publish_in_order(
    broker: &Broker,
    config: &ActivityConfig,
    events: &[Arc<ActivityEvent>],
) -> (Option<LogIndex>, Result<(), ActivityError>) {
    let mut published = None;
    for event in events {
        // This server is no longer the controller. The next controller publishes the remaining events.
        if broker.node.member.raft_status.borrow().part != Part::Controller {
            break;
        }
        if let Err(error) = publish(broker, config, event).await {
            return (published, Err(error));
        }
        published = Some(event.index);
    }
    (published, Ok(()))
}

async fn publish(broker: &Broker, config: &ActivityConfig, event: &ActivityEvent) -> Result<(), ActivityError> {
    let message = Message { value: (config.encode)(event), ..Message::default() };
    let timeout = config.publish_timeout;
    let publishing =
        broker.own_streams().publish_own(ACTIVITY.name, PartitionId::default(), message, config.ack_policy);
    match tokio::time::timeout(timeout, publishing).await {
        Ok(Ok(_acked)) => Ok(()),
        // This event can never be published and would block all later ones, so skip it.
        Ok(Err(error @ PublishError::TooLarge { .. })) => {
            tracing::error!(%error, index = %event.index, "an event is missing from the activity stream");
            Ok(())
        }
        Ok(Err(error)) => Err(error.into()),
        Err(_late) => Err(ActivityError::Late { timeout }),
    }
}

/// Turns the recording of activity on or off in the cluster, unless it is already so.
async fn record(node: &Node, is_recorded: bool) -> Result<(), ProposeError> {
    if node.member.metadata.state().activity().is_some() == is_recorded {
        return Ok(());
    }
    match node.member.agreement.reach(Command::RecordActivity(is_recorded)).await {
        Ok(()) | Err(ProposeError::Rejected(Rejection::Stale)) => Ok(()),
        Err(error) => Err(error),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pauses_grow_up_to_ten_seconds() {
        let pauses = [0, 1, 2, 3, 4, 5, 1000].map(|failures| pause_after(failures).as_secs());
        assert_eq!(pauses, [1, 2, 4, 8, 10, 10, 10]);
    }
}
