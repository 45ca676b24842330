//! What a page can change. Each change needs the same rights as in the API, and gets the same audit record.

use std::time::Duration;

use axum::body::Body;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use liftbridge_auth::{Action, Limit};
use liftbridge_broker::{CloseClient, PauseStream, Publish, PublishError, PublishReply, SetMaintenance};
use liftbridge_gate::Need;
use liftbridge_types::{AckPolicy, Header, Message};
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::call::{Call, failed, read, unknown};
use super::{access, backups, queues, schemas};
use crate::publish::{encode_message, partition_of_key};
use crate::refusal::Refusal;

/// The most bytes of a request, besides its message.
const REQUEST_BYTES_MAX: usize = 64 * 1024;
const ACK_TIMEOUT: Duration = Duration::from_secs(10);

/// A stream, a server, a backup or a connection, and the state that it should get.
#[derive(Deserialize)]
struct Switch {
    name: String,
    #[serde(default)]
    on: bool,
}

/// A message. All its bytes are in base64.
#[derive(Deserialize)]
struct Written {
    partition: Option<u32>,
    key: Option<String>,
    headers: Vec<(String, String)>,
    value: String,
    waits_for_all: bool,
    /// Whether the value is JSON for the stream's schema, if it has one. A stored message is sent again as it is.
    #[serde(default)]
    encodes: bool,
}

pub(super) async fn change(call: &Call<'_>, name: &str, body: Body) -> Result<Value, Refusal> {
    match name {
        "publish" => return publish(call, body).await,
        "move-queue" => return queues::move_queue(call, read(body, REQUEST_BYTES_MAX).await?).await,
        "schema" => return schemas::register(call, body).await,
        "access" => return access::change(call, read(body, REQUEST_BYTES_MAX).await?).await,
        _ => switch(call, name, read(body, REQUEST_BYTES_MAX).await?).await?,
    }
    Ok(json!({}))
}

async fn switch(call: &Call<'_>, what: &str, Switch { name, on }: Switch) -> Result<(), Refusal> {
    let Call { broker, caller, .. } = call;
    match what {
        "backup" => backups::create(call, &name).await,
        "delete-backup" => backups::delete(call, &name).await,
        "pause" => {
            let pause = PauseStream { name, partitions: Vec::new(), resume_all: false };
            caller.change(pause, |it| broker.streams().pause_stream(it)).await?.map_err(failed)
        }
        "close-client" => {
            caller.change(CloseClient { id: name }, |it| broker.admin().close_client(it)).await?.map_err(failed)
        }
        "maintenance" => {
            let set = SetMaintenance { server: name, is_on: on };
            caller.change(set, |it| broker.admin().set_maintenance(it)).await?.map_err(failed)
        }
        _ => Err(unknown()),
    }
}

async fn publish(call: &Call<'_>, body: Body) -> Result<Value, Refusal> {
    let (Call { console, broker, caller, .. }, name) = (call, call.text("stream"));
    // The right comes first, so that only a client that may publish makes the server hold a large body.
    let question = caller.ask(Need::on(Action::Publish, name))?;
    let stream = broker.reading().outline(&question, name).await.map_err(|error| Refusal::of_stream(name, &error))?;
    let written: Written = read(body, 2 * console.api.message_bytes_max + REQUEST_BYTES_MAX).await?;
    let bytes = |text: &String| STANDARD.decode(text).map(Bytes::from).map_err(failed);
    let header = |(name, value): &(String, String)| Ok(Header { name: name.clone().into(), value: bytes(value)? });
    let mut message = Message {
        key: written.key.as_ref().map(bytes).transpose()?,
        value: bytes(&written.value)?,
        headers: written.headers.iter().map(header).collect::<Result<_, Refusal>>()?,
    };
    // An empty value is a tombstone.
    if written.encodes
        && !message.value.is_empty()
        && let Some(checker) = broker.schemas().dry_run_checker(&stream, caller.owner())
    {
        message = Box::pin(encode_message(checker, broker.schemas().is_outside(), message)).await?;
    }
    let partition = written.partition.or_else(|| partition_of_key(&message, &stream)).unwrap_or_default();
    let is_by_key = written.partition.is_none() && message.key.is_some();
    let warning = if is_by_key { caller.key_warning(broker, name).await } else { None };
    let policy = if written.waits_for_all { AckPolicy::All } else { AckPolicy::Leader };
    caller.wait_for_turn(Limit::Produce, message.payload_bytes() as u64, Some(ACK_TIMEOUT)).await?;
    let publish = caller.admit(Publish::new(name.into(), partition.cast_signed(), message, policy))?;
    let (_waits, began, (reply, outcome)) =
        (console.api.lifetime.publishes.token(), Instant::now(), PublishReply::one());
    let stored = timeout(ACK_TIMEOUT, async {
        broker.publishing().publish(publish, reply).await;
        outcome.await.unwrap_or(Err(PublishError::Closed))
    });
    let acked = stored
        .await
        .map_err(|_| Refusal::unacknowledged("no ack has come in time"))?
        .map_err(|it| Refusal::from(&it))?;
    let milliseconds = began.elapsed().as_secs_f64() * 1000.0;
    Ok(json!({
        "partition": partition,
        "offset": acked.offset.to_string(),
        "duplicate": acked.duplicate.is_some(),
        "milliseconds": milliseconds,
        "warning": warning,
    }))
}
