//! The way to the machines of `__mqtt` and `__mqtt_retained`, on whichever servers they are.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use liftbridge_coordinator::{CoordinatorError, Shard};
use liftbridge_metadata_raft::MQTT_LEVEL;
use liftbridge_mqtt_state::{
    ConnectionId, MqttAnswer, MqttCall, MqttError, Retained, RetainedRequest, ServerRun, SessionFormat, SessionKey,
    SessionRequest, Sessions,
};
use liftbridge_types::internal_streams::{InternalStream, MQTT_RETAINED, MQTT_SESSIONS};
use liftbridge_types::{BrokerId, PartitionId};
use tokio::time::{Instant, sleep, timeout};

use crate::broker::MqttCalls;
use crate::mqtt_connections::EVICTION_ANSWER_TIME;
use crate::own_streams::NoTable;
use crate::streams::definition_of;

/// For how long a call is repeated. That is enough for a change of leader.
const RETRY_TIME: Duration = Duration::from_secs(10);
const PAUSE_MIN: Duration = Duration::from_millis(10);
const PAUSE_MAX: Duration = Duration::from_millis(500);
/// For how long one call waits for the fate of retained messages. That usually takes one commit.
const FATE_TIME: Duration = Duration::from_secs(2);
const FATE_PAUSE_MIN: Duration = Duration::from_millis(1);

/// Repeats a call while it fails for a reason that passes.
pub(super) async fn with_retries<T, F: Future<Output = Result<T, MqttError>>>(call: impl Fn() -> F) -> F::Output {
    let began = Instant::now();
    loop {
        match call().await {
            Err(MqttError::Unavailable(_)) if began.elapsed() < RETRY_TIME => {}
            result => return result,
        }
        sleep((began.elapsed() / 2).clamp(PAUSE_MIN, PAUSE_MAX)).await;
    }
}

pub(super) fn wrong_answer() -> MqttError {
    MqttError::unavailable("another server has answered another call")
}

fn unavailable(table: InternalStream, error: &CoordinatorError) -> MqttError {
    MqttError::unavailable(format_args!("`{}` is not available: {error}", table.name))
}

impl<'a> MqttCalls<'a> {
    /// Creates both tables, unless they exist. They hold messages, so they are encrypted if that is possible.
    pub(crate) async fn make_tables(self) -> Result<(), MqttError> {
        self.broker.check_level(MQTT_LEVEL).map_err(MqttError::unavailable)?;
        for table @ InternalStream { name, .. } in [MQTT_RETAINED, MQTT_SESSIONS] {
            let mut definition = definition_of(table, self.node.replicas.clock.now());
            definition.overrides.encryption = (!self.node.replicas.host.keys().is_empty()).then_some(true);
            self.broker.own_streams().make_table(definition).await.map_err(|error| match error {
                NoTable::Taken => MqttError::Refused(format!("a user's stream has the name `{name}`: delete it first")),
                NoTable::NotYet => MqttError::unavailable(format_args!("the stream `{name}` cannot be created now")),
            })?;
        }
        Ok(())
    }

    pub(crate) fn has_tables(self) -> bool {
        self.node.member.is_stream_own(MQTT_SESSIONS.name) == Some(true)
    }

    pub(crate) async fn ask_sessions(self, partition: u32, request: SessionRequest) -> Result<MqttAnswer, MqttError> {
        let call = MqttCall::Sessions(partition, Box::new(request));
        with_retries(|| self.ask_once(call.clone())).await
    }

    pub(super) async fn ask_all_sessions(self, request: SessionRequest) -> Result<Vec<MqttAnswer>, MqttError> {
        try_join_all((0..MQTT_SESSIONS.partitions).map(|partition| self.ask_sessions(partition, request.clone()))).await
    }

    pub(crate) async fn ask_retained(self, request: RetainedRequest) -> Result<MqttAnswer, MqttError> {
        let call = MqttCall::Retained(Box::new(request));
        with_retries(|| self.ask_once(call.clone())).await
    }

    pub(super) async fn ask_once(self, call: MqttCall) -> Result<MqttAnswer, MqttError> {
        let leader_of = |table: InternalStream, number| {
            let leader = PartitionId::new(number).and_then(|id| self.broker.own_streams().coordinator_of(table, id));
            leader.ok_or_else(|| MqttError::unavailable(format_args!("`{}` has no leader", table.name)))
        };
        let server = match &call {
            MqttCall::Sessions(partition, _) => leader_of(MQTT_SESSIONS, *partition)?,
            MqttCall::Retained(_) | MqttCall::Retain(..) => leader_of(MQTT_RETAINED, 0)?,
            MqttCall::Evict(connection, _) => BrokerId::new(&connection.server.id).map_err(MqttError::unavailable)?,
        };
        self.node.member.ask(&server, call).await.map_err(MqttError::unavailable)?
    }

    /// Answers a call on the server that it is for.
    pub(crate) async fn answer_here(self, call: MqttCall) -> Result<MqttAnswer, MqttError> {
        match call {
            MqttCall::Sessions(partition, request) => {
                // The next round of upkeep would take the session away again, and publish its will.
                if matches!(&*request, SessionRequest::Open(open) if self.is_lost(&open.connection.server)) {
                    return Err(MqttError::unavailable("the cluster counts the client's server as dead"));
                }
                let partition = PartitionId::new(partition).ok_or(MqttError::NotFound)?;
                let format = if self.has_parts_level() { SessionFormat::Parts } else { SessionFormat::Whole };
                let handle = |sessions: &mut Sessions| {
                    sessions.set_format(format);
                    sessions.handle(*request)
                };
                let answer = async { self.sessions_here(partition).await?.with(handle).await };
                answer.await.map_err(|error| unavailable(MQTT_SESSIONS, &error))?
            }
            MqttCall::Retained(request) => self.answer_retained(*request).await,
            MqttCall::Retain(connection, message) => {
                self.check_may_publish(message.publisher.clone(), connection).await?;
                self.answer_retained(RetainedRequest::Put(*message)).await
            }
            MqttCall::Evict(connection, reason) => {
                if connection.server == self.this_server()
                    && let Some(eviction) = self.node.mqtt_connections.evict(connection.number, reason)
                    && timeout(EVICTION_ANSWER_TIME, eviction.closed()).await.is_err()
                {
                    return Ok(MqttAnswer::Held(connection));
                }
                Ok(MqttAnswer::Done)
            }
        }
    }

    async fn answer_retained(self, request: RetainedRequest) -> Result<MqttAnswer, MqttError> {
        let failed = |error| unavailable(MQTT_RETAINED, &error);
        let shard = self.retained_here().await.map_err(failed)?;
        if let RetainedRequest::ReadAt(read) = &request {
            let began = Instant::now();
            let (turn, _) = shard.apply(|retained| retained.turn_to_read()).await.map_err(failed)?;
            while shard.apply(|retained| retained.must_wait(read, turn)).await.map_err(failed)?.0 {
                if began.elapsed() > FATE_TIME {
                    return Err(MqttError::unavailable("it is not known yet whether a retained message is stored"));
                }
                sleep((began.elapsed() / 4).max(FATE_PAUSE_MIN)).await;
            }
        }
        shard.with(|retained| retained.handle(request)).await.map_err(failed)?
    }

    pub(super) async fn retained_here(self) -> Result<Arc<Shard<Retained>>, CoordinatorError> {
        let runtime = &self.node.coordinators.mqtt_retained;
        self.broker.own_streams().kept(runtime, MQTT_RETAINED, PartitionId::default()).await
    }

    /// It is boxed because the answer to one call makes this one.
    pub(super) fn check_may_publish(
        self,
        key: SessionKey,
        connection: ConnectionId,
    ) -> BoxFuture<'a, Result<(), MqttError>> {
        let call = MqttCall::Sessions(key.partition(), Box::new(SessionRequest::MayPublish(key, connection)));
        Box::pin(async move { self.ask_once(call).await.map(drop) })
    }

    pub(super) async fn sessions_here(self, partition: PartitionId) -> Result<Arc<Shard<Sessions>>, CoordinatorError> {
        self.broker.own_streams().kept(&self.node.coordinators.mqtt_sessions, MQTT_SESSIONS, partition).await
    }

    pub(super) fn this_server(self) -> ServerRun {
        ServerRun { id: self.broker.id().to_string(), incarnation: self.node.member.broker_life().incarnation.get() }
    }

    /// Whether a server is fenced or removed, or has started again.
    pub(super) fn is_lost(self, server: &ServerRun) -> bool {
        let state = self.node.member.metadata.state();
        let known = BrokerId::new(&server.id).ok().and_then(|id| state.brokers().get(&id));
        known.is_none_or(|known| known.fenced || known.incarnation.get() != server.incarnation)
    }
}
