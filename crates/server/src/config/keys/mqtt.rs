//! The settings of the listener for MQTT's clients.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    unset(
        "mqtt.listen",
        Kind::Text,
        "Address for MQTT's clients, written like `listen`, by default with the port 1883; `on` = 127.0.0.1:1883. \
         With `http.api`, it also opens a WebSocket at `/mqtt`. Unset or `off` = none.",
    ),
    unset(
        "mqtt.tls",
        Kind::Flag,
        "Whether MQTT's clients use TLS, with the certificates of the API. Unset = `on` with `tls.cert`.",
    ),
    works(
        "mqtt.stream",
        Kind::Text,
        "mqtt",
        "Stream for all topics that have no other. A stream `mqtt.a` takes the topics `a/#`. Give every server the \
         same value.",
    ),
    works(
        "mqtt.refused",
        Kind::OneOf(&["close", "drop"]),
        "close",
        "What a client of MQTT 3.1.1 gets for a message that is denied or invalid: a closed connection, or an ack \
         although the message is dropped.",
    ),
    works(
        "mqtt.overlaps",
        Kind::OneOf(&["each-id", "once"]),
        "each-id",
        "What a client gets if several of its filters match a message: a copy for each subscription id, as Node-RED \
         needs, or one copy with all ids.",
    ),
    works("mqtt.filters.max", Kind::Integer(1, 50_000), "10000", "Most topic filters of a session; more are refused."),
    works(
        "mqtt.filters.shared.max",
        Kind::Integer(0, 1000),
        "32",
        "Most shared subscriptions of a session; more are refused.",
    ),
    works(
        "mqtt.inflight.max",
        Kind::Integer(1, 10_000),
        "1000",
        "Most unacknowledged messages to a client, unless its Receive Maximum is lower; later ones wait.",
    ),
    works(
        "mqtt.session.expiry.max",
        Kind::Duration,
        "168h",
        "For how long a session outlives its connection at most, at least 1s.",
    ),
];
