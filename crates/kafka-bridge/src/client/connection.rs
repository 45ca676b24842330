//! One connection to one broker.

use std::collections::HashMap;
use std::ops::RangeInclusive;
use std::time::Duration;

use liftbridge_kafka_codec::messages::api_versions;
use liftbridge_kafka_codec::{Call, Frame, RequestHeader, decode_response, read_body, read_length};
use liftbridge_types::HostPort;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::login::log_in;
use super::settings::ClientSettings;
use crate::trouble::Trouble;

const CLIENT_ID: &str = "liftbridge-bridge";
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// Longer than any time that the bridge names in a request.
const CALL_TIME_MAX: Duration = Duration::from_secs(60);
const RESPONSE_BYTES_MAX: usize = 128 * 1024 * 1024;
/// Later versions of these requests have another shape: lists of keys, or topic ids.
const VERSIONS_MAX: [(&str, i16); 4] =
    [("Produce", 12), ("FindCoordinator", 3), ("OffsetCommit", 9), ("OffsetFetch", 7)];

trait Socket: AsyncRead + AsyncWrite + Unpin + Send {}

impl<T: AsyncRead + AsyncWrite + Unpin + Send> Socket for T {}

pub(super) struct Connection {
    socket: Box<dyn Socket>,
    /// The broker's versions, by the key of the request.
    versions: HashMap<i16, RangeInclusive<i16>>,
    correlation_id: i32,
}

impl Connection {
    pub(super) async fn open(address: &HostPort, settings: &ClientSettings) -> Result<Self, Trouble> {
        let socket = timeout(CONNECT_TIME_MAX, dial(address, settings))
            .await
            .map_err(|_| Trouble::passing("no connection in time"))??;
        let mut connection =
            Self { socket, versions: HashMap::from([(api_versions::Request::API.key, 0..=0)]), correlation_id: 0 };
        let offered = connection.call(&api_versions::Request::default()).await?;
        Trouble::check("list the broker's requests", offered.error_code, None)?;
        connection.versions =
            offered.api_keys.iter().map(|api| (api.api_key, api.min_version..=api.max_version)).collect();
        if let Some(sasl) = &settings.sasl {
            log_in(&mut connection, sasl).await?;
        }
        Ok(connection)
    }

    /// Sends a request in the newest version that both sides have. After an error the connection is of no use.
    pub(super) async fn call<C: Call>(&mut self, request: &C) -> Result<C::Response, Trouble> {
        let cap = VERSIONS_MAX.iter().find(|(name, _)| *name == C::API.name).map_or(i16::MAX, |(_, cap)| *cap);
        let is_shared = |version: &i16| {
            *version <= cap && self.versions.get(&C::API.key).is_some_and(|theirs| theirs.contains(version))
        };
        let version = C::API.versions.rev().find(is_shared);
        let version = version
            .ok_or_else(|| Trouble::lasting(format!("the broker has no `{}` that the bridge knows", C::API.name)))?;
        self.correlation_id = self.correlation_id.wrapping_add(1);
        let header = RequestHeader {
            key: C::API.key,
            version,
            correlation_id: self.correlation_id,
            client_id: CLIENT_ID.to_owned(),
        };
        let frames = [header.request(request)];
        let exchange = async {
            Frame::write_all(&frames, &mut self.socket).await?;
            match read_length(&mut self.socket).await? {
                length @ ..=RESPONSE_BYTES_MAX => read_body(&mut self.socket, length).await,
                _ => Err(std::io::Error::other("the answer is not Kafka's protocol")),
            }
        };
        let lost = |error: std::io::Error| {
            Trouble::passing(format!(
                "no answer to `{}`: {error}; if that stays so, check the port and `security.protocol`",
                C::API.name
            ))
        };
        let frame = timeout(CALL_TIME_MAX, exchange).await.map_err(Into::into).flatten().map_err(lost)?;
        decode_response::<C>(&header, frame)
            .map_err(|error| Trouble::lasting(format!("the answer to `{}`: {error}", C::API.name)))
    }
}

async fn dial(address: &HostPort, settings: &ClientSettings) -> Result<Box<dyn Socket>, Trouble> {
    let stream = TcpStream::connect((address.host.as_str(), address.port)).await.map_err(Trouble::passing)?;
    stream.set_nodelay(true).map_err(Trouble::passing)?;
    let Some(tls) = &settings.tls else { return Ok(Box::new(stream)) };
    let name = ServerName::try_from(address.host.clone()).map_err(Trouble::lasting)?;
    let connected = TlsConnector::from(tls.clone()).connect(name, stream).await;
    Ok(Box::new(connected.map_err(|error| Trouble::passing(liftbridge_tls::explain_handshake(&error)))?))
}
