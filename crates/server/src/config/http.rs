//! The settings of the HTTP listener: its address, its API, its console and its TLS.

use liftbridge_http::{ConsoleConfig, HttpApiConfig, HttpTls, counts_as_loopback};
use liftbridge_listener::TlsFiles;

use super::addresses::{Addresses, HostPort, bind_address};
use super::settings::Settings;
use super::{ConfigError, size};

/// The port for health checks and metrics, if `http.listen` has none.
const HTTP_PORT_DEFAULT: u16 = 9293;

pub(super) fn http(settings: &Settings) -> Result<Option<HostPort>, ConfigError> {
    match settings.text("http.listen") {
        None => Ok(None),
        Some(off) if off.eq_ignore_ascii_case("off") || off.eq_ignore_ascii_case("false") => Ok(None),
        Some(listen) => {
            let default = HostPort::new("127.0.0.1", HTTP_PORT_DEFAULT);
            bind_address(&listen, default).map(Some).map_err(ConfigError::HttpListen)
        }
    }
}

/// Operators have opened the HTTP port to their monitoring because it was read-only. So the API is not on there unless
/// they say so.
pub(super) fn http_api(settings: &Settings) -> Result<Option<HttpApiConfig>, ConfigError> {
    let config = api_limits(settings)?;
    let is_on = |address: HostPort| match settings.is_given("http.api") {
        true => settings.flag("http.api"),
        false => counts_as_loopback(&address.host, settings.flag("http.loopback")),
    };
    Ok(http(settings)?.is_some_and(is_on).then_some(config))
}

/// The console can change as much as the API, so it is not on by itself where the API is off.
pub(super) fn console(settings: &Settings, addresses: &Addresses) -> Result<Option<ConsoleConfig>, ConfigError> {
    let is_on = match (http(settings)?, settings.is_given("console.enabled")) {
        (None, _) => false,
        (Some(_), true) => settings.flag("console.enabled"),
        (Some(address), false) => {
            counts_as_loopback(&address.host, settings.flag("http.loopback")) && http_api(settings)?.is_some()
        }
    };
    let hosts = [settings.list("console.hosts"), vec![addresses.advertised_host.clone()]].concat();
    Ok(is_on.then_some(ConsoleConfig { hosts }))
}

/// How the HTTP listener uses the certificates from `tls`: like the API, unless the settings say otherwise.
pub(super) fn http_tls(settings: &Settings, tls: Option<&TlsFiles>) -> Result<HttpTls, ConfigError> {
    let has_authorities = tls.is_some_and(|files| files.client_authorities.is_some());
    let wanted = match settings.text("http.tls").as_deref() {
        None if has_authorities => HttpTls::Mutual,
        None if tls.is_some() => HttpTls::Server,
        None | Some("none") => HttpTls::None,
        Some("mutual") => HttpTls::Mutual,
        Some(_) => HttpTls::Server,
    };
    match (wanted, tls) {
        (HttpTls::Server | HttpTls::Mutual, None) => {
            Err(ConfigError::HttpTlsWithoutCertificate { value: settings.text("http.tls").unwrap_or_default() })
        }
        (HttpTls::Mutual, Some(_)) if !has_authorities => Err(ConfigError::MutualHttpWithoutAuthority),
        _ => Ok(wanted),
    }
}

pub(super) fn api_limits(settings: &Settings) -> Result<HttpApiConfig, ConfigError> {
    let origins: Result<_, _> = settings.list("http.origins").iter().map(|origin| origin.parse()).collect();
    Ok(HttpApiConfig {
        origins: origins.map_err(ConfigError::HttpOrigin)?,
        host: settings.text("host"),
        body_bytes_max: size(settings, "limits.http.bytes"),
    })
}
