//! Keeps calls away from a broker that has lost its cluster, as long as another broker has one.
//!
//! Such a broker marks its answers. It cannot know whether a majority exists elsewhere, so the client finds that out.

use std::collections::HashMap;
use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt as _, StreamExt as _};
use liftbridge_proto::{CLUSTER, CLUSTER_OPTIONAL, CLUSTER_REQUIRED, METADATA, METADATA_COMPLETE, api as wire};
use liftbridge_types::PartitionId;
use tokio::time::Instant;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status};
use tracing::{info, warn};

use super::{PROBE_STREAM, Router, SIGN_TIMEOUT};
use crate::cluster::MetadataAnswer;
use crate::cluster::{Address, ApiClient, Service, StreamInfo};
use crate::error::CallError;

/// For how long the client relies on what it has found out. A search can take a second, so not every call makes one.
const FINDING_AGE_MAX: Duration = Duration::from_secs(5);

/// What a call demands of its broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Demand {
    /// A broker that has lost its cluster refuses the call, and does not carry it out.
    Cluster,
    /// It answers with whatever it knows.
    Nothing,
}

impl Demand {
    pub(super) fn of<Q>(self, message: Q) -> Request<Q> {
        let value = match self {
            Self::Cluster => CLUSTER_REQUIRED,
            Self::Nothing => CLUSTER_OPTIONAL,
        };
        let mut request = Request::new(message);
        request.metadata_mut().insert(CLUSTER, MetadataValue::from_static(value));
        request
    }
}

/// How one call to one broker has ended.
pub(super) struct Answer<R> {
    pub(super) outcome: Result<R, CallError>,
    pub(super) has_lost_cluster: bool,
}

impl<R> From<CallError> for Answer<R> {
    fn from(error: CallError) -> Self {
        Self { outcome: Err(error), has_lost_cluster: false }
    }
}

/// What the client has found out about brokers that have lost their cluster.
#[derive(Debug, Default)]
pub(super) struct LostBrokers {
    /// When the client last searched in vain. `None` once a broker has answered that has a cluster.
    searched_at: Option<Instant>,
    /// The brokers that [`Router::lost_owner`] has asked recently.
    owners: HashMap<Address, Finding>,
}

#[derive(Clone, Copy, Debug)]
struct Finding {
    has_lost_cluster: bool,
    at: Instant,
}

impl Router {
    pub(super) async fn ask<S, Q, R, F>(
        &self,
        time: Duration,
        address: &Address,
        mut request: Request<Q>,
        call: impl FnOnce(S, Request<Q>) -> F,
    ) -> Answer<R>
    where
        S: Service,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let service = match self.connections.to(address) {
            Ok(service) => service,
            Err(error) => return error.into(),
        };
        request.set_timeout(time);
        // Only calls about metadata read this header.
        request.metadata_mut().insert(METADATA, MetadataValue::from_static(METADATA_COMPLETE));
        match tokio::time::timeout(time, call(service, request)).await {
            Ok(Ok(response)) => {
                let has_lost_cluster = response.metadata().contains_key(CLUSTER);
                if !has_lost_cluster {
                    self.lost.lock().searched_at = None;
                }
                Answer { outcome: Ok(response.into_inner()), has_lost_cluster }
            }
            Ok(Err(status)) => Answer {
                outcome: Err(CallError::from_status(&address.to_string(), &status)),
                has_lost_cluster: status.metadata().contains_key(CLUSTER),
            },
            Err(_) => CallError::timed_out(&address.to_string(), "no answer in time").into(),
        }
    }

    pub(super) async fn ask_for_sign(&self, address: &Address, time: Duration) -> Answer<wire::FetchMetadataResponse> {
        let request = wire::FetchMetadataRequest { streams: vec![PROBE_STREAM.to_owned()], groups: Vec::new() };
        let call = |mut client: ApiClient, request| async move { client.fetch_metadata(request).await };
        self.ask(time, address, Demand::Nothing.of(request), call).await
    }

    /// Checks whether the broker at `address` answers, and remembers what it says. If it has lost its cluster, the
    /// answer of a better broker counts, because even its users and rules may be out of date.
    pub(crate) async fn probe(&self, address: &Address) -> Result<(), CallError> {
        let time = self.limits.request_timeout;
        let remember = |answer: Answer<wire::FetchMetadataResponse>, source| {
            self.cache.update(&MetadataAnswer::of(answer.outcome?), &[PROBE_STREAM.to_owned()], source);
            Ok(())
        };
        let answer = self.unless_frozen(address, self.ask_for_sign(address, time).map(Ok)).await?;
        let has_lost_cluster = answer.has_lost_cluster;
        let outcome = remember(answer, address);
        if !has_lost_cluster {
            return outcome;
        }
        let Some((better, _)) = self.find_cluster(address, time).await else { return outcome };
        remember(self.ask_for_sign(&better, time).await, &better).or(outcome)?;
        let position = self.cache.addresses().iter().position(|known| *known == better);
        self.preferred.store(position.unwrap_or_default(), Ordering::Relaxed);
        Ok(())
    }

    /// Whether the client takes the answers of brokers that have lost their cluster, because it knows no better one.
    pub(crate) fn insists(&self) -> bool {
        self.lost.lock().searched_at.is_some_and(|at| at.elapsed() < FINDING_AGE_MAX)
    }

    /// The request that begins a subscription. It demands no cluster, because a partition with one replica needs none.
    pub(crate) fn read_request<Q>(&self, message: Q) -> Request<Q> {
        if self.insists() { Demand::Nothing.of(message) } else { Request::new(message) }
    }

    /// Asks all brokers but `lost` at once. Returns the first that has a cluster, and its position among the addresses.
    pub(super) fn find_cluster<'a>(
        &'a self,
        lost: &'a Address,
        time: Duration,
    ) -> BoxFuture<'a, Option<(Address, usize)>> {
        let ask = move |(position, address): (usize, Address)| async move {
            let answer = self.ask_for_sign(&address, time.min(SIGN_TIMEOUT)).await;
            let is_up = answer.outcome.err().is_none_or(|error| error.is_denied() && !error.never_sent);
            (is_up && !answer.has_lost_cluster).then_some((address, position))
        };
        Box::pin(async move {
            // If the last search was in vain, other calls do not wait for this one.
            let is_repeated = self.lost.lock().searched_at.as_mut().map(|at| *at = Instant::now()).is_some();
            let others = self.cache.addresses().into_iter().enumerate().filter(|(_, address)| address != lost);
            let mut answers: FuturesUnordered<_> = others.map(ask).collect();
            while let Some(answer) = answers.next().await {
                if let Some((address, position)) = answer {
                    info!(%lost, %address, "a broker has lost its cluster: using another one");
                    self.lost.lock().searched_at = None;
                    self.cache.forget_streams();
                    return Some((address, position));
                }
            }
            if !is_repeated {
                warn!(%lost, "a broker has lost its cluster, and no better one answers: its answers may be old");
                (self.limits.on_lost_cluster)(&lost.to_string());
            }
            self.lost.lock().searched_at = Some(Instant::now());
            None
        })
    }

    /// The broker with the only replica of a partition, if it has lost its cluster. For the majority that partition
    /// has no leader, but the broker still serves it.
    pub(super) fn lost_owner<'a>(
        &'a self,
        stream: &'a StreamInfo,
        partition: PartitionId,
    ) -> BoxFuture<'a, Option<Address>> {
        Box::pin(async move {
            let [owner] = stream.partition(partition)?.replicas.as_slice() else { return None };
            let address = self.cache.former_broker(owner)?;
            let recent = {
                let owners = &mut self.lost.lock().owners;
                owners.retain(|_, finding| finding.at.elapsed() < FINDING_AGE_MAX);
                owners.get(&address).copied()
            };
            if let Some(finding) = recent {
                return finding.has_lost_cluster.then_some(address);
            }
            let has_lost_cluster = self.ask_for_sign(&address, SIGN_TIMEOUT).await.has_lost_cluster;
            self.lost.lock().owners.insert(address.clone(), Finding { has_lost_cluster, at: Instant::now() });
            has_lost_cluster.then_some(address)
        })
    }

    /// Returns when a majority has given a partition to another leader than the broker at `lost`. That broker may never
    /// hear of it, so its subscriptions would wait for ever.
    pub(crate) async fn until_replaced(self: Arc<Self>, lost: Address, stream: String, partition: PartitionId) {
        loop {
            tokio::time::sleep(FINDING_AGE_MAX).await;
            let Ok(Some(known)) = self.refresh(&stream).await else { continue };
            let Ok(leader) = self.cache.leader_in(&known, partition) else { continue };
            if self.insists() {
                continue;
            }
            if leader != lost {
                return;
            }
            // A new majority names the old leader until it has fenced it. So only the broker itself can tell that it
            // has its cluster again. From then on it ends its subscriptions when it is replaced.
            let answer = self.ask_for_sign(&lost, SIGN_TIMEOUT).await;
            if answer.outcome.is_ok() && !answer.has_lost_cluster {
                std::future::pending::<()>().await;
            }
        }
    }
}

#[cfg(test)]
mod tests;
