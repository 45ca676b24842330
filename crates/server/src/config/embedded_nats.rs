//! The settings for the embedded NATS endpoint: whether there is one, its address, and its configuration file.

use std::path::PathBuf;

use thiserror::Error;

use super::addresses::{AddressError, HostPort, bind_address};
use super::settings::Settings;

/// The default port of NATS clients.
pub(super) const PORT_DEFAULT: u16 = 4222;

/// The server's own settings for the NATS endpoint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct EmbeddedNats {
    /// The address on which the endpoint listens.
    pub(crate) listen: HostPort,
    /// Whether the user set that address. If not, the address in the endpoint's configuration file applies.
    pub(crate) listen_is_given: bool,
    /// A configuration file in the syntax of nats-server.
    pub(crate) file: Option<PathBuf>,
}

/// Invalid settings for the NATS endpoint. Every error text is one line that tells the user what to do.
#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum EmbeddedNatsError {
    #[error("`nats.listen`: {0}")]
    Listen(AddressError),
    #[error(
        "`nats.servers` names NATS servers to connect to, and `nats.embedded` has this server be one: remove one of them"
    )]
    TwoNetworks,
}

impl EmbeddedNats {
    /// Reads the settings. `None` if they ask for no endpoint.
    pub(crate) fn new(settings: &Settings) -> Result<Option<Self>, EmbeddedNatsError> {
        let file = settings.path("nats.embedded.config");
        if !settings.flag("nats.embedded") && file.is_none() {
            return Ok(None);
        }
        if !settings.list("nats.servers").is_empty() {
            return Err(EmbeddedNatsError::TwoNetworks);
        }
        let listen = settings.text("nats.listen").unwrap_or_default();
        let default = HostPort::new("127.0.0.1", PORT_DEFAULT);
        let listen = bind_address(&listen, default).map_err(EmbeddedNatsError::Listen)?;
        Ok(Some(Self { listen, listen_is_given: settings.is_given("nats.listen"), file }))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;

    fn embedded(text: &str) -> Result<Option<EmbeddedNats>, EmbeddedNatsError> {
        let mut settings = Settings::default();
        settings.add_file(Path::new("lift.yaml"), text).unwrap();
        EmbeddedNats::new(&settings)
    }

    #[test]
    fn nats_clients_are_served_only_if_configured_and_by_default_on_this_machine() {
        assert_eq!(embedded("nats.listen: 0.0.0.0:1"), Ok(None));
        let plain = embedded("nats.embedded: true").unwrap().unwrap();
        assert_eq!(
            (plain.listen.to_string().as_str(), plain.listen_is_given, plain.file),
            ("127.0.0.1:4222", false, None)
        );
        let with_file = embedded("nats: {embedded.config: n.conf, listen: 7}").unwrap().unwrap();
        assert_eq!((with_file.listen.to_string().as_str(), with_file.listen_is_given), ("127.0.0.1:7", true));
        assert_eq!(with_file.file, Some("n.conf".into()));
        assert!(matches!(embedded("nats: {embedded: true, listen: \"x:y\"}"), Err(EmbeddedNatsError::Listen(_))));
        let both = embedded("nats: {embedded: true, servers: [\"nats://a\"]}");
        assert_eq!(both, Err(EmbeddedNatsError::TwoNetworks));
    }
}
