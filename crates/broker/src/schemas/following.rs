//! Reads `__schemas` into this server's copy: in every tick, and whenever a request must not miss a change.

use std::sync::atomic::Ordering;
use std::sync::{Arc, Weak};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::LogIndex;
use liftbridge_metadata_raft::Stream;
use liftbridge_partition::{Isolation, StartPosition};
use liftbridge_schemas::{Code, RegistryError};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{Offset, PartitionId, SchemaName};
use tokio::time::{Instant, sleep, timeout, timeout_at};

use crate::broker::{Broker, SchemaCalls};
use crate::node::Node;
use crate::peers::calls::AskReport;
use crate::reports::ReportTopic;
use crate::requests::{Fetch, FetchGoal, Fetched};
use crate::schema_state::{AppliedRecords, MEMORY, ReadRound, RegistrySource};
use crate::streams::definition_of;

const TICK: Duration = Duration::from_millis(400);
/// How long a request waits for the leader of `__schemas`, and the pause between its tries.
const TIMEOUT: Duration = Duration::from_secs(4);
pub(super) const RETRY_PAUSE: Duration = Duration::from_millis(20);
/// A leader that is frozen must not hold up the reads at its successor.
const FETCH_TIMEOUT: Duration = Duration::from_secs(2);
/// The time between two looks at troubles that may have begun or ended.
const REVIEW_INTERVAL: Duration = Duration::from_secs(10);

impl SchemaCalls<'_> {
    /// Creates `__schemas` when it is first needed.
    pub(crate) async fn make_stream(self) -> Result<Arc<Stream>, String> {
        let definition = definition_of(SCHEMAS, self.node.replicas.clock.now());
        self.broker.own_streams().make_table(definition).await.map_err(|_| "it cannot be created now".to_owned())
    }

    /// Returns when the copy has all that was committed before this call. Requests share the read.
    pub(super) async fn catch_up(self) -> Result<(), RegistryError> {
        self.check_internal()?;
        let deadline = Instant::now() + TIMEOUT;
        let mut failure = "its leader does not answer".to_owned();
        while let Ok(tried) = timeout_at(deadline, self.next_round()).await {
            let Err(reason) = tried else { return self.check_internal() };
            failure = reason;
            if Instant::now() + RETRY_PAUSE >= deadline {
                break;
            }
            sleep(RETRY_PAUSE).await;
        }
        Err(Code::Unavailable.because(format_args!("`__schemas` cannot be read: {failure}")))
    }

    /// Waits for a round of reads that begins after this call. One that is running may miss the latest change.
    async fn next_round(self) -> Result<(), String> {
        if self.broker.agreed(SCHEMAS.name).is_none() {
            if self.node.member.has_opened() && self.node.member.raft_status.borrow().alone {
                return Ok(());
            }
            // Another server may have created it a moment ago. Only the controller can tell.
            self.make_stream().await?;
        }
        let copy = &self.node.schemas.copy;
        let before = copy.begun.load(Ordering::SeqCst);
        let mut ended = copy.ended.subscribe();
        copy.is_wanted.notify_one();
        let round = ended.wait_for(|round| round.number > before).await.map_err(|error| error.to_string())?;
        round.failure.clone().map_or(Ok(()), Err)
    }

    /// Reads the new records into the copy, and tells the waiting requests the outcome.
    async fn run_round(self) {
        let copy = &self.node.schemas.copy;
        let number = copy.begun.fetch_add(1, Ordering::SeqCst) + 1;
        let failure = self.read_on().await.err();
        copy.followed.lock().is_loaded |= failure.is_none();
        copy.ended.send_replace(ReadRound { number, failure });
    }

    fn own_stream(self) -> Result<Arc<Stream>, String> {
        match self.broker.agreed(SCHEMAS.name) {
            Some(stream) if self.check_internal().is_ok() => Ok(stream),
            _ => Err("it does not exist".to_owned()),
        }
    }

    async fn read_on(self) -> Result<(), String> {
        let state = &self.node.schemas;
        let stream = self.own_stream()?;
        let followed_id = *state.copy.followed.lock().stream_id.get_or_insert(stream.id);
        if followed_id == stream.id {
            let from = state.copy.followed.lock().end;
            return self.read_to_end(&stream, from, |fetched| self.take_in(fetched)).await;
        }

        // `links reset` has replaced the stream. The old copy goes on serving until the link has brought records.
        let anew = self.read_anew(&stream).await?;
        if anew.end > Offset::ZERO || !stream.overrides.topic_configs.has_inflow() {
            let mut followed = state.copy.followed.lock();
            state.compiled.lock().clear();
            state.cache.lock().version = anew.version();
            *followed = anew;
        }
        Ok(())
    }

    async fn read_anew(self, stream: &Stream) -> Result<AppliedRecords, String> {
        let mut anew = AppliedRecords::default();
        self.read_to_end(stream, Offset::ZERO, |fetched| anew.take_in(fetched)).await?;
        anew.stream_id = Some(stream.id);
        anew.is_loaded = true;
        Ok(anew)
    }

    /// Gives the committed records from `next` on to `take`.
    async fn read_to_end(
        self,
        stream: &Stream,
        mut next: Offset,
        mut take: impl FnMut(&Fetched),
    ) -> Result<(), String> {
        // The first answer sets the end, so that later changes cannot prolong the read.
        let mut end = None;
        while end.is_none_or(|end| next < end) {
            let start = StartPosition::Offset(liftbridge_commitlog::kafka_offset(next));
            let partition = PartitionId::default();
            let isolation = Isolation::ReadUncommitted;
            let goal = FetchGoal::Records;
            let fetch = Fetch { stream: stream.name.clone(), stream_id: stream.id, partition, start, isolation, goal };
            let fetched = timeout(FETCH_TIMEOUT, self.broker.reading().fetch(Authorized::internal(fetch))).await;
            let fetched = fetched.map_err(|_| "its leader does not answer")?.map_err(|error| error.to_string())?;
            take(&fetched);

            let target = *end.get_or_insert(fetched.high_watermark);
            if fetched.next == next && next < target {
                return Err("its records are on their way from the archive".to_owned());
            }
            next = fetched.next;
        }
        Ok(())
    }

    fn take_in(self, fetched: &Fetched) {
        let mut followed = self.node.schemas.copy.followed.lock();
        followed.take_in(fetched);

        // This outdates the cached answers. Otherwise a deleted version would go on passing checks.
        let mut cache = self.node.schemas.cache.lock();
        cache.version = cache.version.max(followed.version());
    }

    /// Looks whether troubles have begun or ended.
    async fn review(self) {
        let state = &self.node.schemas;
        let is_damaged = state.copy.followed.lock().registry.damage().is_some();
        // Another replica may have had the records.
        if is_damaged
            && let Ok(stream) = self.own_stream()
            && let Ok(anew) = self.read_anew(&stream).await
        {
            let mut followed = state.copy.followed.lock();
            if anew.registry.damage().is_none() && anew.stream_id == followed.stream_id && anew.end >= followed.end {
                *followed = anew;
            }
        }
        if state.may_have_outage.swap(false, Ordering::Relaxed) {
            let answer = self.ask_outside(&SchemaName::Id(1), None).await;
            *state.outage.lock() = answer.err();
        }
        if !matches!(state.config.source, RegistrySource::Internal) {
            let member = &self.node.member;
            let own = state.config.source.name();
            let ids = Vec::from_iter(member.metadata.state().brokers().iter().map(|(id, _)| id.clone()));
            let question = AskReport { topic: ReportTopic::Server, index: LogIndex::default() };
            let reports = join_all(ids.iter().map(|id| member.ask(id, question.clone()))).await;
            let mut sources =
                ids.iter().zip(reports).filter_map(|(id, report)| Some((id, report.ok()??.schema_registry)));
            let other = sources.find(|(_, source)| !source.is_empty() && source != own);
            *state.disagreement.lock() =
                other.map(|(id, source)| format!("`schemas.registry` is `{own}` here, and `{source}` on `{id}`"));
        }
    }
}

impl AppliedRecords {
    fn take_in(&mut self, Fetched { start, records, next, is_damaged, .. }: &Fetched) {
        // Records are unreadable, or the log no longer has some that this copy has seen. Their ids could be given
        // twice.
        if *is_damaged || *start < self.end {
            let end = if *is_damaged { *next } else { self.end };
            Arc::make_mut(&mut self.registry).on_damage(&format!("offsets {start} to {end} are lost"));
        }
        for record in records {
            self.apply(record);
        }
        self.end = *next;
    }
}

/// Keeps the copy, until the node is dropped.
pub(crate) async fn follow_schemas(node: Weak<Node>) {
    let Some(strong) = node.upgrade() else { return };
    let is_wanted = Arc::clone(&strong.schemas.copy.is_wanted);
    let watched = Weak::clone(&node);
    strong.shared_tables.watch(&MEMORY, move || {
        let table_use =
            |node: Arc<Node>| node.schemas.copy.followed.lock().holdings.table_use(node.schemas.config.bytes_max);
        Vec::from_iter(watched.upgrade().map(table_use))
    });
    drop(strong);
    let reviews = async {
        while let Some(broker) = Node::after(&node, REVIEW_INTERVAL).await.map(Broker::of) {
            broker.schemas().review().await;
        }
    };

    let rounds = async {
        loop {
            let _ = timeout(TICK, is_wanted.notified()).await;
            let Some(node) = node.upgrade().filter(|node| node.member.lifecycle.is_running()) else { return };
            Broker::of(node).schemas().run_round().await;
        }
    };
    tokio::select! {
        biased;
        () = rounds => {}
        () = reviews => {}
    }
}
