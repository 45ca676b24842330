//! What the server knows about the client of one connection: its login and its quotas.

mod sasl;

use std::fmt::Display;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_util::future::OptionFuture;
use liftbridge_auth::{AccessMode, Action, Authorized, Limit, Resource};
use liftbridge_broker::{AgreedPartition, AgreedStream, Broker, ReadAhead};
use liftbridge_gate::{Caller, Delay, GateSession, Meter, Need, Pass};
use liftbridge_kafka_codec::{ErrorCode, Uuid};
use liftbridge_types::BrokerId;
use parking_lot::Mutex;
use tokio::time::Instant;
use tracing::warn;

use crate::ahead::FetchesAhead;
use crate::calls::{FetchSession, LatestMoves, Refusals, Sequences};
use crate::context::Context;
use crate::epochs::{HIGHEST_EPOCH, fixed_epoch_for};
use crate::failure::Failure;
use crate::name_pattern::NamePattern;
use crate::supported_apis::SupportedApis;
use crate::topics::{Nodes, OFFSETS_TOPIC, is_view_id, topic_name};
use sasl::Sasl;

/// Every client that has logged in has this right. An anonymous client has it only if a rule gives it anything.
const ANY_CLIENT: Need<'_> = Need::on_cluster(Action::FetchMetadata);

/// How long a client is still served after it was told of leaders that may be out of date. So one that finds no other
/// server, and keeps coming back, can use the partitions that work here.
const CUT_OFF_STAY: Duration = Duration::from_secs(1);

/// Why the server closes a connection.
#[derive(Clone, Debug)]
pub(crate) struct Closing {
    /// The label in the metric.
    reason: &'static str,
    text: String,
}

impl Closing {
    pub(crate) fn new(reason: &'static str, text: impl Display) -> Self {
        Self { reason, text: text.to_string() }
    }

    pub(crate) fn cut_off() -> Self {
        Self::new("cut_off", "this server has lost its cluster, so its clients should ask another one")
    }

    /// The client learns nothing but that its connection is closed. So the log has to tell why.
    pub(crate) fn report(&self, context: &Context, peer: SocketAddr, client_id: &str) {
        if context.metrics.count_closed(self.reason) {
            let client = &client_id[..client_id.floor_char_boundary(liftbridge_types::NAME_BYTES_MAX)];
            warn!(%peer, ?client, reason = self.text, "a Kafka connection is closed");
        }
    }
}

/// A client that the gate knows.
#[derive(Debug)]
pub(crate) struct Client {
    pub(crate) context: Arc<Context>,
    pub(crate) caller: Caller,
    /// The position of its listener in the configuration.
    listener: usize,
    pub(crate) pass: Pass,
    pub(crate) produced: Meter,
    pub(crate) fetched: Meter,
    pub(crate) requests: Meter,
    /// No request is read until it is over.
    delay: Option<Delay>,
    pub(crate) sequences: Sequences,
    /// The responses that wait for their batches share it.
    pub(crate) refusals: Arc<Mutex<Refusals>>,
    pub(crate) latest_moves: Mutex<LatestMoves>,
    pub(crate) fetch_session: FetchSession,
    pub(crate) fetches_ahead: FetchesAhead,
    pub(crate) read_ahead: ReadAhead,
    /// Whether the last heartbeat of a share group was refused to make the client send its topics again.
    pub(crate) was_asked_for_topics: AtomicBool,
    /// When a fetch was last answered with a follower to read from.
    pub(crate) sent_away_at: Option<Instant>,
    /// See [`Client::send_away_if_cut_off`].
    closes_at: OnceLock<Instant>,
    /// Tells it from other clients in the cache of the archive, and among share sessions.
    pub(crate) number: u64,
    /// See [`fixed_epoch_for`].
    pub(crate) fixed_epoch: i32,
}

#[derive(Debug)]
pub(crate) struct Session {
    pub(crate) context: Arc<Context>,
    pub(crate) gate_session: GateSession,
    pub(crate) offer: SupportedApis,
    listener: usize,
    pub(crate) peer: SocketAddr,
    /// The name in the client's last request.
    pub(crate) client_id: String,
    fixed_epoch: i32,
    sasl: Sasl,
    client: Option<Client>,
    /// Set if the connection has to be closed after the present response.
    pub(crate) closing: Option<Closing>,
}

impl Session {
    /// When the connection has to be closed, because its client should ask another server.
    pub(crate) fn closes_at(&self) -> Option<Instant> {
        self.client.as_ref()?.closes_at.get().copied()
    }

    pub(crate) fn new(context: Arc<Context>, gate_session: GateSession, listener: usize, peer: SocketAddr) -> Self {
        let (client_id, sasl) = Default::default();
        let offer = SupportedApis::of(&context.broker);
        Self {
            context,
            gate_session,
            offer,
            listener,
            peer,
            client_id,
            fixed_epoch: HIGHEST_EPOCH,
            sasl,
            client: None,
            closing: None,
        }
    }

    /// Clients name their software at the start of each connection.
    pub(crate) fn note_software(&mut self, name: &str, version: &str) {
        self.fixed_epoch = fixed_epoch_for(name, version);
        if !name.is_empty() {
            self.gate_session.activity().note_library(&format_args!("{name} {version}"));
        }
    }

    /// Whether the client has not shown yet that it may do anything.
    pub(crate) fn is_stranger(&self) -> bool {
        self.client.is_none()
            && self.gate_session.identity().is_anonymous()
            && self.context.gate.mode() == AccessMode::Enforce
    }

    pub(crate) async fn wait_for_quotas(&mut self) {
        if let Some(delay) = self.client.as_mut().and_then(|client| client.delay.take()) {
            delay.await;
        }
    }

    /// The client of a request that is no part of a login.
    pub(crate) async fn client(&mut self) -> Result<&mut Client, Closing> {
        let refused = |refusal| Closing::new("login", refusal);
        if self.sasl.is_under_way() {
            return Err(Closing::new("login", "the client has not finished its SASL login"));
        }
        let client = match self.client.take() {
            Some(client) => client,
            None => {
                let caller = self.gate_session.caller(None, Some(&self.client_id)).await.map_err(refused)?;
                let mut client = self.client_of(caller);
                // Otherwise the first request of each new connection would pass.
                self.context.stopping.run_until_cancelled(OptionFuture::from(client.delay.take())).await;
                client
            }
        };
        let client = self.client.insert(client);
        // Java names its software only after its login.
        client.fixed_epoch = self.fixed_epoch;
        // Kafka's responses have no code for a missing login. Clients expect the connection to be closed.
        if !client.caller.is_logged_in() || (client.caller.identity().is_anonymous() && !client.caller.may(ANY_CLIENT))
        {
            client.caller.ask(ANY_CLIENT).map_err(refused)?;
        }
        Ok(client)
    }

    /// The client as the gate knows it, once it has logged in.
    pub(crate) fn caller(&self) -> Option<&Caller> {
        self.client.as_ref().map(|client| &client.caller)
    }

    /// Only `Produce` and `Fetch` wait for a debt of bytes, so that a member of a group can still connect.
    fn client_of(&self, caller: Caller) -> Client {
        let mut requests = caller.meter(Limit::Requests);
        static CLIENT_COUNT: AtomicU64 = AtomicU64::new(0);
        Client {
            number: CLIENT_COUNT.fetch_add(1, Ordering::Relaxed),
            context: Arc::clone(&self.context),
            listener: self.listener,
            delay: requests.settle(),
            pass: caller.pass(),
            produced: caller.meter(Limit::Produce),
            fetched: caller.meter(Limit::Fetch),
            requests,
            sequences: Sequences::default(),
            refusals: Arc::default(),
            latest_moves: Mutex::default(),
            sent_away_at: None,
            closes_at: OnceLock::new(),
            fetches_ahead: FetchesAhead::new(&self.context.broker),
            read_ahead: ReadAhead::default(),
            was_asked_for_topics: AtomicBool::new(false),
            fixed_epoch: self.fixed_epoch,
            fetch_session: FetchSession::new(&self.context.fetch_sessions),
            caller,
        }
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if let Some(client) = &self.client {
            self.context.share_groups.on_connection_end(client.number, self.context.stopping.is_cancelled());
        }
    }
}

impl Client {
    pub(crate) fn broker(&self) -> &Broker {
        &self.context.broker
    }

    /// The broker for a change whose client waits this many milliseconds. 0 or less means that it does not say.
    pub(crate) fn broker_within(&self, timeout_ms: i32) -> Broker {
        match u64::try_from(timeout_ms) {
            Ok(timeout @ 1..) => self.broker().answering_within(std::time::Duration::from_millis(timeout)),
            _ => self.broker().clone(),
        }
    }

    /// The leader that this client is told of.
    pub(crate) fn leader_of<'a>(&self, partition: &'a AgreedPartition) -> Option<&'a BrokerId> {
        if partition.replicas.len() > 1 {
            self.send_away_if_cut_off();
        }
        partition.leader.as_ref().filter(|_| self.broker().names_as_leader(partition))
    }

    /// Call it for an answer about the cluster that another server may know better. A client keeps asking on the
    /// connection that it has, and looks for another server only when that is closed.
    pub(crate) fn send_away_if_cut_off(&self) {
        if self.broker().is_out_of_touch() {
            self.closes_at.get_or_init(|| Instant::now() + CUT_OFF_STAY);
        }
    }

    pub(crate) fn nodes(&self) -> Nodes {
        Nodes { all: self.broker().kafka().nodes(), listener: self.listener }
    }

    /// Holds the client back if a quota says so. Returns the milliseconds for its response.
    pub(crate) fn throttle(&mut self, delay: Option<Delay>) -> i32 {
        self.delay = [self.delay.take(), delay].into_iter().flatten().max_by_key(Delay::expected);
        self.delay.as_ref().map_or(0, |delay| delay.expected().as_millis().try_into().unwrap_or(i32::MAX))
    }

    pub(crate) fn ask(&self, action: Action, name: &str) -> Result<Authorized<()>, Failure> {
        self.ask_for(Need::on(action, name))
    }

    pub(crate) fn ask_for(&self, need: Need<'_>) -> Result<Authorized<()>, Failure> {
        self.caller.ask(need).map_err(|refusal| Failure::refused(need.resource.kind, &refusal))
    }

    /// Lets a request pass that needs only a login.
    pub(crate) fn ask_as_any_client(&self) -> Result<Authorized<()>, Failure> {
        self.ask_for(ANY_CLIENT)
    }

    /// The right that a question about a group needs. A member may ask as well as a monitor.
    pub(crate) fn need_for_question<'a>(&self, group: &'a str) -> Need<'a> {
        let of_member = Need::on(Action::JoinConsumerGroup, group);
        if self.caller.may(of_member) { of_member } else { Need::on(Action::DescribeConsumerGroups, group) }
    }

    pub(crate) fn sees(&self, topic: &str) -> bool {
        self.caller.sees(Resource::stream(topic)) || self.is_offsets_view(topic)
    }

    /// A topic that the client may know of. A client without rights does not learn whether it exists.
    pub(crate) fn topic(&self, name: &str) -> Result<Arc<AgreedStream>, Failure> {
        if !self.sees(name) {
            return Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED.into());
        }
        let stream = self.stream_or_view(topic_name(name)?.as_str());
        stream.ok_or_else(|| Failure::new(ErrorCode::UNKNOWN_TOPIC_OR_PARTITION, format!("there is no topic `{name}`")))
    }

    pub(crate) fn is_internal(&self, topic: &AgreedStream) -> bool {
        is_view_id(topic.id) || self.broker().is_servers_stream(topic.name.as_str())
    }

    /// Like [`Self::topic`], for a request that names the topic by its id.
    pub(crate) fn topic_by_id(&self, id: Uuid) -> Result<Arc<AgreedStream>, ErrorCode> {
        let stream = self.context.topic_ids.stream(id).and_then(|id| match is_view_id(id) {
            true => self.stream_or_view(OFFSETS_TOPIC).filter(|view| view.id == id),
            false => self.broker().kafka().stream_by_id(id),
        });
        match stream.ok_or(ErrorCode::UNKNOWN_TOPIC_ID)? {
            stream if self.sees(stream.name.as_str()) => Ok(stream),
            _ => Err(ErrorCode::TOPIC_AUTHORIZATION_FAILED),
        }
    }

    /// The items whose whole name matches a pattern of the client.
    pub(crate) async fn matching<T: Send + 'static>(
        &self,
        pattern: String,
        items: Vec<T>,
        name_of: fn(&T) -> &str,
    ) -> Result<Vec<T>, Failure> {
        let compute = self.broker().compute();
        let compiled = compute.run(Some(self.caller.owner()), move || NamePattern::compile(&pattern)).await;
        let pattern = compiled.map_err(|invalid| Failure::new(ErrorCode::INVALID_REGULAR_EXPRESSION, invalid))?;
        let found = compute.matching(self.caller.owner(), items, move |item| pattern.matches(name_of(item))).await;
        found.map_err(|too_costly| Failure::new(ErrorCode::INVALID_REGULAR_EXPRESSION, too_costly))
    }

    /// The topics in a list of all topics. The servers' own streams are not among them.
    pub(crate) fn listed_topics(&self) -> Result<Vec<Arc<AgreedStream>>, Failure> {
        let mut streams = self.broker().kafka().streams(&self.ask_as_any_client()?);
        let is_listed =
            |name: &str| self.sees(name) && topic_name(name).is_ok() && !self.broker().is_servers_stream(name);
        streams.retain(|stream| is_listed(stream.name.as_str()));
        Ok(streams)
    }
}
