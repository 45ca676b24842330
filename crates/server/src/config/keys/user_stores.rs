//! The settings of the places that know users.

use super::declaration::{unset, works};
use crate::config::key::{Key, Kind};

const AUTHORITIES: &str = "Authorities that sign its certificate, PEM; without it those the system trusts.";

pub(super) const KEYS: &[Key] = &[
    works(
        "auth.stores",
        Kind::List,
        "agreed",
        "Where users are looked up, in this order: any of `agreed` (the cluster's own users), `file`, `ldap`, `sql` \
         and `oidc`. See [User stores](../user-stores.md).",
    ),
    unset("auth.file", Kind::Path, "File with a line `name:verifiers` for each user. Read again on SIGHUP."),
    unset(
        "auth.ldap.url",
        Kind::Text,
        "The directory: `ldaps://HOST`, or `ldap://HOST`, which uses StartTLS except on loopback.",
    ),
    unset("auth.ldap.ca", Kind::Path, AUTHORITIES),
    unset("auth.ldap.base", Kind::Text, "Entry under which users and groups are searched."),
    works("auth.ldap.filter", Kind::Text, "(uid={name})", "Filter that finds the entry of a user."),
    unset("auth.ldap.bind.dn", Kind::Text, "Account that searches the directory. Without it the search is anonymous."),
    unset("auth.ldap.bind.password", Kind::Text, "That account's password."),
    unset("auth.ldap.bind.password.file", Kind::Path, "File that holds `auth.ldap.bind.password`."),
    unset(
        "auth.ldap.groups",
        Kind::Text,
        "The groups of a user: an attribute such as `memberOf`, or a filter such as `(member={dn})`.",
    ),
    unset("auth.ldap.groups.base", Kind::Text, "Only the groups under this entry count."),
    unset(
        "auth.sql.url",
        Kind::Text,
        "The database: `postgres://USER:PASSWORD@HOST/DATABASE`. It needs TLS except on loopback or a Unix socket.",
    ),
    unset("auth.sql.url.file", Kind::Path, "File that holds `auth.sql.url`."),
    unset("auth.sql.ca", Kind::Path, AUTHORITIES),
    unset(
        "auth.sql.query",
        Kind::Text,
        "Query for the verifier of a user, such as `SELECT verifier FROM users WHERE name = $1`.",
    ),
    unset("auth.oidc.issuer", Kind::Text, "URL of an OpenID Connect issuer, exactly as in the claim `iss`."),
    unset("auth.oidc.ca", Kind::Path, AUTHORITIES),
    unset("auth.oidc.audience", Kind::Text, "A token is accepted only with this text in its claim `aud`."),
    works("auth.oidc.claim", Kind::Text, "sub", "Claim with the user's name. Rules write `oidc:` before the name."),
    unset("auth.oidc.groups", Kind::Text, "Claim with the user's groups, such as `groups` or `realm_access.roles`."),
];
