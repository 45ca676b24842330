//! The settings of logins, rules and quotas. The stores of users and the audit log have their own files.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "auth.required",
        Kind::Flag,
        "false",
        "Enforce the rules on this server, whatever the cluster's mode is. A cluster that is founded with it begins \
         in `enforce`. See [security.md](../security.md).",
    ),
    unset(
        "auth.superusers",
        Kind::List,
        "Clients that pass every rule, each with its source: `user:root`, `cert:ops`, `ldap:ada`, `sql:ada`, `oidc:ada`.",
    ),
    works(
        "auth.certificate.name",
        Kind::List,
        "cn",
        "The fields of a client certificate that give its name: `cn`, `san:uri`, `san:dns`, `san:email`, `subject`. \
         The first one that is present counts.",
    ),
    works("auth.token.lifetime", Kind::Duration, "15m", "How long a token of this server is valid, from 1s to 30d."),
    works(
        "auth.revocation.time",
        Kind::Duration,
        "5m",
        "How long a user that LDAP or SQL has removed or changed keeps its access at most, from 1s to 1h.",
    ),
    works(
        "auth.scram.iterations",
        Kind::Integer(*liftbridge_auth::ITERATIONS.start() as i64, *liftbridge_auth::ITERATIONS.end() as i64),
        "15000",
        "The iteration count for new passwords. Set the same on all servers.",
    ),
    works(
        "auth.plaintext",
        Kind::Flag,
        "false",
        "Accept passwords and tokens without TLS from other machines. Only behind a proxy that encrypts.",
    ),
    works(
        "quotas.burst",
        Kind::Duration,
        "1s",
        "How long the rate of a quota is saved up for an idle client, from 10ms to 1h.",
    ),
    works("http.metrics.open", Kind::Flag, "false", "Serve `/metrics` without the right `ViewMetrics`."),
];
