//! MQTT over a WebSocket at `/mqtt`. It only carries bytes, because packets may span frames.

use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::ws::{Message, WebSocket, WebSocketUpgrade};
use axum::extract::{FromRequestParts as _, Request};
use axum::response::Response;
use axum::routing::get;
use bytes::BytesMut;
use futures_util::future::BoxFuture;
use futures_util::{SinkExt as _, StreamExt as _};
use liftbridge_gate::GateSession;
use liftbridge_listener::ThrottleHandle;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};

use crate::context::Api;
use crate::refusal::{Code, Refusal};
use crate::under_way::ConnectionInUse;

const BUFFER_BYTES: usize = 8 * 1024;
/// What a frame may have besides the largest message.
const FRAME_SLACK_BYTES: usize = 64 * 1024;
/// How long a client may take for the last packets.
const FAREWELL_TIME: Duration = Duration::from_secs(1);

type Serve = dyn Fn(DuplexStream, GateSession) -> BoxFuture<'static, ()> + Send + Sync;

/// Speaks MQTT on the bytes of a WebSocket, until the connection ends.
#[derive(Clone)]
pub struct ServeMqtt(pub Arc<Serve>);

impl Debug for ServeMqtt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ServeMqtt")
    }
}

/// The route needs the HTTP API. Otherwise a port that was opened for probes would get around MQTT's own TLS.
pub(super) fn routes(api: Option<Arc<Api>>, mqtt: Option<ServeMqtt>) -> Router {
    let handler = async move |request: Request| match api.zip(mqtt) {
        Some((api, mqtt)) => upgrade(api, mqtt, request).await,
        None => Err(Refusal::new(Code::NotFound, "MQTT over WebSocket needs `mqtt.listen` and `http.api: on`")),
    };
    Router::new().route("/mqtt", get(handler))
}

async fn upgrade(api: Arc<Api>, mqtt: ServeMqtt, request: Request) -> Result<Response, Refusal> {
    if !api.browsers.has_own_origin(&request) {
        api.browsers.admit(&request)?;
    }
    let (mut head, _) = request.into_parts();
    let upgrade = WebSocketUpgrade::from_request_parts(&mut head, &()).await;
    let upgrade = upgrade.map_err(|rejection| Refusal::bad_parameter(rejection.body_text()))?;
    let gate_session = head.extensions.remove::<GateSession>().ok_or_else(Refusal::stopping)?;
    let in_use = head.extensions.remove::<ConnectionInUse>();
    let throttle = head.extensions.remove::<ThrottleHandle>().unwrap_or_default();
    let frame_bytes_max = api.message_bytes_max + FRAME_SLACK_BYTES;
    let upgrade = upgrade.protocols(["mqtt"]).read_buffer_size(BUFFER_BYTES).write_buffer_size(0);
    Ok(upgrade.max_message_size(frame_bytes_max).max_frame_size(frame_bytes_max).on_upgrade(async move |socket| {
        let _in_use = in_use;
        throttle.count_messages(gate_session.claim());
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let mut serving = mqtt.0(far, gate_session);
        let mut carrying = Box::pin(carry(socket, near, &throttle));
        tokio::select! {
            () = &mut serving => drop(tokio::time::timeout(FAREWELL_TIME, carrying).await),
            () = &mut carrying => serving.await,
        }
    }))
}

/// Carries bytes both ways, until the listener has closed its end and the client has answered that.
async fn carry(socket: WebSocket, pipe: DuplexStream, throttle: &ThrottleHandle) {
    let (mut to_client, mut from_client) = socket.split();
    let (mut from_listener, mut to_listener) = tokio::io::split(pipe);
    let inward = async {
        while let Some(Ok(frame)) = from_client.next().await {
            match frame {
                Message::Binary(bytes) if to_listener.write_all(&bytes).await.is_ok() => throttle.on_message(),
                Message::Ping(_) | Message::Pong(_) => {}
                _ => break,
            }
        }
        let _ = to_listener.shutdown().await;
    };
    let outward = async {
        let mut buffer = BytesMut::with_capacity(BUFFER_BYTES);
        while from_listener.read_buf(&mut buffer).await.is_ok_and(|count| count > 0)
            && to_client.send(Message::Binary(buffer.split().freeze())).await.is_ok()
        {
            buffer.reserve(BUFFER_BYTES);
        }
        let _ = to_client.close().await;
        // A listener that cannot write its answers would not read the last packets of a client that has left.
        let _ = tokio::io::copy(&mut from_listener, &mut tokio::io::sink()).await;
    };
    tokio::join!(inward, outward);
}
