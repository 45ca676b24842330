//! The settings of the schema registry. `RegistryClient::new` checks the rest of a URL, and the files.

use std::time::Duration;

use liftbridge_registry_client::{Login, RegistryConfig};
use thiserror::Error;

use super::addresses::{AddressError, HostPort, bind_address, is_loopback};
use super::settings::Settings;

/// The port of Confluent's registry, which its clients' examples have.
const PORT_DEFAULT: u16 = 8081;
/// A publish waits for the answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

const OF_OWN_REGISTRY: &[&str] = &["schemas.listen", "schemas.register", "schemas.memory.bytes"];
const OF_LOGIN: &[&str] = &["schemas.user", "schemas.password", "schemas.password.file", "schemas.token.file"];
const OF_TLS: &[&str] = &["schemas.tls.ca", "schemas.tls.cert", "schemas.tls.key"];

/// What the settings `schemas.*` ask for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Schemas {
    pub(crate) registry: Registry,
    /// `None` = the registry has no port of its own.
    pub(crate) listen: Option<HostPort>,
    pub(crate) bytes_max: u64,
    pub(crate) accepts_unchecked: bool,
    pub(crate) only_managers_register: bool,
}

/// The registry that the server uses.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Registry {
    Internal,
    Off,
    Outside(Box<RegistryConfig>),
}

/// The settings of schemas do not fit. No text repeats the URL, which may have a secret.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum SchemasError {
    #[error("`schemas.registry` must be `internal`, `off`, or a URL with `http://` or `https://`")]
    Unknown,
    #[error(
        "the URL in `schemas.registry` must have no `@`, `?` or `#`: put a login into `schemas.user` and \
         `schemas.password.file`, or into `schemas.token.file`"
    )]
    LoginInUrl,
    #[error("`{key}` has no effect unless `schemas.registry` is {needed}: change that, or remove the setting")]
    NoEffect { key: &'static str, needed: &'static str },
    #[error("`{0}` and `{1}` are both set: keep one of them")]
    Both(&'static str, &'static str),
    #[error("set `schemas.user` together with `schemas.password` or its `.file`, or neither")]
    HalfLogin,
    #[error("set `schemas.tls.cert` together with `schemas.tls.key`, or neither")]
    HalfIdentity,
    #[error("`schemas.listen`: {0}")]
    Listen(AddressError),
}

impl Schemas {
    pub(super) fn new(settings: &Settings, warnings: &mut Vec<String>) -> Result<Self, SchemasError> {
        let registry = match settings.text("schemas.registry") {
            None => Registry::Internal,
            Some(text) if text.eq_ignore_ascii_case("internal") => Registry::Internal,
            Some(text) if is_off(&text) => Registry::Off,
            Some(url) => Registry::Outside(Box::new(outside(settings, url, warnings)?)),
        };
        if registry != Registry::Internal {
            refuse_any(settings, OF_OWN_REGISTRY, "`internal`")?;
        }
        if !matches!(registry, Registry::Outside(_)) {
            refuse_any(settings, &[OF_LOGIN, OF_TLS].concat(), "a URL")?;
        }
        let listen = settings.text("schemas.listen").filter(|text| !is_off(text));
        let listen = listen.map(|text| bind_address(&text, HostPort::new("127.0.0.1", PORT_DEFAULT)));
        Ok(Self {
            registry,
            listen: listen.transpose().map_err(SchemasError::Listen)?,
            bytes_max: settings.number("schemas.memory.bytes"),
            accepts_unchecked: settings.text("schemas.unreachable").as_deref() == Some("accept"),
            only_managers_register: settings.text("schemas.register").as_deref() == Some("managers"),
        })
    }
}

fn is_off(text: &str) -> bool {
    text.eq_ignore_ascii_case("off") || text.eq_ignore_ascii_case("false")
}

/// An empty text counts as unset, and so does a listener that is off.
fn refuse_any(settings: &Settings, keys: &[&'static str], needed: &'static str) -> Result<(), SchemasError> {
    let has_value = |key: &str| settings.number(key) > 0 || settings.text(key).is_some_and(|text| !is_off(&text));
    let given = keys.iter().copied().find(|key| settings.is_given(key) && has_value(key));
    given.map_or(Ok(()), |key| Err(SchemasError::NoEffect { key, needed }))
}

fn outside(settings: &Settings, url: String, warnings: &mut Vec<String>) -> Result<RegistryConfig, SchemasError> {
    let (scheme, rest) = url.split_once("://").ok_or(SchemasError::Unknown)?;
    let has_tls = scheme.eq_ignore_ascii_case("https");
    if !has_tls && !scheme.eq_ignore_ascii_case("http") {
        return Err(SchemasError::Unknown);
    }
    if rest.contains(['@', '?', '#']) {
        return Err(SchemasError::LoginInUrl);
    }
    let login = login(settings)?;
    if !has_tls {
        refuse_any(settings, OF_TLS, "a URL with `https://`")?;
        let address = bind_address(rest.split('/').next().unwrap_or_default(), HostPort::new("", PORT_DEFAULT));
        if login != Login::default() && !address.is_ok_and(|address| is_loopback(&address.host)) {
            warnings.push("the login at `schemas.registry` crosses the network unencrypted; use `https://`".to_owned());
        }
    }
    let identity = match (settings.path("schemas.tls.cert"), settings.path("schemas.tls.key")) {
        (Some(certificate), Some(key)) => Some([certificate, key]),
        (None, None) => None,
        _ => return Err(SchemasError::HalfIdentity),
    };
    Ok(RegistryConfig { url, login, authorities: settings.path("schemas.tls.ca"), identity, timeout: ANSWER_TIMEOUT })
}

fn login(settings: &Settings) -> Result<Login, SchemasError> {
    let login = Login {
        user: settings.text("schemas.user"),
        password: settings.text("schemas.password"),
        password_file: settings.path("schemas.password.file"),
        token_file: settings.path("schemas.token.file"),
    };
    if login.password.is_some() && login.password_file.is_some() {
        return Err(SchemasError::Both("schemas.password", "schemas.password.file"));
    }
    if login.user.is_some() && login.token_file.is_some() {
        return Err(SchemasError::Both("schemas.user", "schemas.token.file"));
    }
    if login.user.is_some() != (login.password.is_some() || login.password_file.is_some()) {
        return Err(SchemasError::HalfLogin);
    }
    Ok(login)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use liftbridge_broker::SchemasConfig;

    use super::*;

    fn settings(text: &str) -> Settings {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), &format!("schemas: {{{text}}}")).unwrap();
        settings
    }

    fn read(text: &str) -> Result<Schemas, SchemasError> {
        Schemas::new(&settings(text), &mut Vec::new())
    }

    #[test]
    fn the_own_registry_is_the_default_and_may_get_a_port() {
        let schemas = read("listen: 0.0.0.0, register: managers").unwrap();
        assert_eq!((schemas.registry, schemas.listen), (Registry::Internal, Some(HostPort::new("0.0.0.0", 8081))));
        assert!(schemas.only_managers_register && !schemas.accepts_unchecked);
        assert_eq!(schemas.bytes_max, SchemasConfig::default().bytes_max);
        assert_eq!(read("registry: off, listen: off").unwrap().registry, Registry::Off);
    }

    #[test]
    fn a_login_is_never_shown_and_gets_a_warning_without_tls() {
        for (url, warning_count) in [("https://r.example/a", 0), ("http://localhost:81/a", 0), ("http://r.example", 1)]
        {
            let (given, mut warnings) = (settings(&format!("registry: '{url}', user: u, password: hunter2")), vec![]);
            let schemas = Schemas::new(&given, &mut warnings).unwrap();
            let shown = format!("{schemas:?} {:?}", given.listed().shown());
            assert!(shown.contains(url) && !shown.contains("hunter2"));
            assert_eq!(warnings.len(), warning_count, "{url}");
        }
        let given = settings("registry: 'https://u:hunter2@r.example'");
        assert!(!format!("{:?}", given.listed().shown()).contains("hunter2"));
    }

    #[test]
    fn settings_that_do_not_fit_are_refused() {
        for (text, part) in [
            ("registry: 'u:hunter2@r'", "must be `internal`"),
            ("registry: 'https://u:hunter2@r'", "put a login into"),
            ("registry: 'https://r?token=hunter2'", "put a login into"),
            ("user: u, password: hunter2", "`schemas.user` has no effect"),
            ("registry: off, memory.bytes: 1GiB", "`schemas.memory.bytes` has no effect"),
            ("registry: 'https://r', listen: ':8081'", "`schemas.listen` has no effect"),
            ("registry: 'http://r', tls.ca: ca.pem", "with `https://`"),
            ("registry: 'https://r', password: hunter2", "together"),
            ("registry: 'https://r', tls.key: key.pem", "together"),
            ("registry: 'https://r', user: u, password: hunter2, password.file: f", "both set"),
            ("registry: 'https://r', user: u, password: hunter2, token.file: f", "both set"),
        ] {
            let error = read(text).unwrap_err().to_string();
            assert!(error.contains(part) && !error.contains("hunter2"), "{text}: {error}");
        }
    }
}
