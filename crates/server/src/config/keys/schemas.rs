//! The settings of the schema registry.

use super::declaration::{MIB, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "schemas.registry",
        Kind::Text,
        "internal",
        "The registry of [schemas](../schemas.md): `internal` (the cluster's own), `off`, or the URL of one with \
         Confluent's API. The same on all servers.",
    ),
    unset(
        "schemas.listen",
        Kind::Text,
        "Address for the REST API of the cluster's own registry alone; the default port is 8081. It follows `http.tls` \
         and `http.origins`.",
    ),
    works(
        "schemas.register",
        Kind::OneOf(&["publishers", "managers"]),
        "publishers",
        "Who may register the schemas of a stream: those who may publish to it, or only those who may alter it.",
    ),
    works(
        "schemas.memory.bytes",
        Kind::Size(MIB, i64::MAX),
        "128MiB",
        "Memory for the cluster's own registry, on each server. Beyond it, new schemas are refused.",
    ),
    works(
        "schemas.unreachable",
        Kind::OneOf(&["refuse", "accept"]),
        "refuse",
        "What becomes of a message that cannot be checked because the registry does not answer. `accept` stores and \
         counts it.",
    ),
    unset("schemas.user", Kind::Text, "User name at an outside registry, for HTTP's `Basic`."),
    unset("schemas.password", Kind::Text, "That user's password."),
    unset("schemas.password.file", Kind::Path, "File that holds `schemas.password`. Read for each request."),
    unset(
        "schemas.token.file",
        Kind::Path,
        "File with a token for an outside registry, for HTTP's `Bearer`. Read for each request.",
    ),
    unset(
        "schemas.tls.ca",
        Kind::Path,
        "Authorities that sign the certificate of an outside registry, PEM; without it those the system trusts.",
    ),
    unset("schemas.tls.cert", Kind::Path, "Client certificate for an outside registry."),
    unset("schemas.tls.key", Kind::Path, "That certificate's key."),
];
