//! From CONNECT to CONNACK: the login, the will, and the session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::OptionFuture;
use liftbridge_auth::{Action, Authorized, Limit};
use liftbridge_broker::OpenedSession;
use liftbridge_gate::{Caller, Credentials, GateSession, Need};
use liftbridge_mqtt_state::{
    Eviction, OpenSession, RoutedMessage, SessionKey, TopicMessage, WillChoice, encoded_len, subject_of,
};
use tokio::time::{Instant, sleep, timeout};

use super::Connection;
use super::appends::Appends;
use super::deliveries::Deliveries;
use super::ending::close_socket;
use super::resources::Resources;
use super::saves::{FREE_WRITE_BYTES, Saves};
use crate::context::Context;
use crate::delivery::Subscriber;
use crate::input::Input;
use crate::machine::system_topics::{bridge_status_denied, check_writable, is_bridge_status};
use crate::machine::{ALIAS_MAX, Client, End, Machine, RECEIVE_MAX, Server};
use crate::output::Output;
use crate::packet::{Accepted, Connect, Encoder, Version, decode_connect, version_of};
use crate::refusal::{Reason, Refusal};

const CONNECT_TIMEOUT: Duration = Duration::from_secs(10);
/// Within this time, a client that leaves at once still gets its session, and so its will.
const USUAL_OPEN_TIME: Duration = Duration::from_millis(500);
const CLIENT_ID_BYTES_MAX: usize = 256;

/// A client that has its session.
struct Welcomed {
    connect: Connect,
    caller: Caller,
    admitted: Authorized<()>,
    key: SessionKey,
    session: OpenedSession,
}

impl Connection {
    /// `None` if the client is refused, or has left.
    pub(super) async fn accept(
        context: &Arc<Context>,
        gate_session: &GateSession,
        mut input: Input,
        mut output: Output,
    ) -> Option<Box<Self>> {
        let mut client_id = String::new();
        let mut packets = Encoder::new(Version::V3);
        let welcomed = async {
            let late = |_| Reason::KeepAlive.because("the client has sent no CONNECT in time");
            let reading = context.stopping.run_until_cancelled(read_connect(&mut input, &mut packets));
            let connect = timeout(CONNECT_TIMEOUT, reading).await.map_err(late)?.ok_or(End::ByClient)??;
            client_id = client_id_of(&connect, packets.version)?;
            let caller = gate_session.caller(credentials_of(&connect).as_ref(), Some(&client_id)).await;
            let opening = open_session(context, caller.map_err(Refusal::from)?, client_id.clone(), connect);
            // A client that has given up waiting must not take the session from its own next connection.
            let given_up = async {
                sleep(USUAL_OPEN_TIME).await;
                while input.read_ahead().await.is_ok() {}
            };
            tokio::select! {
                biased;
                welcomed = opening => Ok(welcomed?),
                () = given_up => Err(End::ByClient),
                // The session cannot be opened here any more, and the attempts would go on for many seconds.
                () = context.broker.until_cluster_is_lost() => Err(Refusal::from(Eviction::CutOff).into()),
            }
        };
        match welcomed.await {
            Ok(welcomed) => Self::resume(context, gate_session, welcomed, input, output, packets).await,
            Err(End::ByClient) => None,
            Err(End::ByServer(refusal)) => {
                context.metrics.on_closed(&client_id, &refusal);
                packets.refuse_connect(&refusal);
                output.push(packets.bytes);
                close_socket(input, output).await;
                None
            }
        }
    }

    async fn resume(
        context: &Arc<Context>,
        gate_session: &GateSession,
        Welcomed { connect, caller, admitted, key, session }: Welcomed,
        mut input: Input,
        mut output: Output,
        packets: Encoder,
    ) -> Option<Box<Self>> {
        let is_session_present = session.resumed.is_some();
        let state = *session.resumed.unwrap_or_default();
        input.claim = gate_session.claim();
        input.packet_bytes_max = context.broker.message_bytes_max();
        input.heard_at = Instant::now();
        output.claim = gate_session.claim_for_deliveries();
        let mut subscriber =
            Subscriber::new(&context.router, caller.clone(), gate_session.claim_for_deliveries(), &state);
        let ends = subscriber.known_ends().await;
        let client = Client {
            key,
            connection: session.held.connection().clone(),
            is_bridge: connect.is_bridge,
            receive_max: connect.receive_max,
            expiry_seconds: context.granted_expiry(connect.session_expiry_seconds),
            will: WillChoice::Publish,
        };
        let resources = Resources {
            context: Arc::clone(context),
            admitted: Arc::new(admitted),
            session: session.held,
            output,
            appends: Appends::new(&context.broker, &caller, gate_session.claim()),
            subscriber,
            deliveries: Deliveries::new(&caller),
            saves: Saves::new(),
            permits: BTreeMap::new(),
            members: BTreeMap::new(),
            changes_delay: None,
            unreleased_memory: gate_session.claim(),
            caller,
        };
        let keep_alive = Duration::from_secs(connect.keep_alive_seconds.into());
        let mut connection = Box::new(Self {
            version: packets.version,
            machine: Machine::new(context.config.connection, client, packets.clone(), state, ends.committed),
            resources,
            input,
            silence_max: (!keep_alive.is_zero()).then(|| keep_alive * 3 / 2),
            packet_count: 0,
        });
        ends.cut_at.into_iter().for_each(|end| connection.machine.on_log_cut(end));
        if connection.answer_connect(&connect, is_session_present, packets).is_err() {
            connection.machine.on_disconnect(0, None, &connection.resources);
            connection.finish(End::ByClient).await;
            return None;
        }
        Some(connection)
    }

    fn answer_connect(
        &mut self,
        connect: &Connect,
        is_session_present: bool,
        mut packets: Encoder,
    ) -> Result<(), Refusal> {
        let resumed = self.resume_subscriptions();
        let Client { key, expiry_seconds, .. } = self.machine.client();
        match &resumed {
            Ok(()) => packets.accept(&Accepted {
                is_session_present,
                assigned_client_id: connect.client_id.is_empty().then_some(&key.client_id),
                session_expiry_seconds: (*expiry_seconds != connect.session_expiry_seconds).then_some(*expiry_seconds),
                receive_max: RECEIVE_MAX,
                alias_max: ALIAS_MAX,
                packet_bytes_max: self.input.packet_bytes_max.try_into().unwrap_or(u32::MAX),
            }),
            Err(refusal) => {
                self.resources.context.metrics.on_closed(&key.client_id, refusal);
                packets.refuse_connect(refusal);
            }
        }
        self.resources.output.push(packets.bytes);
        resumed
    }

    /// Counts the filters of a session that the client has returned to. It keeps them even if a setting was lowered.
    fn resume_subscriptions(&mut self) -> Result<(), Refusal> {
        for (filter, _) in self.machine.state().subscriptions.iter() {
            self.resources.reserve_filter(filter)?;
            if filter.is_shared() {
                self.resources.start_member(filter.clone(), self.machine.client().receive_max);
            }
        }
        Ok(())
    }
}

async fn read_connect(input: &mut Input, packets: &mut Encoder) -> Result<Connect, End> {
    loop {
        if let Some(packet) = input.next_packet()? {
            packets.version = version_of(packet)?;
            let connect = decode_connect(packet)?;
            packets.packet_bytes_max = connect.packet_bytes_max as usize;
            packets.wants_problem_information = connect.wants_problem_information;
            return Ok(connect);
        }
        input.read().await?;
    }
}

fn client_id_of(connect: &Connect, version: Version) -> Result<String, Refusal> {
    match connect.client_id.len() {
        0 if version == Version::V3 && !connect.clean_start => {
            Err(Reason::InvalidClientId.because("a session that is kept needs a client id"))
        }
        0 => Ok(format!("auto-{:032x}", rand::random::<u128>())),
        1..=CLIENT_ID_BYTES_MAX => Ok(connect.client_id.clone()),
        _ => Err(Reason::InvalidClientId.because(format_args!("a client id has at most {CLIENT_ID_BYTES_MAX} bytes"))),
    }
}

/// A name without a password proves nothing, so the client's certificate counts then.
fn credentials_of(connect: &Connect) -> Option<Credentials> {
    let Ok(password) = str::from_utf8(connect.password.as_ref().filter(|it| !it.is_empty())?) else {
        return Some(Credentials::Malformed("the password is not UTF-8"));
    };
    // MQTT 3.1.1 has no password without a name, so a token is told by its form: `{"` in base64, and three parts.
    let is_token = password.starts_with("eyJ") && password.split('.').count() == 3;
    Some(match connect.user.as_deref() {
        Some(user) if !user.is_empty() && !is_token => Credentials::password(user, password),
        _ => Credentials::token(password),
    })
}

async fn open_session(
    context: &Context,
    caller: Caller,
    client_id: String,
    mut connect: Connect,
) -> Result<Welcomed, Refusal> {
    let admitted = caller.admit_mqtt_session()?;
    let identity = caller.identity();
    let key = SessionKey { user: (!identity.is_anonymous()).then(|| identity.name.to_string()), client_id };
    let will = match connect.will.take() {
        Some(message) => checked_will(context, &caller, &key, message).await?.map(Box::new),
        None => None,
    };
    let request = OpenSession {
        key: key.clone(),
        clean_start: connect.clean_start,
        expiry_seconds: context.granted_expiry(connect.session_expiry_seconds),
        will,
        will_delay_seconds: connect.will_delay_seconds,
        ..OpenSession::default()
    };
    let session = context.broker.mqtt().open_session(&admitted, &context.streams, request).await?;
    Ok(Welcomed { connect, caller, admitted, key, session })
}

/// A will is checked now, because its client cannot hear of a refusal later.
async fn checked_will(
    context: &Context,
    caller: &Caller,
    key: &SessionKey,
    message: TopicMessage,
) -> Result<Option<RoutedMessage>, Refusal> {
    let subject = subject_of(&message.topic)?;
    check_writable(&message.topic)?;
    if is_bridge_status(&message.topic) && !caller.may(Need::on(Action::PublishToSubject, &subject)) {
        context.metrics.on_refused(&key.client_id, &bridge_status_denied());
        return Ok(None);
    }
    let mqtt = context.broker.mqtt();
    let request = mqtt.route(&context.streams, &message.topic, None, message.to_stored(key, None));
    let request = caller.pass().admit_to_topic(&subject, request)?;
    mqtt.check_for_table(&request).await?;
    // Each CONNECT stores the will again. A client that only connects would never meet a later pause.
    if let Some(bytes) = encoded_len(&message).checked_sub(FREE_WRITE_BYTES) {
        let mut meter = caller.meter(Limit::Produce);
        OptionFuture::from(meter.settle()).await;
        meter.owe(bytes as u64);
    }
    Ok(Some(context.routed(caller, key, message)))
}
