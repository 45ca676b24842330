//! The settings of TLS for clients.

use super::declaration::{later, unset, works};
use crate::config::key::{Key, Kind};

const AUTHORIZATION: &str = "authorization";

pub(super) const KEYS: &[Key] = &[
    unset(
        "tls.cert",
        Kind::Path,
        "Certificate chain of the API and of HTTP, PEM. TLS is on with this and `tls.key`, see \
         [Certificates](#certificates). Read again on SIGHUP.",
    ),
    unset("tls.key", Kind::Path, "Key of that certificate, PEM."),
    works(
        "tls.client.auth.enabled",
        Kind::Flag,
        "false",
        "Let in only clients with a certificate. For HTTP see `http.tls`.",
    ),
    unset(
        "tls.client.auth.ca",
        Kind::Path,
        "Authorities that sign the certificates of clients, or those certificates themselves, PEM; without it those \
         the system trusts.",
    ),
    later(
        "tls.client.authz.enabled",
        Kind::Flag,
        Some("false"),
        AUTHORIZATION,
        "Check what clients do against a policy.",
    ),
    later("tls.client.authz.model", Kind::Path, None, AUTHORIZATION, "The policy's model."),
    later("tls.client.authz.policy", Kind::Path, None, AUTHORIZATION, "The policy."),
];
