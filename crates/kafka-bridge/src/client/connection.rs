//! One connection to one broker.

use std::collections::HashMap;
use std::io;
use std::ops::RangeInclusive;
use std::time::Duration;

use bytes::{BufMut as _, Bytes};
use liftbridge_kafka_codec::messages::api_versions;
use liftbridge_kafka_codec::{Call, Frame, RequestHeader, decode_response, read_length};
use liftbridge_types::HostPort;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use super::login::log_in;
use super::settings::ClientSettings;
use crate::trouble::Trouble;

const CLIENT_ID: &str = "liftbridge-bridge";
const CONNECT_TIME_MAX: Duration = Duration::from_secs(10);
/// Longer than any time that the bridge names in a request.
pub(super) const CALL_TIME_MAX: Duration = Duration::from_secs(60);
/// After this silence a connection counts as dead, unless its broker is known to be slow. Kafka's protocol has no ping.
pub(super) const SILENCE_MAX: Duration = Duration::from_secs(12);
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
        let offered = connection.call_unless_silent(&api_versions::Request::default(), SILENCE_MAX).await?;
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
        self.call_unless_silent(request, CALL_TIME_MAX).await
    }

    /// The same, but it gives up when the broker has sent nothing for `silence_max`.
    pub(super) async fn call_unless_silent<C: Call>(
        &mut self,
        request: &C,
        silence_max: Duration,
    ) -> Result<C::Response, Trouble> {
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
            let asking = async {
                Frame::write_all(&frames, &mut self.socket).await?;
                read_length(&mut self.socket).await
            };
            match timeout(silence_max, asking).await?? {
                length @ ..=RESPONSE_BYTES_MAX => self.read_body(length, silence_max).await,
                _ => Err(io::Error::other("the answer is not Kafka's protocol")),
            }
        };
        let lost = |error: io::Error| {
            let text = format!(
                "no answer to `{}`: {error}; if that stays so, check the port and `security.protocol`",
                C::API.name
            );
            if error.kind() == io::ErrorKind::TimedOut { Trouble::silence(text) } else { Trouble::passing(text) }
        };
        let frame = timeout(CALL_TIME_MAX, exchange).await.map_err(Into::into).flatten().map_err(lost)?;
        decode_response::<C>(&header, frame)
            .map_err(|error| Trouble::lasting(format!("the answer to `{}`: {error}", C::API.name)))
    }

    async fn read_body(&mut self, length: usize, silence_max: Duration) -> io::Result<Bytes> {
        let mut body = Vec::with_capacity(length);
        while let missing @ 1.. = length - body.len() {
            if timeout(silence_max, self.socket.read_buf(&mut (&mut body).limit(missing))).await?? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
        Ok(body.into())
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

#[cfg(test)]
mod tests {
    use tokio::io::AsyncWriteExt as _;
    use tokio::time::{Instant, interval_at};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_call_ends_after_a_silence_but_not_while_its_answer_trickles_in() {
        let (near, mut far) = tokio::io::duplex(1024);
        let versions = HashMap::from([(api_versions::Request::API.key, 0..=0)]);
        let mut connection = Connection { socket: Box::new(near), versions, correlation_id: 0 };
        let began = Instant::now();
        let mut ticks = interval_at(began + Duration::from_secs(10), Duration::from_secs(10));
        let trickle = async {
            far.write_u32(100).await.unwrap();
            for _ in 0..3 {
                ticks.tick().await;
                far.write_u8(0).await.unwrap();
            }
        };
        let request = api_versions::Request::default();
        let (answer, ()) = tokio::join!(connection.call_unless_silent(&request, SILENCE_MAX), trickle);
        assert!(answer.unwrap_err().is_silence);
        assert_eq!(began.elapsed().as_secs(), 42);
    }
}
