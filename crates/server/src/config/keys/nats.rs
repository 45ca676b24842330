//! The settings of the connection to NATS servers, and of the endpoint for NATS clients.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "nats.servers",
        Kind::List,
        "",
        "NATS servers to attach to, such as `nats://127.0.0.1:4222`; any one of them is enough. Messages published \
         there on a stream's subject are stored, see docs/nats.md. None = no NATS.",
    ),
    unset("nats.user", Kind::Text, "User at the NATS servers, with `nats.password`."),
    unset("nats.password", Kind::Text, "That user's password."),
    unset("nats.token", Kind::Text, "Token that lets this server in at the NATS servers."),
    unset(
        "nats.nkey.seed",
        Kind::Path,
        "File with the seed of the NKey that this server is known by at the NATS servers.",
    ),
    unset("nats.credentials", Kind::Path, "Credentials file (JWT and seed) for the NATS servers, as `nsc` writes it."),
    unset("nats.tls.cert", Kind::Path, "Certificate chain shown to the NATS servers, PEM."),
    unset("nats.tls.key", Kind::Path, "Key of that certificate, PEM."),
    unset(
        "nats.tls.ca",
        Kind::Path,
        "Authorities that sign the certificates of the NATS servers, or those certificates themselves, PEM; without it \
         those the system trusts. With any of `nats.tls` nothing goes out unencrypted.",
    ),
    works(
        "nats.tls.first",
        Kind::Flag,
        "false",
        "Whether the NATS servers expect the TLS handshake before they send `INFO`, as with their `handshake_first`.",
    ),
    works(
        "nats.embedded",
        Kind::Flag,
        "false",
        "Serve NATS clients from this process. In a cluster they may connect to any server that does.",
    ),
    works(
        "nats.listen",
        Kind::Text,
        "127.0.0.1:4222",
        "Address NATS clients are served on where `nats.embedded` is on, written like `listen`.",
    ),
    unset(
        "nats.embedded.config",
        Kind::Path,
        "Configuration of the embedded NATS endpoint, in the syntax of nats-server: authorization, TLS, limits. Turns \
         `nats.embedded` on.",
    ),
];
