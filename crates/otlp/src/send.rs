//! Sends one request to the collector, on a connection of its own. There are only a few requests a second.

use std::error::Error;
use std::sync::Arc;

use bytes::Bytes;
use http::header::{CONTENT_TYPE, HOST, TE};
use http::{Request, Response};
use http_body_util::{BodyExt as _, Collected, Full, Limited};
use hyper::body::Incoming;
use hyper::client::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use liftbridge_tls::{DialedName, ServerVerifier, Trust, TrustedCertificates, client_config};
use opentelemetry_proto::tonic::collector::trace::v1::{ExportTraceServiceRequest, ExportTraceServiceResponse};
use prost::Message as _;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use crate::collector::{Collector, Protocol};

/// The most bytes of an answer that are read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// A gRPC message follows a flag and its length.
const GRPC_PREFIX_BYTES: usize = 5;

pub(crate) type Failure = Box<dyn Error + Send + Sync>;

/// Sends requests to one collector.
pub(crate) struct Sender {
    collector: Collector,
    tls: Option<TlsConnector>,
}

impl Sender {
    pub(crate) fn new(collector: Collector) -> Self {
        let tls = (collector.uri.scheme_str() == Some("https")).then(|| {
            let verifier = ServerVerifier::new(Trust::Fixed(TrustedCertificates::of_system()), DialedName);
            let mut config = client_config(Arc::new(verifier), None);
            let name = if collector.protocol == Protocol::Grpc { "h2" } else { "http/1.1" };
            config.alpn_protocols = vec![name.into()];
            TlsConnector::from(Arc::new(config))
        });
        Self { collector, tls }
    }

    /// Returns how many spans the collector has rejected.
    pub(crate) async fn send(&self, spans: &ExportTraceServiceRequest) -> Result<u64, Failure> {
        let uri = &self.collector.uri;
        let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = uri.port_u16().unwrap_or(if self.tls.is_some() { 443 } else { 80 });
        let socket = TcpStream::connect((host, port)).await?;
        socket.set_nodelay(true)?;
        let answer = match &self.tls {
            Some(tls) => self.exchange(tls.connect(ServerName::try_from(host.to_owned())?, socket).await?, spans).await,
            None => self.exchange(socket, spans).await,
        };
        // Some collectors answer with an empty body, or with JSON.
        let rejected = ExportTraceServiceResponse::decode(answer?).ok().and_then(|answer| answer.partial_success);
        Ok(rejected.map_or(0, |partial| partial.rejected_spans.unsigned_abs()))
    }

    async fn exchange(
        &self,
        socket: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
        spans: &ExportTraceServiceRequest,
    ) -> Result<Bytes, Failure> {
        let Collector { uri, protocol, headers } = &self.collector;
        let mut request = Request::post(uri);
        request.headers_mut().into_iter().for_each(|own| own.extend(headers.clone()));
        // Dropping the set closes the connection, also after a timeout.
        let (socket, mut connections) = (TokioIo::new(socket), JoinSet::new());
        if *protocol == Protocol::Http {
            let (mut sender, connection) = http1::handshake(socket).await?;
            connections.spawn(connection);
            let host = uri.authority().map_or("", |authority| authority.as_str());
            let request = request.uri(uri.path()).header(HOST, host).header(CONTENT_TYPE, "application/x-protobuf");
            let answer = sender.send_request(request.body(Full::<Bytes>::from(spans.encode_to_vec()))?).await?;
            return Ok(read(answer).await?.into_body().to_bytes());
        }
        let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await?;
        connections.spawn(connection);
        let mut body = vec![0];
        body.extend(u32::try_from(spans.encoded_len())?.to_be_bytes());
        spans.encode(&mut body)?;
        let request = request.header(CONTENT_TYPE, "application/grpc").header(TE, "trailers");
        let (head, body) =
            read(sender.send_request(request.body(Full::<Bytes>::from(body))?).await?).await?.into_parts();
        match body.trailers().unwrap_or(&head.headers).get("grpc-status").map(|code| code.to_str()).transpose()? {
            Some("0") => Ok(Bytes::copy_from_slice(body.to_bytes().get(GRPC_PREFIX_BYTES..).unwrap_or_default())),
            code => Err(format!("the answer has the gRPC status {}", code.unwrap_or("none")).into()),
        }
    }
}

async fn read(answer: Response<Incoming>) -> Result<Response<Collected<Bytes>>, Failure> {
    let (head, body) = answer.into_parts();
    if !head.status.is_success() {
        return Err(format!("the answer has the status {}", head.status).into());
    }
    Ok(Response::from_parts(head, Limited::new(body, ANSWER_BYTES_MAX).collect().await?))
}
