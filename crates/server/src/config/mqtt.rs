//! Combines the settings of the MQTT listener.

use std::time::Duration;

use liftbridge_mqtt::{ConnectionConfig, IfRefused, MqttConfig, Overlaps};
use liftbridge_types::internal_streams::has_reserved_prefix;
use liftbridge_types::{StreamName, Subject};
use thiserror::Error;

use super::addresses::{AddressError, HostPort, bind_address};
use super::settings::Settings;

const PORT_DEFAULT: u16 = 1883;

/// The MQTT listener.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Mqtt {
    pub(crate) config: MqttConfig,
    pub(crate) has_tls: bool,
}

#[derive(Debug, PartialEq, Eq, Error)]
pub(crate) enum MqttError {
    #[error("`mqtt.listen`: {0}")]
    Listen(AddressError),
    #[error("`mqtt.tls` requires certificates: set `tls.cert` and `tls.key`")]
    TlsWithoutCertificate,
    #[error("`mqtt.stream` cannot be `{0}`: it takes the name of a stream that does not begin with `__`")]
    Stream(String),
}

impl Mqtt {
    /// `None` if there is no listener.
    pub(super) fn new(settings: &Settings) -> Result<Option<Self>, MqttError> {
        let default = HostPort::new("127.0.0.1", PORT_DEFAULT);
        let address = match settings.text("mqtt.listen").map(|text| text.to_ascii_lowercase()).as_deref() {
            None | Some("" | "off" | "false") => return Ok(None),
            Some("on" | "true") => default,
            Some(text) => bind_address(text, default).map_err(MqttError::Listen)?,
        };
        let has_certificate = settings.path("tls.cert").is_some();
        let has_tls = if settings.is_given("mqtt.tls") { settings.flag("mqtt.tls") } else { has_certificate };
        if has_tls && !has_certificate {
            return Err(MqttError::TlsWithoutCertificate);
        }
        let name = settings.text("mqtt.stream").unwrap_or_default();
        // Clients could otherwise write to the streams of the servers.
        let is_usable = !has_reserved_prefix(&name) && Subject::new(&name).is_ok();
        let drops = settings.text("mqtt.refused").is_some_and(|text| text == "drop");
        let sends_once = settings.text("mqtt.overlaps").is_some_and(|text| text == "once");
        let connection = ConnectionConfig {
            if_refused: if drops { IfRefused::Drop } else { IfRefused::Close },
            overlaps: if sends_once { Overlaps::OneCopy } else { Overlaps::CopyForEachId },
            filters_max: settings.number("mqtt.filters.max").try_into().unwrap_or(usize::MAX),
            shared_filters_max: settings.number("mqtt.filters.shared.max").try_into().unwrap_or(usize::MAX),
            in_flight_max: settings.number("mqtt.inflight.max").try_into().unwrap_or(u16::MAX),
        };
        let config = MqttConfig {
            address,
            default_stream: StreamName::new(&name).ok().filter(|_| is_usable).ok_or(MqttError::Stream(name))?,
            connection,
            session_expiry_max: settings.duration("mqtt.session.expiry.max").max(Duration::from_secs(1)),
            filters_max: settings.number("limits.subscriptions").try_into().unwrap_or(usize::MAX),
        };
        Ok(Some(Self { config, has_tls }))
    }
}
