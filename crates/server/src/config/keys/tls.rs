//! The settings of TLS for clients.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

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
    works(
        "tls.client.authz.enabled",
        Kind::Flag,
        "false",
        "Decide what clients may do by the Casbin files of the Go server alone, see [Policy files](../policy-files.md).",
    ),
    unset("tls.client.authz.model", Kind::Path, "Casbin's model. Read again on SIGHUP."),
    unset("tls.client.authz.policy", Kind::Path, "The rules for that model, CSV. Read again on SIGHUP."),
];
