//! The settings of what clients connect to: addresses, limits and metrics.

use super::declaration::{MIB, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    unset(
        "listen",
        Kind::Text,
        "Address the API is served on: `host:port`, with an IPv6 address in brackets; `:port` is every interface. \
         Missing parts come from `host` (else 127.0.0.1) and `port`.",
    ),
    unset(
        "host",
        Kind::Text,
        "Host that clients are told to reach this server at. Without it, or with a wildcard such as `0.0.0.0`, that of \
         `listen`, else the one at which other servers reach it, else `localhost`.",
    ),
    works(
        "port",
        Kind::Integer(0, 65535),
        "9292",
        "Port of the API where `listen` has none, and the one clients are told. 0 lets the system choose.",
    ),
    unset(
        "alternate.addresses",
        Kind::List,
        "Addresses of the API for clients in another network, each as `SERVER-ID=HOST:PORT`. A client that connects to \
         one of them is told these in place of `host` and `port`. Set the same list on all servers.",
    ),
    works(
        "http.listen",
        Kind::Text,
        "127.0.0.1:9293",
        "Address of `/health`, `/ready`, `/metrics` and the HTTP API, written like `listen`; `off` for none.",
    ),
    works(
        "http.loopback",
        Kind::Flag,
        "false",
        "Treat `http.listen` as a loopback address: the HTTP API and the console are on, and need a login only where \
         the rules do. For a container whose port is published on loopback only.",
    ),
    unset(
        "http.api",
        Kind::Flag,
        "Whether clients can publish and read over HTTP: `on` or `off`. Unset = `on` if `http.listen` is a loopback address, else `off`.",
    ),
    unset(
        "http.origins",
        Kind::List,
        "Origins of the web pages that may use the HTTP API, such as `https://example.com`; `*` = every page. Unset = none.",
    ),
    unset(
        "http.tls",
        Kind::OneOf(&["none", "server", "mutual"]),
        "Which HTTP requests use TLS: `none` = nothing. `server` = everything, and clients need no certificate. \
         `mutual` = everything, and all paths but `/health` and `/ready` require a client certificate. Unset = \
         `mutual` with `tls.client.auth.enabled`, else `server` with `tls.cert`, else `none`.",
    ),
    works(
        "limits.connections",
        Kind::Integer(1, 1_000_000),
        "10000",
        "Most connections to the API at once; more are turned away, except that users with few connections share a \
         reserve. Never more than half of the files the process may have open, so that logs can be opened. The HTTP \
         API has the same limit, and at most an eighth of the files.",
    ),
    works(
        "limits.subscriptions",
        Kind::Integer(1, 10_000_000),
        "65536",
        "Most subscriptions at once; more are refused with UNAVAILABLE, after which clients try again for a while. \
         Users with few subscriptions share a reserve beyond it.",
    ),
    works(
        "limits.requests.bytes",
        Kind::Size(16 * MIB, i64::MAX),
        "768MiB",
        "Most memory for requests that arrive or wait, and for answers that clients have not read, at all listeners. \
         Half is for the messages of subscriptions. Beyond its part, a user's requests wait or are refused.",
    ),
    works(
        "limits.strangers.bytes",
        Kind::Size(MIB, i64::MAX),
        "32MiB",
        "The same for clients that have not logged in, where the rules give such clients nothing.",
    ),
    works(
        "limits.request.timeout",
        Kind::Duration,
        "60s",
        "How long the server waits for the rest of a request, from 1s to 1h. Each 1,000 bytes that arrive give a second back, so a \
         slow link is no reason to end a request.",
    ),
    works(
        "auth.login.timeout",
        Kind::Duration,
        "10s",
        "How long a client may stay connected without a login, where the rules give such clients nothing. From 1s to 1h.",
    ),
    works(
        "limits.admission.bytes",
        Kind::Size(MIB, i64::MAX),
        "64MiB",
        "Most bytes of messages that wait to be stored, over all partitions; publishers beyond it wait. Messages that \
         other servers forward have a limit of the same size.",
    ),
    works(
        "limits.queues.bytes",
        Kind::Size(MIB, i64::MAX),
        "64MiB",
        "Most memory for the states of queues. A pending message counts 256 bytes. At the limit the backlog waits.",
    ),
    works(
        "limits.subjects.bytes",
        Kind::Size(MIB, i64::MAX),
        "512MiB",
        "Most memory for the indexes of JetStream streams. A subject counts about 150 bytes, and 8 more for each \
         8,192 stored messages among which it occurs. Each further value in the history of a key counts about 40. At \
         the limit, messages with new subjects are refused.",
    ),
    works(
        "limits.history.bytes",
        Kind::Size(0, i64::MAX),
        "32MiB",
        "Most memory for the console's charts of streams, groups and queues. At the limit they begin later; 0 = none.",
    ),
    works(
        "limits.http.bytes",
        Kind::Size(32 * MIB, i64::MAX),
        "128MiB",
        "Most bytes of HTTP request bodies that are held to be checked; requests beyond it wait.",
    ),
    works(
        "limits.read.bytes",
        Kind::Size(MIB, i64::MAX),
        "128MiB",
        "Most bytes of messages that were read for subscriptions and wait to be delivered, over all of them; beyond it \
         each subscription reads only a few messages at a time, at least one.",
    ),
    works(
        "limits.producers.bytes",
        Kind::Size(MIB, i64::MAX),
        "64MiB",
        "Most memory for idempotent producers, over all partitions. Beyond it, those that have been silent for 15 \
         minutes are forgotten, and then new ones are refused until there is room. One user gets at most 7/8.",
    ),
    works(
        "limits.message.ids.bytes",
        Kind::Size(MIB, i64::MAX),
        "64MiB",
        "Most memory for message ids, over all partitions. Beyond it, the windows of the busiest partitions get shorter.",
    ),
    works(
        "producers.expire.after",
        Kind::Duration,
        "24h",
        "Time without a message after which a partition forgets an idempotent producer, at least 1m. Give all servers \
         the same value.",
    ),
    works(
        "transactions.timeout.max",
        Kind::Duration,
        "15m",
        "Longest time-out that a transactional producer may choose, at least 1m. An open transaction can hold readers \
         back for this long. Give all servers the same value.",
    ),
    works(
        "transactions.expire.after",
        Kind::Duration,
        "168h",
        "Time without use after which a transactional id is forgotten, at least 1s. A job cannot go on from a checkpoint \
         or savepoint that is older. Give all servers the same value.",
    ),
    works(
        "metrics.streams",
        Kind::OneOf(&["auto", "all", "none"]),
        "auto",
        "Which streams have lines of their own on `/metrics`: `all`, `none`, or with `auto` all, but no traffic or \
         replication lag once the server has kept 2,000 partitions. Values without a line of their own are counted in \
         the line without labels.",
    ),
];
