//! MQTT over a WebSocket at `/mqtt`. It only carries bytes, because packets may span frames.

use std::fmt::{self, Debug};
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::response::Response;
use axum::routing::get;
use futures_util::future::BoxFuture;
use http::header::{HeaderValue, SEC_WEBSOCKET_PROTOCOL};
use hyper_util::rt::TokioIo;
use liftbridge_gate::{GateSession, Protocol};
use tokio::io::DuplexStream;
use tokio_tungstenite::tungstenite::handshake::server::create_response_with_body;

use crate::context::Api;
use crate::refusal::{Code, Refusal};
use crate::under_way::ConnectionInUse;
use crate::websocket_bytes::{BUFFER_BYTES, carry};

const SUBPROTOCOL: &str = "mqtt";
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
        Some((api, mqtt)) => upgrade(&api, mqtt, request),
        None => Err(Refusal::new(Code::NotFound, "MQTT over WebSocket needs `mqtt.listen` and `http.api: on`")),
    };
    Router::new().route("/mqtt", get(handler))
}

fn upgrade(api: &Api, mqtt: ServeMqtt, mut request: Request) -> Result<Response, Refusal> {
    if !api.browsers.has_own_origin(&request) {
        api.browsers.admit(&request)?;
    }
    let response = create_response_with_body(&request, Body::empty);
    let mut response = response.map_err(|error| Refusal::bad_parameter(error.to_string()))?;
    let offers = request.headers().get_all(SEC_WEBSOCKET_PROTOCOL).iter().filter_map(|value| value.to_str().ok());
    if offers.flat_map(|list| list.split(',')).any(|name| name.trim() == SUBPROTOCOL) {
        response.headers_mut().insert(SEC_WEBSOCKET_PROTOCOL, HeaderValue::from_static(SUBPROTOCOL));
    }
    let gate_session = request.extensions_mut().remove::<GateSession>().ok_or_else(Refusal::stopping)?;
    gate_session.activity().note_protocol(Protocol::Mqtt);
    let in_use = request.extensions_mut().remove::<ConnectionInUse>();
    let upgrade = hyper::upgrade::on(request);
    tokio::spawn(async move {
        let _in_use = in_use;
        let Ok(socket) = upgrade.await else { return };
        let (near, far) = tokio::io::duplex(BUFFER_BYTES);
        let mut serving = mqtt.0(far, gate_session);
        let mut carrying = Box::pin(carry(TokioIo::new(socket), near));
        tokio::select! {
            () = &mut serving => drop(tokio::time::timeout(FAREWELL_TIME, carrying).await),
            () = &mut carrying => serving.await,
        }
    });
    Ok(response)
}
