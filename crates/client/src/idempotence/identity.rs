//! The id of one producer, and its sequencers.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use liftbridge_proto::v1;
use liftbridge_types::{PartitionId, ProducerEpoch, ProducerId};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};
use tonic::Code;
use tracing::debug;

use crate::cluster::{ProducersClient, Router};
use crate::error::CallError;
use crate::idempotence::{Losses, Sequencer};

/// How long the client remembers that the cluster gives it no id. The cluster may be upgraded.
const MEMORY_TIME: Duration = Duration::from_secs(60);
/// How many partitions a producer without a name remembers besides those that are in use.
const PARTITIONS_MAX: usize = if cfg!(test) { 100 } else { 10_000 };

/// One idempotent producer.
///
/// Invariant: a partition never gets two sequencers with the same id and epoch. The second one would use the numbers
/// of the first one, and new messages would count as duplicates. So a producer without a name takes a new id when it
/// forgets partitions, and a producer with a name forgets none.
#[derive(Debug)]
pub(crate) struct Identity {
    reports: Arc<Reports>,
    /// The id and the epoch, if the producer has a name.
    named: Option<(ProducerId, ProducerEpoch)>,
    state: Mutex<State>,
    /// Held by the task that asks for an id.
    opening: tokio::sync::Mutex<()>,
}

/// Where sequencers report what they find out.
#[derive(Debug)]
pub(super) struct Reports {
    pub(super) router: Arc<Router>,
    pub(super) losses: Losses,
    pub(super) is_fenced: AtomicBool,
}

#[derive(Debug, Default)]
struct State {
    /// The id for new sequencers, if the producer has no name.
    unnamed: Option<(ProducerId, ProducerEpoch)>,
    /// When the cluster last refused to give an id.
    refused_at: Option<Instant>,
    sequencers: HashMap<String, BTreeMap<PartitionId, Sequencer>>,
    /// How many sequencers were made with the present id.
    made_count: usize,
}

impl Identity {
    /// A producer without a name. It asks for its id with its first message.
    pub(crate) fn unnamed(router: Arc<Router>, losses: Losses) -> Self {
        let reports = Arc::new(Reports { router, losses, is_fenced: AtomicBool::new(false) });
        Self { reports, named: None, state: Mutex::default(), opening: tokio::sync::Mutex::new(()) }
    }

    /// Takes the name over from the process that had it.
    pub(crate) async fn open_named(router: Arc<Router>, name: &str) -> Result<Self, CallError> {
        if name.is_empty() {
            return Err(CallError::unsent(&"any", Code::InvalidArgument, "the producer's name is empty".to_owned()));
        }
        let named = Some(open(&router, name).await?);
        Ok(Self { named, ..Self::unnamed(router, Losses::default()) })
    }

    /// The id, if the producer has a name.
    pub(crate) fn named_id(&self) -> Option<ProducerId> {
        self.named.map(|(id, _)| id)
    }

    /// Whether a later process has opened the name.
    pub(crate) fn is_fenced(&self) -> bool {
        self.reports.is_fenced.load(Ordering::Relaxed)
    }

    pub(crate) fn losses(&self) -> &Losses {
        &self.reports.losses
    }

    /// The sequencer of a partition. `None` if messages go without stamps. Cancel safe.
    pub(crate) async fn sequencer(&self, stream: &str, partition: PartitionId) -> Result<Option<Sequencer>, CallError> {
        let limits = self.reports.router.limits();
        if !limits.is_idempotent && self.named.is_none() {
            return Ok(None);
        }
        {
            let state = self.state.lock();
            let known = state.sequencers.get(stream).and_then(|partitions| partitions.get(&partition));
            if known.is_some() || state.is_refused() {
                return Ok(known.cloned());
            }
        }
        // Boxed, because this future takes kilobytes, which a publisher would copy for each message.
        Box::pin(self.make_sequencer(stream, partition)).await
    }

    async fn make_sequencer(&self, stream: &str, partition: PartitionId) -> Result<Option<Sequencer>, CallError> {
        let router = &self.reports.router;
        let created_at = router.stream(stream).await?.and_then(|known| known.created_at);
        let turn = timeout(router.limits().request_timeout, self.opening.lock()).await;
        let _turn = turn.map_err(|_| CallError::timed_out("any", "no producer id came in time"))?;
        let Some(producer) = self.producer().await? else { return Ok(None) };
        let state = &mut *self.state.lock();
        let sequencer = state.sequencers.entry(stream.to_owned()).or_default().entry(partition).or_insert_with(|| {
            state.made_count += 1;
            Sequencer::new(producer, (stream, partition), created_at, Arc::clone(&self.reports))
        });
        let sequencer = sequencer.clone();
        if self.named.is_none() && state.made_count >= PARTITIONS_MAX {
            state.forget_idle();
        }
        Ok(Some(sequencer))
    }

    /// The id and the epoch for a new sequencer. The caller holds `opening`.
    async fn producer(&self) -> Result<Option<(ProducerId, ProducerEpoch)>, CallError> {
        {
            let state = self.state.lock();
            let known = self.named.or(state.unnamed);
            if known.is_some() || state.is_refused() {
                return Ok(known);
            }
        }
        let opened = open(&self.reports.router, "").await;
        let mut state = self.state.lock();
        match opened {
            Ok(producer) => (state.unnamed, state.refused_at) = (Some(producer), None),
            Err(error) if error.retryable() => return Err(error),
            // The cluster is too old, or it denies the client. In that case the publish gets an error of its own.
            Err(error) => {
                debug!(%error, "the cluster gives no producer id, so messages go without stamps");
                state.refused_at = Some(Instant::now());
            }
        }
        Ok(state.unnamed)
    }
}

impl State {
    fn is_refused(&self) -> bool {
        self.refused_at.is_some_and(|at| at.elapsed() < MEMORY_TIME)
    }

    fn forget_idle(&mut self) {
        self.sequencers.values_mut().for_each(|partitions| partitions.retain(|_, sequencer| sequencer.is_in_use()));
        self.sequencers.retain(|_, partitions| !partitions.is_empty());
        (self.unnamed, self.made_count) = (None, 0);
    }
}

async fn open(router: &Router, name: &str) -> Result<(ProducerId, ProducerEpoch), CallError> {
    let call = |mut client: ProducersClient, request| async move {
        // A later process has the name. Another try would take it away from that process.
        let is_overtaken = |status: &tonic::Status| status.code() == Code::Aborted;
        client.open_producer(request).await.map_err(|status| match is_overtaken(&status) {
            true => tonic::Status::already_exists(status.message()),
            false => status,
        })
    };
    let (opened, address) = router.call_any(v1::OpenProducerRequest { name: name.to_owned() }, call).await?;
    let producer = ProducerId::new(opened.id).and_then(|id| Ok((id, ProducerEpoch::new(opened.epoch)?)));
    producer.map_err(|error| CallError::from_status(&address.to_string(), &tonic::Status::internal(error.to_string())))
}
