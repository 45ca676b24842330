//! Opens the connection of the NATS client library, and configures the library.

use std::time::Duration;

use async_nats::{AuthError, Client, ConnectOptions, Event, ServerAddr};
use percent_encoding::percent_decode_str;

use super::AttachError;
use super::config::{AttachmentConfig, Credentials, Secret};
use super::login::auth;
use super::tls::NatsTls;

/// The most commands that wait in the client library. This is small, because messages wait in the outbox, which
/// counts their bytes.
const COMMANDS_MAX: usize = 64;
/// The longest wait between two attempts to connect.
const RETRY_MAX: Duration = Duration::from_secs(2);
/// The first wait between two attempts. It doubles with each further attempt.
const RETRY: Duration = Duration::from_millis(50);
/// The interval between PINGs on a silent connection. The client library gives its connection up one interval after
/// the second unanswered PING. The connection for messages is given up one interval after the third.
pub(super) const PING_INTERVAL: Duration = Duration::from_secs(5);

/// A client that connects by itself and reconnects when the connection breaks. It calls `on_event` with each event
/// of the connection.
pub(super) async fn connect(
    config: &AttachmentConfig,
    name: &str,
    on_event: impl Fn(&Event) + Send + Sync + 'static,
) -> Result<Client, AttachError> {
    let servers = addresses(config)?;
    let mut options = with_credentials(credentials(config)?)?
        .name(name)
        .retry_on_initial_connect()
        .reconnect_delay_callback(delay)
        .ping_interval(PING_INTERVAL)
        .client_capacity(COMMANDS_MAX)
        .event_callback(move |event| {
            on_event(&event);
            std::future::ready(())
        });
    let tls = NatsTls::new(config.tls.as_ref(), &servers);
    if tls.is_required {
        // The client library would retry forever without giving the reason.
        tls.check().map_err(|reason| AttachError::Client { reason })?;
    }
    options = options.tls_client_config(tls.client_config().as_ref().clone()).require_tls(tls.is_required);
    if tls.is_first {
        options = options.tls_first();
    }
    options.connect(servers).await.map_err(|error| AttachError::Client { reason: error.to_string() })
}

/// The configured addresses of the NATS servers.
pub(super) fn addresses(config: &AttachmentConfig) -> Result<Vec<ServerAddr>, AttachError> {
    config.servers.iter().map(|address| parse(address)).collect()
}

fn parse(address: &str) -> Result<ServerAddr, AttachError> {
    // The part before an `@` may be a password.
    let shown = || address.rsplit('@').next().unwrap_or_default().to_owned();
    if address.starts_with("ws://") || address.starts_with("wss://") {
        let reason = "NATS over WebSocket is not supported: use `nats://` or `tls://`".to_owned();
        return Err(AttachError::Address { address: shown(), reason });
    }
    address
        .parse()
        .map_err(|error: std::io::Error| AttachError::Address { address: shown(), reason: error.to_string() })
}

/// How long to wait before an attempt to connect. The first attempt is made at once.
pub(super) fn delay(attempt: usize) -> Duration {
    let doublings = u32::try_from(attempt.saturating_sub(2)).unwrap_or(u32::MAX).min(16);
    if attempt <= 1 { Duration::ZERO } else { (RETRY * 2_u32.pow(doublings)).min(RETRY_MAX) }
}

/// The credentials for all NATS servers. These are the configured ones, or else those in the first address that has
/// any. Special characters in an address are percent-encoded, for example `%40`.
pub(super) fn credentials(config: &AttachmentConfig) -> Result<Credentials, AttachError> {
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    if config.credentials != Credentials::None {
        return Ok(config.credentials.clone());
    }
    let addresses = addresses(config)?;
    let named = addresses.iter().find_map(|address| Some((address.username()?, address.password())));
    Ok(match named {
        Some((user, Some(password))) => {
            Credentials::User { user: decoded(user), password: Secret::new(decoded(password)) }
        }
        Some((token, None)) => Credentials::Token(Secret::new(decoded(token))),
        None => Credentials::None,
    })
}

/// Makes the client library read the credentials again for each connection, so that renewed files are used from the
/// next one on.
fn with_credentials(credentials: Credentials) -> Result<ConnectOptions, AttachError> {
    if credentials == Credentials::None {
        return Ok(ConnectOptions::new());
    }
    auth(&credentials, b"")?;
    Ok(ConnectOptions::with_auth_callback(move |nonce| {
        std::future::ready(auth(&credentials, &nonce).map_err(AuthError::new))
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attempts_come_at_once_and_then_ever_slower_up_to_a_bound() {
        let delays: Vec<u128> = [1, 2, 3, 4, 100, usize::MAX].map(|attempt| delay(attempt).as_millis()).to_vec();
        assert_eq!(delays, [0, 50, 100, 200, 2000, 2000]);
    }

    #[test]
    fn an_address_may_say_who_this_server_is() {
        let check = |servers: &[&str], credentials: Credentials, expected: Credentials| {
            let servers = servers.iter().map(ToString::to_string).collect();
            let config = AttachmentConfig { servers, credentials, tls: None, namespace: "ns".to_owned() };
            assert_eq!(super::credentials(&config).unwrap(), expected);
        };
        let token = |text: &str| Credentials::Token(Secret::new(text.to_owned()));
        let user = Credentials::User { user: "a@b".to_owned(), password: Secret::new("p/w".to_owned()) };
        check(&["c:1", "nats://a%40b:p%2Fw@d"], Credentials::None, user);
        check(&["nats://t%3A@d"], Credentials::None, token("t:"));
        check(&["nats://a:b@d"], token("t"), token("t"));
        check(&["d"], Credentials::None, Credentials::None);
    }

    #[test]
    fn an_address_that_is_none_is_named_without_its_password() {
        let refused = parse("http://user:secret@host").unwrap_err().to_string();
        assert!(refused.contains("`host`") && !refused.contains("secret"), "{refused}");
        assert_eq!(parse("host").unwrap().port(), 4222);
    }
}
