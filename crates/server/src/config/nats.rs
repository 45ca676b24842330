//! The settings for external NATS servers that this server connects to.

use liftbridge_nats::{AttachmentConfig, Credentials, Secret, TlsFiles};
use liftbridge_types::{InvalidAddress, WrittenAddress};
use thiserror::Error;

use super::settings::Settings;

/// Invalid settings for NATS servers. Every error text is one line that tells the user what to do, and none contains
/// a secret.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum NatsError {
    #[error("`{key}` is for NATS servers, and there are none: set `nats.servers`, or remove it")]
    NoServers { key: &'static str },
    #[error("`{one}` and `{other}` both authenticate this server to the NATS servers, keep one of them")]
    TwoCredentials { one: &'static str, other: &'static str },
    #[error("`{given}` takes `{missing}` as well")]
    Half { given: &'static str, missing: &'static str },
    #[error("`nats.servers` has `{address}`: {reason}")]
    Address { address: String, reason: InvalidAddress },
    #[error(
        "`nats.servers` has `{address}`, with a zone, which NATS clients do not take: write a name or another address"
    )]
    Zone { address: String },
}

/// The settings with which the server can authenticate. Only one of them may be used.
const CREDENTIALS: [&str; 4] = ["nats.user", "nats.token", "nats.nkey.seed", "nats.credentials"];
/// The settings that have no effect without NATS servers.
const MEANT_FOR_SERVERS: [&str; 9] = [
    "nats.user",
    "nats.password",
    "nats.token",
    "nats.nkey.seed",
    "nats.credentials",
    "nats.tls.cert",
    "nats.tls.key",
    "nats.tls.ca",
    "nats.tls.first",
];

/// Reads the settings for NATS servers. `None` if there are none.
pub(super) fn attachment(settings: &Settings, namespace: &str) -> Result<Option<AttachmentConfig>, NatsError> {
    let servers = settings.list("nats.servers");
    if servers.is_empty() {
        let of_no_use = MEANT_FOR_SERVERS.into_iter().find(|key| settings.text(key).is_some() || settings.flag(key));
        return of_no_use.map_or(Ok(None), |key| Err(NatsError::NoServers { key }));
    }
    servers.iter().try_for_each(|server| host(server).map(drop))?;
    let (credentials, tls) = (credentials(settings)?, tls(settings)?);
    Ok(Some(AttachmentConfig { servers, credentials, tls, namespace: namespace.to_owned() }))
}

/// The host in the address of a NATS server. The address may have a scheme, credentials and a path.
pub(super) fn host(server: &str) -> Result<String, NatsError> {
    let address = server.split_once("://").map_or(server, |(_scheme, rest)| rest);
    let address = address.rsplit_once('@').map_or(address, |(_credentials, rest)| rest);
    let address = address.split_once('/').map_or(address, |(address, _path)| address);
    let refused = |reason| NatsError::Address { address: address.to_owned(), reason };
    let host = WrittenAddress::parse(address).map_err(refused)?.host.filter(|host| !host.is_empty());
    match host.ok_or_else(|| refused(InvalidAddress::Form))? {
        host if host.contains('%') => Err(NatsError::Zone { address: address.to_owned() }),
        host => Ok(host),
    }
}

fn credentials(settings: &Settings) -> Result<Credentials, NatsError> {
    let given: Vec<&'static str> = CREDENTIALS.into_iter().filter(|key| settings.text(key).is_some()).collect();
    if let [one, other, ..] = given[..] {
        return Err(NatsError::TwoCredentials { one, other });
    }
    let password = settings.text("nats.password");
    if let Some(user) = settings.text("nats.user") {
        let password = password.ok_or(NatsError::Half { given: "nats.user", missing: "nats.password" })?;
        return Ok(Credentials::User { user, password: Secret::new(password) });
    }
    if password.is_some() {
        return Err(NatsError::Half { given: "nats.password", missing: "nats.user" });
    }
    let token = settings.text("nats.token").map(|token| Credentials::Token(Secret::new(token)));
    let seed = settings.path("nats.nkey.seed").map(Credentials::NkeySeed);
    let file = settings.path("nats.credentials").map(Credentials::File);
    Ok(token.or(seed).or(file).unwrap_or_default())
}

fn tls(settings: &Settings) -> Result<Option<TlsFiles>, NatsError> {
    let identity = match (settings.path("nats.tls.cert"), settings.path("nats.tls.key")) {
        (Some(certificate), Some(key)) => Some((certificate, key)),
        (None, None) => None,
        (Some(_), None) => return Err(NatsError::Half { given: "nats.tls.cert", missing: "nats.tls.key" }),
        (None, Some(_)) => return Err(NatsError::Half { given: "nats.tls.key", missing: "nats.tls.cert" }),
    };
    let authorities = settings.path("nats.tls.ca");
    let is_first = settings.flag("nats.tls.first");
    let is_on = identity.is_some() || authorities.is_some() || is_first;
    Ok(is_on.then_some(TlsFiles { identity, authorities, is_first }))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn read(text: &str) -> Result<Option<AttachmentConfig>, NatsError> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        attachment(&settings, "ns")
    }

    #[track_caller]
    fn check_refused(text: &str, expected: &[&str]) {
        let refused = read(text).unwrap_err().to_string();
        assert!(expected.iter().all(|part| refused.contains(part)) && !refused.contains("secret"), "{refused}");
    }

    #[test]
    fn without_servers_there_is_no_nats_and_nothing_that_asks_for_it() {
        assert_eq!(read("").unwrap(), None);
        assert_eq!(read("nats.servers: []").unwrap(), None);
        check_refused("nats.user: u", &["`nats.user`", "`nats.servers`"]);
        check_refused("nats.tls.ca: c", &["`nats.tls.ca`"]);
    }

    #[test]
    fn addresses_of_nats_servers_are_read_like_all_others() {
        for (server, expected) in [
            ("a", "a"),
            ("nats://a:4222", "a"),
            ("tls://user:p%40ss@a.example:1/", "a.example"),
            ("nats://[::1]:4222", "::1"),
            ("0.0.0.0:4222", "0.0.0.0"),
        ] {
            assert_eq!(host(server).as_deref(), Ok(expected), "{server}");
        }
        for server in ["nats://user:secret@::1:4222", "nats://token-secret@a:x", ":4222", "4222", "nats://a b"] {
            check_refused(&format!("nats.servers: ['{server}']"), &["`nats.servers`"]);
        }
        check_refused("nats.servers: ['[fe80::1%eth0]:4222']", &["`[fe80::1%eth0]:4222`", "zone"]);
    }

    #[test]
    fn a_server_is_known_in_one_way() {
        let credentials = |text: &str| read(&format!("nats.servers: a\n{text}")).unwrap().unwrap().credentials;
        assert_eq!(credentials(""), Credentials::None);
        assert_eq!(credentials("nats.nkey.seed: f"), Credentials::NkeySeed("f".into()));
        assert_eq!(credentials("nats.credentials: f"), Credentials::File("f".into()));
        let user = credentials("nats: {user: u, password: secret}");
        assert!(matches!(&user, Credentials::User { .. }) && !format!("{user:?}").contains("secret"), "{user:?}");
        check_refused("nats: {servers: a, user: u}", &["`nats.password`"]);
        check_refused("nats: {servers: a, password: secret}", &["`nats.user`"]);
        check_refused("nats: {servers: a, token: secret, credentials: f}", &["`nats.token`", "`nats.credentials`"]);
    }

    #[test]
    fn authorities_alone_ask_for_tls_and_a_certificate_takes_its_key() {
        let tls = read("nats: {servers: a, tls.ca: c}").unwrap().unwrap().tls;
        assert_eq!(tls, Some(TlsFiles { authorities: Some("c".into()), ..TlsFiles::default() }));
        let tls = read("nats: {servers: a, tls.first: true}").unwrap().unwrap().tls;
        assert_eq!(tls, Some(TlsFiles { is_first: true, ..TlsFiles::default() }));
        check_refused("nats: {servers: a, tls.cert: c}", &["`nats.tls.key`"]);
        check_refused("nats: {servers: a, tls.key: k}", &["`nats.tls.cert`"]);
    }
}
