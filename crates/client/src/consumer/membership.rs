//! Membership in a consumer group: joining, heartbeats, fetching the assignment, and leaving. This module also finds
//! the group's coordinator again when it does not answer.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::PartitionId;
use tokio::sync::watch;
use tokio::time::Instant;
use tonic::Code;
use tracing::{debug, info, warn};

use super::options::ConsumerOptions;
use super::readers::PartitionKey;
use crate::client::Client;
use crate::cluster::ApiClient;
use crate::cursors::CURSORS;
use crate::error::CallError;
use crate::retry::RetryFor;

/// Heartbeats within the time after which the coordinator gives up a silent member.
const PER_TIMEOUT: u32 = 3;
/// The first and the longest pause before the member asks again after a failed request. Each pause is twice as long
/// as the one before.
const PAUSE_FIRST: Duration = Duration::from_millis(50);
const PAUSE_MAX: Duration = Duration::from_secs(1);

/// The partitions that a member is to read.
#[derive(Debug, Default)]
pub(super) struct Assigned {
    /// Grows with every change and with every answer of the coordinator.
    pub(super) number: u64,
    /// The group's epoch.
    pub(super) epoch: u64,
    /// The epoch of the group at which this consumer joined. It has been a member without a break since then.
    pub(super) joined: u64,
    pub(super) partitions: BTreeSet<PartitionKey>,
    /// Why the member has no partitions, if the cluster has refused its credentials or rights.
    pub(super) denial: Option<CallError>,
}

impl Assigned {
    /// No partitions: the state of a consumer that has just joined.
    pub(super) fn begun(joined: &Joined) -> Self {
        Self { epoch: joined.epoch, joined: joined.since, ..Self::default() }
    }
}

/// The identity of a member. Cheap to clone.
#[derive(Clone, Debug)]
pub(super) struct Membership {
    client: Client,
    member: Arc<Member>,
}

#[derive(Debug)]
struct Member {
    group: String,
    consumer: String,
    streams: Vec<String>,
}

/// What a member knows of its group and coordinator.
#[derive(Clone, Debug)]
pub(super) struct Joined {
    coordinator: String,
    epoch: u64,
    /// The epoch of the group at which it joined.
    since: u64,
    interval: Duration,
    coordinator_timeout: Duration,
}

impl Membership {
    /// Joins the group.
    pub(super) async fn join(
        client: &Client,
        group: &str,
        options: &ConsumerOptions,
    ) -> Result<(Self, Joined), CallError> {
        let consumer = options.id.clone().unwrap_or_else(|| format!("{:032x}", rand::random::<u128>()));
        let member = Arc::new(Member { group: group.to_owned(), consumer, streams: options.streams.clone() });
        let membership = Self { client: client.clone(), member };
        let mut tries = client.router().limits().tries(RetryFor::Full);
        loop {
            match membership.ask_to_join(true).await {
                // The consumer may have joined already. Joining again is safe, because it then replaces itself.
                Err(error) if error.code == Code::Internal && tries.go_on() => tries.pause().await,
                joined => return joined.map(|joined| (membership, joined)),
            }
        }
    }

    /// A membership that no server knows of.
    #[cfg(test)]
    pub(super) fn unheard_of(client: &Client) -> Self {
        let member = Member { group: "g".to_owned(), consumer: "c".to_owned(), streams: Vec::new() };
        Self { client: client.clone(), member: Arc::new(member) }
    }

    pub(super) fn consumer(&self) -> &str {
        &self.member.consumer
    }

    pub(super) fn group(&self) -> &str {
        &self.member.group
    }

    /// The identity with which the consumer reads partitions.
    pub(super) fn reader(&self, epoch: u64) -> wire::Consumer {
        let Member { group, consumer, .. } = &*self.member;
        wire::Consumer { group_id: group.clone(), group_epoch: epoch, consumer_id: consumer.clone() }
    }

    /// Leaves the group. `joined_at` is the epoch at which this consumer joined.
    pub(super) async fn leave(&self, joined_at: u64) -> Result<(), CallError> {
        let Member { group, consumer, .. } = &*self.member;
        let (group_id, consumer_id) = (group.clone(), consumer.clone());
        let request = wire::LeaveConsumerGroupRequest { group_id, consumer_id, joined_at };
        let call = self.client.router().call_any(request, |mut client: ApiClient, request| async move {
            client.leave_consumer_group(request).await
        });
        match call.await {
            // The group does not know this consumer any more, or another consumer has taken its id.
            Err(error) if error.not_in_group || error.code == Code::NotFound => Ok(()),
            left => left.map(|_| ()),
        }
    }

    /// Keeps the consumer in the group and sends its assignments to `assigned`, until the task is aborted.
    pub(super) async fn keep_up(self, mut joined: Joined, assigned: watch::Sender<Arc<Assigned>>) {
        let mut heard_at = Instant::now();
        let mut pause = PAUSE_FIRST;
        let mut is_replaced = false;
        loop {
            match self.fetch(&joined).await {
                Ok(answer) => {
                    heard_at = Instant::now();
                    (pause, is_replaced) = (PAUSE_FIRST, false);
                    assigned.send_modify(|assigned| {
                        let (number, epoch) = (assigned.number + 1, answer.epoch);
                        *assigned = Arc::new(Assigned {
                            number,
                            epoch,
                            joined: joined.since,
                            partitions: partitions(answer),
                            denial: None,
                        });
                    });
                    tokio::time::sleep(joined.interval).await;
                }
                Err(error) => {
                    debug!(coordinator = joined.coordinator, %error, "the coordinator does not say what to read");
                    match self.find_out(&joined, &error).await {
                        Err(error) if error.is_denied() => {
                            give_up(&assigned, &joined, Some(error));
                            // An operator may give the right back, so the heartbeats go on at their usual pace.
                            tokio::time::sleep(joined.interval.max(PAUSE_MAX)).await;
                            continue;
                        }
                        Ok(news) if (&news.coordinator, news.epoch) != (&joined.coordinator, joined.epoch) => {
                            if news.since != joined.since {
                                give_up(&assigned, &news, None);
                            }
                            joined = news;
                            continue;
                        }
                        Ok(_) if heard_at.elapsed() > joined.coordinator_timeout => self.report(&joined).await,
                        Ok(_) => {}
                        Err(error) if error.is_elsewhere() && !std::mem::replace(&mut is_replaced, true) => {
                            let Member { group, consumer, .. } = &*self.member;
                            warn!(%group, %consumer, %error,
                                "this consumer reads nothing while another one of its id is in the group");
                            give_up(&assigned, &joined, None);
                        }
                        Err(error) => debug!(%error, "no broker says which one coordinates the group"),
                    }
                    // Another consumer has this id. It keeps its place until the group has not heard from it for a
                    // while.
                    tokio::time::sleep(if is_replaced { pause.max(joined.interval) } else { pause }).await;
                    pause = (pause * 2).min(PAUSE_MAX);
                }
            }
        }
    }

    /// Joins again after the group has removed this consumer. A consumer that has joined with the same id since then
    /// keeps its place.
    async fn join_again(&self) -> Result<Joined, CallError> {
        self.ask_to_join(false).await
    }

    async fn ask_to_join(&self, replaces: bool) -> Result<Joined, CallError> {
        let Member { group, consumer, streams } = &*self.member;
        let (group_id, consumer_id) = (group.clone(), consumer.clone());
        let request = wire::JoinConsumerGroupRequest { group_id, consumer_id, streams: streams.clone(), replaces };
        let call = self.client.router().call_any(request, |mut client: ApiClient, request| async move {
            client.join_consumer_group(request).await
        });
        let (joined, _) = call.await?;
        let timeout = |nanos: i64| Duration::from_nanos(u64::try_from(nanos).unwrap_or(0));
        Ok(Joined {
            coordinator: joined.coordinator,
            epoch: joined.epoch,
            since: joined.epoch,
            interval: timeout(joined.consumer_timeout) / PER_TIMEOUT,
            coordinator_timeout: timeout(joined.coordinator_timeout),
        })
    }

    async fn fetch(&self, joined: &Joined) -> Result<wire::FetchConsumerGroupAssignmentsResponse, CallError> {
        let router = self.client.router();
        let Some(address) = router.cache().broker(&joined.coordinator) else {
            let (address, message) = (joined.coordinator.clone(), "its address is not known".to_owned());
            return Err(CallError { address, code: Code::Unavailable, message, never_sent: true, not_in_group: false });
        };
        let Member { group, consumer, .. } = &*self.member;
        let (group_id, consumer_id) = (group.clone(), consumer.clone());
        let request = wire::FetchConsumerGroupAssignmentsRequest {
            group_id,
            consumer_id,
            epoch: joined.epoch,
            joined_at: joined.since,
        };
        let call = router.call_at(&address, request, |mut client: ApiClient, request| async move {
            client.fetch_consumer_group_assignments(request).await
        });
        call.await
    }

    /// Finds the group's coordinator after a request to the last known one failed with `error`. If the group has
    /// removed this member because it was silent, the member joins again.
    async fn find_out(&self, joined: &Joined, error: &CallError) -> Result<Joined, CallError> {
        if error.is_denied() {
            return Err(error.clone());
        }
        if error.code == Code::NotFound || error.not_in_group {
            info!(group = self.member.group, "this consumer was put out of its group and joins again");
            return self.join_again().await;
        }
        let told = self.client.router().fetch_group(&self.member.group, CURSORS).await?;
        Ok(match told {
            Some(told) => Joined { coordinator: told.coordinator, epoch: told.epoch, ..joined.clone() },
            // The group is gone, because all of its members were removed.
            None => self.join_again().await?,
        })
    }

    async fn report(&self, joined: &Joined) {
        let Member { group, consumer, .. } = &*self.member;
        let request = wire::ReportConsumerGroupCoordinatorRequest {
            group_id: group.clone(),
            consumer_id: consumer.clone(),
            coordinator: joined.coordinator.clone(),
            epoch: joined.epoch,
        };
        let call = self.client.router().call_any(request, |mut client: ApiClient, request| async move {
            client.report_consumer_group_coordinator(request).await
        });
        if let Err(error) = call.await {
            debug!(%error, "the coordinator was reported in vain");
        }
    }
}

/// Makes the consumer give up all partitions.
fn give_up(assigned: &watch::Sender<Arc<Assigned>>, joined: &Joined, denial: Option<CallError>) {
    assigned.send_modify(|assigned| {
        *assigned = Arc::new(Assigned { number: assigned.number + 1, denial, ..Assigned::begun(joined) });
    });
}

fn partitions(answer: wire::FetchConsumerGroupAssignmentsResponse) -> BTreeSet<PartitionKey> {
    let of_stream = |assigned: wire::PartitionAssignment| {
        let numbers = assigned.partitions.into_iter().filter_map(PartitionId::from_wire);
        numbers.map(move |partition| PartitionKey(assigned.stream.clone(), partition))
    };
    answer.assignments.into_iter().flat_map(of_stream).collect()
}
