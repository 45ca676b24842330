//! Chooses the broker for each call, and another one when it does not answer. The retries are here, too.

mod lost_cluster;

use std::future::Future;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use liftbridge_proto::api as wire;
use liftbridge_types::PartitionId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tonic::{Code, Request, Response, Status};
use tracing::debug;

use self::lost_cluster::{Demand, LostBrokers};
use super::shared_refreshes::SharedRefreshes;
use crate::cluster::{
    Address, ApiClient, BatchSupport, ClusterMetadata, Connections, KnownStream, MetadataAnswer, MetadataCache, Reach,
    Service,
};
use crate::error::{CallError, RouteError};
use crate::limits::Limits;
use crate::retry::RetryFor;

/// The stream that the client asks about when it only wants to know whether a broker responds. A request without a
/// stream name returns all streams, and a cluster may have tens of thousands.
const PROBE_STREAM: &str = "__cursors";
/// After this time without an answer to a call, the client checks whether the broker responds at all. `SIGN_TIMEOUT`
/// is the time that this check may take.
const CALL_TIMEOUT: Duration = Duration::from_millis(500);
const SIGN_TIMEOUT: Duration = Duration::from_secs(1);
/// For how long the client avoids a broker that [`Router::until_silent`] has found. By then its partitions have other
/// leaders.
const AVOIDED_TIME: Duration = Duration::from_secs(5);
/// How often the client asks whether a stream that it uses as a whole has got more partitions.
pub(crate) const PARTITIONS_AGE_MAX: Duration = Duration::from_secs(5);

/// Which replica may answer a read of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Read {
    /// Only its leader.
    Leader,
    /// Any of its in-sync replicas.
    InSyncReplica,
}

/// Sends calls to the right broker.
#[derive(Debug)]
pub(crate) struct Router {
    connections: Connections,
    cache: MetadataCache,
    refreshes: SharedRefreshes<Result<Option<Arc<KnownStream>>, CallError>>,
    batch_support: BatchSupport,
    limits: Limits,
    /// The position in the list of addresses of the broker that answered last.
    preferred: AtomicUsize,
    /// The broker that was last found silent, and when.
    silent: Mutex<Option<(Address, Instant)>>,
    lost: Mutex<LostBrokers>,
}

impl Router {
    pub(crate) fn new(cache: MetadataCache, connections: Connections, limits: Limits) -> Self {
        let (refreshes, batch_support, preferred) =
            (SharedRefreshes::default(), BatchSupport::default(), AtomicUsize::new(0));
        Self {
            connections,
            cache,
            refreshes,
            batch_support,
            limits,
            preferred,
            silent: Mutex::default(),
            lost: Mutex::default(),
        }
    }

    pub(crate) fn connection_count(&self) -> u64 {
        self.connections.made_count()
    }

    pub(crate) fn limits(&self) -> &Limits {
        &self.limits
    }

    pub(crate) fn cache(&self) -> &MetadataCache {
        &self.cache
    }

    pub(crate) fn batch_support(&self) -> &BatchSupport {
        &self.batch_support
    }

    /// The API client for the broker at `address`.
    pub(crate) fn client(&self, address: &Address) -> Result<ApiClient, CallError> {
        self.service(address)
    }

    /// The client for a service of the broker at `address`.
    pub(crate) fn service<S: Service>(&self, address: &Address) -> Result<S, CallError> {
        self.connections.to(address)
    }

    /// Makes one call to one broker, within the request timeout.
    pub(crate) async fn call_at<S, Q, R, F>(
        &self,
        address: &Address,
        request: Q,
        call: impl FnOnce(S, Request<Q>) -> F,
    ) -> Result<R, CallError>
    where
        S: Service,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        self.call_within(self.limits.request_timeout, address, request, call).await
    }

    /// Makes one call to one broker, within this time.
    pub(crate) async fn call_within<S, Q, R, F>(
        &self,
        time: Duration,
        address: &Address,
        request: Q,
        call: impl FnOnce(S, Request<Q>) -> F,
    ) -> Result<R, CallError>
    where
        S: Service,
        F: Future<Output = Result<Response<R>, Status>>,
    {
        let answer = async { self.ask(time, address, Demand::Nothing.of(request), call).await.outcome };
        self.unless_frozen(address, answer).await
    }

    /// Makes a call that any broker can answer. While brokers are unavailable, it tries one after the other. A
    /// broker that has lost its cluster answers only if the client finds no better one.
    pub(crate) async fn call_any<S, Q, R, F>(
        &self,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
    ) -> Result<(R, Address), CallError>
    where
        S: Service,
        Q: Clone + Send + Sync,
        R: Send,
        F: Future<Output = Result<Response<R>, Status>> + Send,
    {
        self.call_any_unless_silent(request, call, std::convert::identity).await
    }

    /// The same for a call that may not be safe to repeat. `silent` receives the error when a broker got the call and
    /// stopped responding. The error that it returns decides whether another broker is tried.
    pub(crate) async fn call_any_unless_silent<S, Q, R, F>(
        &self,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
        silent: impl Fn(CallError) -> CallError + Send + Sync,
    ) -> Result<(R, Address), CallError>
    where
        S: Service,
        Q: Clone + Send + Sync,
        R: Send,
        F: Future<Output = Result<Response<R>, Status>> + Send,
    {
        let mut tries = self.limits.tries(RetryFor::Full);
        let mut said = None;
        let mut chosen = None;
        loop {
            let (address, position) = chosen.take().unwrap_or_else(|| self.any_address(tries.number()));
            let demand = if self.insists() { Demand::Nothing } else { Demand::Cluster };
            let answer = tokio::select! {
                biased;
                answer = self.ask(tries.time_left(), &address, demand.of(request.clone()), &call) => answer,
                error = self.frozen(&address) => silent(error).into(),
            };
            // The broker has not looked at the call, so even a change can be sent again.
            if answer.has_lost_cluster && demand == Demand::Cluster && answer.outcome.is_err() && tries.go_on() {
                let better = self.find_cluster(&address, tries.time_left() / 2).await;
                chosen = better.or(Some((address, position)));
                continue;
            }
            match answer.outcome {
                Ok(response) => {
                    self.preferred.store(position, Ordering::Relaxed);
                    return Ok((response, address));
                }
                Err(error) if worth_another_broker(&error) && tries.go_on() => {
                    debug!(%address, %error, try_number = tries.number(), "trying another broker");
                    if !error.never_sent {
                        said = Some(error);
                    }
                    tries.pause().await;
                }
                Err(error) => {
                    if error.code == Code::DeadlineExceeded {
                        // Start the next call at another broker.
                        self.preferred.store(position + 1, Ordering::Relaxed);
                    }
                    // The refusal of an earlier broker explains more than a failure to reach the last one.
                    return Err(said.filter(|_| error.never_sent).unwrap_or(error));
                }
            }
        }
    }

    /// Waits for the answer of the broker at `address`. Gives up early if the broker does not respond to any call and
    /// there are other brokers to ask. Such a broker hangs or its machine is gone, and the connection does not show
    /// it.
    pub(crate) async fn unless_frozen<T>(
        &self,
        address: &Address,
        answer: impl Future<Output = Result<T, CallError>>,
    ) -> Result<T, CallError> {
        tokio::select! {
            biased;
            answer = answer => answer,
            error = self.frozen(address) => Err(error),
        }
    }

    async fn frozen(&self, address: &Address) -> CallError {
        if self.cache.addresses().len() < 2 {
            std::future::pending::<()>().await;
        }
        loop {
            tokio::time::sleep(CALL_TIMEOUT).await;
            if let Err(error) = self.ask_for_sign(address, SIGN_TIMEOUT).await.outcome
                && error.code == Code::DeadlineExceeded
            {
                return CallError { code: Code::Unavailable, ..error };
            }
        }
    }

    /// Waits until the broker at `address` owes answers, gives none, and does not respond to any other call either.
    /// `answer_count` says how many answers have come, or `None` if the caller would not turn to another broker now.
    pub(crate) async fn until_silent(
        &self,
        address: &Address,
        answer_count: impl Fn() -> Option<u64> + Send + Sync,
    ) -> CallError {
        loop {
            let before = answer_count();
            tokio::time::sleep(CALL_TIMEOUT).await;
            let is_stuck = || before.is_some() && answer_count() == before;
            if is_stuck()
                && self.cache.addresses().len() > 1
                && let Err(error) = Box::pin(self.ask_for_sign(address, SIGN_TIMEOUT)).await.outcome
                && error.code == Code::DeadlineExceeded
                && is_stuck()
            {
                *self.silent.lock() = Some((address.clone(), Instant::now()));
                return CallError { code: Code::Unavailable, ..error };
            }
        }
    }

    /// Whether this broker was silent a moment ago. Each call to it would use up a second of the time for an ack.
    fn is_avoided(&self, address: &Address) -> bool {
        self.silent.lock().as_ref().is_some_and(|(silent, since)| silent == address && since.elapsed() < AVOIDED_TIME)
    }

    /// Checks whether the broker at `address` responds. Each of the earlier `failures` gives it more time: a second
    /// may not be enough for the first connection to a broker that is far away.
    pub(crate) async fn sign_of_life(&self, address: &Address, failures: u32) -> Result<(), CallError> {
        let time = SIGN_TIMEOUT.saturating_mul(failures.saturating_add(1)).min(self.limits.connect_timeout);
        match self.ask_for_sign(address, time).await.outcome {
            Err(error) if error.retryable() || error.never_sent => Err(error),
            // Any answer, also a refusal, shows that the broker is up.
            Ok(_) | Err(_) => Ok(()),
        }
    }

    /// Makes a call that only the partition's leader answers. Repeats it while the leadership moves or brokers
    /// are unavailable.
    pub(crate) async fn call_leader<S, Q, R, F>(
        self: &Arc<Self>,
        (stream, partition): (&str, PartitionId),
        retry_for: RetryFor,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
    ) -> Result<R, CallError>
    where
        S: Service,
        Q: Clone + Send + Sync,
        R: Send,
        F: Future<Output = Result<Response<R>, Status>> + Send,
    {
        self.call_leader_within((stream, partition), retry_for, None, request, call).await
    }

    /// The same. If `answer_time` is given, each try may take so long, and `retry_for` is only for finding the leader.
    pub(crate) async fn call_leader_within<S, Q, R, F>(
        self: &Arc<Self>,
        (stream, partition): (&str, PartitionId),
        retry_for: RetryFor,
        answer_time: Option<Duration>,
        request: Q,
        call: impl Fn(S, Request<Q>) -> F + Send + Sync,
    ) -> Result<R, CallError>
    where
        S: Service,
        Q: Clone + Send + Sync,
        R: Send,
        F: Future<Output = Result<Response<R>, Status>> + Send,
    {
        let mut tries = self.limits.tries(retry_for);
        loop {
            // Without a known leader, ask any broker. It refuses if it does not lead the partition, but it may have
            // become the leader.
            let leader = self.read_address(stream, partition, Read::Leader).await;
            let address = leader.unwrap_or_else(|_| self.any_address(tries.number()).0);
            let time = answer_time.unwrap_or_else(|| tries.time_left());
            let error = match self.call_within(time, &address, request.clone(), &call).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };
            if !(error.retryable() || error.is_elsewhere()) {
                return Err(error);
            }
            // Do this before the pause. A caller may cancel the call during the pause, and the next call must not
            // start with the same broker.
            self.turn_away_from(&address);
            if !tries.go_on() {
                return Err(error);
            }
            debug!(stream, %partition, %error, try_number = tries.number(), "asking the leader again");
            tries.pause().await;
        }
    }

    fn any_address(&self, try_number: u32) -> (Address, usize) {
        let addresses = self.cache.addresses();
        let tried = usize::try_from(try_number).unwrap_or(usize::MAX);
        let position = self.preferred.load(Ordering::Relaxed).wrapping_add(tried) % addresses.len();
        let position = (position + usize::from(self.is_avoided(&addresses[position]))) % addresses.len();
        (addresses[position].clone(), position)
    }

    /// Called when the broker at `address` does not answer, or does not lead a partition that it was expected to
    /// lead. The client forgets the known leaders and asks another broker first, because this one may be cut off from
    /// the cluster without knowing it.
    pub(crate) fn turn_away_from(&self, address: &Address) {
        self.cache.forget_streams();
        let addresses = self.cache.addresses();
        let preferred = self.preferred.load(Ordering::Relaxed) % addresses.len();
        if addresses.get(preferred) == Some(address) {
            self.preferred.store(preferred + 1, Ordering::Relaxed);
        }
    }

    /// Asks for `streams` (an empty list means all) and remembers the answer.
    pub(crate) async fn fetch_metadata(&self, streams: Vec<String>) -> Result<ClusterMetadata, CallError> {
        Ok(self.ask_about(streams).await?.metadata)
    }

    async fn ask_about(&self, streams: Vec<String>) -> Result<MetadataAnswer, CallError> {
        let request = wire::FetchMetadataRequest { streams: streams.clone(), groups: Vec::new() };
        let (response, source) = self
            .call_any(request, |mut client: ApiClient, request| async move { client.fetch_metadata(request).await })
            .await?;
        let answer = MetadataAnswer::of(response);
        self.cache.update(&answer, &streams, &source);
        Ok(answer)
    }

    /// The coordinator of a consumer group and its epoch; `None` when there is no such group. The request also names
    /// the stream `asked`, because a request without a stream name returns all streams.
    pub(crate) async fn fetch_group(
        &self,
        group: &str,
        asked: &str,
    ) -> Result<Option<wire::ConsumerGroupMetadata>, CallError> {
        let asked = vec![asked.to_owned()];
        let request = wire::FetchMetadataRequest { streams: asked.clone(), groups: vec![group.to_owned()] };
        let (mut response, source) = self
            .call_any(request, |mut client: ApiClient, request| async move { client.fetch_metadata(request).await })
            .await?;
        let told = response.group_metadata.pop();
        self.cache.update(&MetadataAnswer::of(response), &asked, &source);
        Ok(told.filter(|told| told.error() == wire::consumer_group_metadata::Error::Ok))
    }

    /// Asks for one stream again; `None` when the broker that answers does not know it.
    ///
    /// The result comes from the answer, not from the cache. Another task may empty the cache at any moment, and then
    /// the stream would seem not to exist.
    pub(crate) async fn refresh(self: &Arc<Self>, name: &str) -> Result<Option<Arc<KnownStream>>, CallError> {
        let (router, wanted) = (Arc::clone(self), name.to_owned());
        let request = async move {
            let answer = router.ask_about(vec![wanted.clone()]).await?;
            Ok(answer.streams().find(|stream| stream.name == wanted))
        };
        self.refreshes.answer(name, Box::pin(request)).await
    }

    /// A stream as the client remembers it, or else as a broker describes it; `None` when it does not exist.
    pub(crate) async fn stream(self: &Arc<Self>, name: &str) -> Result<Option<Arc<KnownStream>>, CallError> {
        match self.cache.stream(name) {
            Some(stream) => Ok(Some(stream)),
            // Boxed, because this future takes kilobytes, which a publisher would copy for each message.
            None => Box::pin(self.refresh(name)).await,
        }
    }

    /// Like [`Router::stream`], but `None` only when no broker knows the stream. A broker that has just started, or
    /// that lags behind, does not know new streams yet. The number of partitions is at most [`PARTITIONS_AGE_MAX`] old,
    /// if a broker answers in time.
    pub(crate) async fn stream_of_any_broker(
        self: &Arc<Self>,
        name: &str,
    ) -> Result<Option<Arc<KnownStream>>, CallError> {
        if self.cache.is_due(name, PARTITIONS_AGE_MAX) {
            let _ = Box::pin(tokio::time::timeout(CALL_TIMEOUT, self.refresh(name))).await;
        }
        let mut stream = self.stream(name).await?;
        for _ in 1..self.cache.addresses().len() {
            if stream.is_some() {
                break;
            }
            self.preferred.fetch_add(1, Ordering::Relaxed);
            stream = Box::pin(self.refresh(name)).await?;
        }
        Ok(stream)
    }

    /// The broker that answers reads of a partition.
    pub(crate) async fn read_address(
        self: &Arc<Self>,
        stream: &str,
        partition: PartitionId,
        read: Read,
    ) -> Result<Address, RouteError> {
        let known = self.stream(stream).await?;
        let known = known.ok_or_else(|| RouteError::UnknownStream { stream: stream.to_owned() })?;
        let found = match read {
            Read::Leader => self.cache.leader_in(&known, partition),
            Read::InSyncReplica => self.cache.in_sync_replica_in(&known, partition),
        };
        match found {
            Err(error) => self.lost_owner(&known, partition).await.ok_or(error),
            Ok(address) => Ok(address),
        }
    }

    /// The broker that takes messages for a partition: its leader or, while none is known, any broker, which forwards
    /// them.
    pub(crate) async fn publish_address(
        self: &Arc<Self>,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Address, CallError> {
        let known = self.stream(stream).await?;
        if let Some(leader) = known.as_ref().and_then(|known| self.cache.leader_in(known, partition).ok()) {
            // The server behind a local socket forwards them, too.
            let is_forwarded = self.connections.reach(false) == Reach::Socket && !Reach::Socket.has(&leader);
            return Ok(if is_forwarded { self.any_address(0).0 } else { leader });
        }
        // Forget the stream, so that the next message asks again. There may be a leader by then.
        self.cache.forget_stream(stream);
        if let Some(known) = known
            && let Some(owner) = self.lost_owner(&known, partition).await
        {
            return Ok(owner);
        }
        Ok(self.any_address(0).0)
    }

    /// The same after the broker at `left` has announced that it stops. Other brokers may not know that yet.
    pub(crate) async fn publish_address_after(
        self: &Arc<Self>,
        left: &Address,
        stream: &str,
        partition: PartitionId,
    ) -> Result<Address, CallError> {
        let address = self.publish_address(stream, partition).await?;
        if address != *left && !self.is_avoided(&address) {
            return Ok(address);
        }
        self.turn_away_from(&address);
        Ok(self.any_address(0).0)
    }
}

/// Whether another broker, or the same one a little later, may succeed with this call. After a missed deadline the
/// answer is no: the full time was spent, and the broker may have carried out the call.
fn worth_another_broker(error: &CallError) -> bool {
    error.retryable() && error.code != Code::DeadlineExceeded
}
