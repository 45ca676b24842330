//! Reads the keys of an issuer: first its discovery document, then the document that this one names.

use std::future::poll_fn;
use std::pin::Pin;
use std::sync::Arc;

use http::{Request, StatusCode, Uri, header};
use hyper::body::Body as _;
use hyper_util::rt::TokioIo;
use liftbridge_auth::StoreError;
use liftbridge_types::is_loopback;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use serde_json::Value;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::task::JoinSet;
use tokio_rustls::TlsConnector;

use super::keys::Keys;
use crate::config::OidcConfig;
use crate::remote;

const DOCUMENT_BYTES_MAX: usize = 1024 * 1024;

#[derive(Debug)]
pub(super) struct Download {
    issuer: String,
    discovery: Uri,
    tls: Arc<ClientConfig>,
}

impl Download {
    pub(super) fn new(config: &OidcConfig) -> Result<Self, StoreError> {
        let discovery = format!("{}/.well-known/openid-configuration", config.issuer.trim_end_matches('/'));
        let expected = "`auth.oidc.issuer` must be the issuer's URL as in the claim `iss`, with `https://`; `http://` \
                        is only for loopback";
        let is_issuer = !config.issuer.contains(['?', '#']) && !config.issuer.contains("/.well-known/");
        let discovery = url(&discovery, true).filter(|_| is_issuer).ok_or_else(|| StoreError(expected.to_owned()))?;
        let tls = remote::tls("auth.oidc.ca", config.authorities.as_deref())?;
        Ok(Self { issuer: config.issuer.clone(), discovery, tls })
    }

    pub(super) async fn keys(&self) -> Result<Keys, StoreError> {
        let keys = async {
            let document = self.document(&self.discovery).await?;
            if document["issuer"] != self.issuer.as_str() {
                return Err(format!("it calls itself {}: `auth.oidc.issuer` must be the same", document["issuer"]));
            }
            let keys = document["jwks_uri"].as_str().and_then(|keys| url(keys, !is_https(&self.discovery)));
            Keys::new(&self.document(&keys.ok_or("its `jwks_uri` is no URL with `https://`")?).await?)
        };
        remote::in_time(&format!("the issuer `{}`", self.issuer), keys).await
    }

    async fn document(&self, url: &Uri) -> Result<Value, String> {
        let body = self.body(url).await.map_err(|reason| format!("cannot read `{url}`: {reason}"))?;
        serde_json::from_slice(&body).map_err(|_| format!("`{url}` is not JSON"))
    }

    async fn body(&self, url: &Uri) -> Result<Vec<u8>, String> {
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_u16().unwrap_or(if is_https(url) { 443 } else { 80 });
        let stream = TcpStream::connect((host, port)).await.map_err(|error| error.to_string())?;
        if !is_https(url) {
            return get(stream, url).await;
        }
        let name = ServerName::try_from(host.to_owned()).map_err(|error| error.to_string())?;
        let stream = TlsConnector::from(Arc::clone(&self.tls)).connect(name, stream).await;
        get(stream.map_err(|error| liftbridge_tls::explain_handshake(&error))?, url).await
    }
}

/// A URL with TLS, or one on loopback if `allows_loopback`.
fn url(text: &str, allows_loopback: bool) -> Option<Uri> {
    let is_local = |url: &Uri| url.scheme_str() == Some("http") && url.host().is_some_and(is_loopback);
    remote::url(text).filter(|url| is_https(url) || allows_loopback && is_local(url))
}

fn is_https(url: &Uri) -> bool {
    url.scheme_str() == Some("https")
}

/// Redirections are not followed.
async fn get(stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static, url: &Uri) -> Result<Vec<u8>, String> {
    let failed = |error: hyper::Error| remote::cause(&error);
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(failed)?;
    let mut driver = JoinSet::new();
    driver.spawn(connection);
    let request = Request::get(url.path_and_query().map_or("/", |path| path.as_str()))
        .header(header::HOST, url.authority().map_or("", |authority| authority.as_str()))
        .header(header::ACCEPT, "application/json")
        .header(header::USER_AGENT, "liftbridge")
        .body(String::new());
    let response = sender.send_request(request.map_err(|error| error.to_string())?).await.map_err(failed)?;
    if response.status() != StatusCode::OK {
        return Err(format!("the answer is `{}`", response.status()));
    }
    let (mut body, mut bytes) = (response.into_body(), Vec::new());
    while let Some(frame) = poll_fn(|context| Pin::new(&mut body).poll_frame(context)).await {
        bytes.extend_from_slice(&frame.map_err(failed)?.into_data().unwrap_or_default());
        if bytes.len() > DOCUMENT_BYTES_MAX {
            return Err(format!("the answer has more than {DOCUMENT_BYTES_MAX} bytes"));
        }
    }
    Ok(bytes)
}
