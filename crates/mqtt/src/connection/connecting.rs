//! From CONNECT to CONNACK: the login, the will, and the session.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Authorized;
use liftbridge_broker::OpenedSession;
use liftbridge_gate::{Caller, Credentials, GateSession};
use liftbridge_mqtt_state::{
    Eviction, OpenSession, RoutedMessage, SessionKey, TopicMessage, WillChoice, encoded_len, subject_of,
};
use tokio::time::{Instant, sleep, timeout};

use super::delivering::Deliveries;
use super::pending::{ALIAS_MAX, Publishes, RECEIVE_MAX};
use super::saving::Saves;
use super::{Connection, End, close_socket};
use crate::context::Context;
use crate::delivery::Subscriber;
use crate::input::Input;
use crate::output::Output;
use crate::packet::{Accepted, Connect, Version, decode_connect, version_of};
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
    will_bytes: usize,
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
        let welcomed = async {
            let late = |_| Reason::KeepAlive.because("the client has sent no CONNECT in time");
            let reading = context.stopping.run_until_cancelled(read_connect(&mut input, &mut output));
            let connect = timeout(CONNECT_TIMEOUT, reading).await.map_err(late)?.ok_or(End::ByClient)??;
            client_id = client_id_of(&connect, output.packets.version)?;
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
            Ok(welcomed) => Self::resume(context, gate_session, welcomed, input, output).await,
            Err(End::ByClient) => None,
            Err(End::ByServer(refusal)) => {
                context.metrics.on_closed(&client_id, &refusal);
                output.packets.refuse_connect(&refusal);
                close_socket(input, output).await;
                None
            }
        }
    }

    async fn resume(
        context: &Arc<Context>,
        gate_session: &GateSession,
        Welcomed { connect, caller, admitted, key, session, will_bytes }: Welcomed,
        mut input: Input,
        mut output: Output,
    ) -> Option<Box<Self>> {
        let is_session_present = session.resumed.is_some();
        let mut state = *session.resumed.unwrap_or_default();
        state.window.on_reconnect();
        input.claim = gate_session.claim();
        input.packet_bytes_max = context.broker.message_bytes_max();
        input.heard_at = Instant::now();
        output.claim = gate_session.claim_for_deliveries();
        let mut subscriber =
            Subscriber::new(&context.router, caller.clone(), gate_session.claim_for_deliveries(), &state);
        let ends = subscriber.known_ends().await;
        ends.changed_from.into_iter().for_each(|end| state.cut_at(end));
        let keep_alive = Duration::from_secs(connect.keep_alive_seconds.into());
        let expiry_seconds = context.granted_expiry(connect.session_expiry_seconds);
        let mut connection = Box::new(Self {
            deliveries: Deliveries::new(&caller, connect.receive_max, ends.committed),
            publishes: Publishes::new(&context.broker, &caller, gate_session.claim()),
            context: Arc::clone(context),
            silence_max: (!keep_alive.is_zero()).then(|| keep_alive * 3 / 2),
            will: WillChoice::Publish,
            session: session.held,
            saves: Saves::new(will_bytes),
            permits: BTreeMap::new(),
            caller,
            admitted,
            key,
            input,
            output,
            expiry_seconds,
            state,
            subscriber,
        });
        if let Err(refusal) = connection.resume_subscriptions() {
            context.metrics.on_closed(&connection.key.client_id, &refusal);
            connection.output.packets.refuse_connect(&refusal);
            connection.will = WillChoice::Discard;
            connection.finish(End::ByClient).await;
            return None;
        }
        connection.output.packets.accept(&Accepted {
            is_session_present,
            assigned_client_id: connect.client_id.is_empty().then_some(&connection.key.client_id),
            session_expiry_seconds: (expiry_seconds != connect.session_expiry_seconds).then_some(expiry_seconds),
            receive_max: RECEIVE_MAX,
            alias_max: ALIAS_MAX,
            packet_bytes_max: connection.input.packet_bytes_max.try_into().unwrap_or(u32::MAX),
        });
        connection.output.release();
        Some(connection)
    }
}

async fn read_connect(input: &mut Input, output: &mut Output) -> Result<Connect, End> {
    loop {
        if let Some(packet) = input.next_packet()? {
            output.packets.version = version_of(packet)?;
            let connect = decode_connect(packet)?;
            output.packets.packet_bytes_max = connect.packet_bytes_max as usize;
            output.packets.wants_problem_information = connect.wants_problem_information;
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
    let will_bytes = connect.will.as_ref().map_or(0, encoded_len);
    let will = match connect.will.take() {
        Some(message) => Some(Box::new(checked_will(context, &caller, &key, message).await?)),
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
    Ok(Welcomed { connect, caller, admitted, key, session, will_bytes })
}

/// A will is checked now, because its client cannot hear of a refusal later.
async fn checked_will(
    context: &Context,
    caller: &Caller,
    key: &SessionKey,
    message: TopicMessage,
) -> Result<RoutedMessage, Refusal> {
    let mqtt = context.broker.mqtt();
    let request = mqtt.route(&context.streams, &message.topic, None, message.to_stored(key, None));
    let request = caller.pass().admit_to_topic(&subject_of(&message.topic)?, request)?;
    mqtt.check_for_table(&request).await?;
    Ok(context.routed(caller, key, message))
}
