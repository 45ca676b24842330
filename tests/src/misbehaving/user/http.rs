//! The well-behaved user at the HTTP API.

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::client::conn::{http1, http2};
use hyper::{Method, Request};
use hyper_util::rt::{TokioExecutor, TokioIo};
use serde_json::{Value, json};

use crate::misbehaving::Failure;
use crate::misbehaving::listeners::{HOST, Listeners, Login, Protocol};
use crate::misbehaving::schemas::{INVOICE_SCHEMA, INVOICES};
use crate::misbehaving::site::ORDERS;

/// A connection to the HTTP API.
pub struct HttpLink {
    sender: Sender,
    login: Option<Login>,
}

enum Sender {
    Http1(http1::SendRequest<Full<Bytes>>),
    Http2(http2::SendRequest<Full<Bytes>>),
}

impl HttpLink {
    /// Connects with the version of HTTP that `protocol` names.
    pub async fn open(listeners: &Listeners, protocol: Protocol, login: Option<Login>) -> Result<Self, Failure> {
        let socket = TokioIo::new(listeners.connect(protocol).await?);
        let sender = if protocol.is_http2() {
            let (sender, connection) = http2::handshake(TokioExecutor::new(), socket).await?;
            tokio::spawn(connection);
            Sender::Http2(sender)
        } else {
            let (sender, connection) = http1::handshake(socket).await?;
            tokio::spawn(connection);
            Sender::Http1(sender)
        };
        Ok(Self { sender, login })
    }

    /// Publishes a body, and returns the answer.
    pub async fn post(&mut self, path: &str, body: Bytes) -> Result<Value, Failure> {
        self.ask(Method::POST, path, body).await
    }

    /// Reads a page.
    pub async fn get(&mut self, path: &str) -> Result<Value, Failure> {
        self.ask(Method::GET, path, Bytes::new()).await
    }

    /// Publishes a value, and returns what a page has at its offset.
    pub(super) async fn exchange(&mut self, value: &str) -> Result<Bytes, Failure> {
        let stored = self.post(&format!("/v1/streams/{ORDERS}/publish/raw"), value.to_owned().into()).await?;
        let offset = &stored["partitions"][0]["first"];
        let path = format!("/v1/streams/{ORDERS}/messages?partition=0&from={offset}&limit=1");
        let page = self.get(&path).await?;
        Ok(page["messages"][0]["value"].as_str().ok_or_else(|| format!("no message in {page}"))?.to_owned().into())
    }

    /// Asks the registry what a serializer asks. Then the server encodes, checks and decodes an invoice.
    pub(super) async fn exchange_invoice(&mut self, id: u64) -> Result<(), Failure> {
        let schema = Bytes::from(json!({ "schema": INVOICE_SCHEMA }).to_string());
        self.post(&format!("/compatibility/subjects/{INVOICES}-value/versions"), schema.clone()).await?;
        self.post(&format!("/subjects/{INVOICES}-value/versions"), schema).await?;
        let invoice = json!({ "id": id });
        let stored = self.post(&format!("/v1/streams/{INVOICES}/publish/json"), invoice.to_string().into()).await?;
        let offset = &stored["partitions"][0]["first"];
        let path = format!("/v1/streams/{INVOICES}/messages?partition=0&from={offset}&limit=1&values=decoded");
        let page = self.get(&path).await?;
        if page["messages"][0]["json"] != invoice {
            return Err(format!("another invoice came back: {page}").into());
        }
        Ok(())
    }

    async fn ask(&mut self, method: Method, path: &str, body: Bytes) -> Result<Value, Failure> {
        let mut request = Request::builder().method(&method);
        if let Some(login) = self.login {
            request = request.header("authorization", login.basic());
        }
        let answer = match &mut self.sender {
            Sender::Http1(sender) => {
                sender.ready().await?;
                sender.send_request(request.uri(path).header("host", HOST).body(Full::new(body))?).await?
            }
            Sender::Http2(sender) => {
                sender.send_request(request.uri(format!("http://{HOST}{path}")).body(Full::new(body))?).await?
            }
        };
        let status = answer.status();
        let body = answer.into_body().collect().await?.to_bytes();
        if !status.is_success() {
            return Err(format!("{method}: {status}: {}", String::from_utf8_lossy(&body)).into());
        }
        Ok(serde_json::from_slice(&body)?)
    }
}
