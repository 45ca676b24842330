//! A small HTTP client. Each request has a connection of its own, and each answer is held against the description.

use std::net::{Ipv4Addr, SocketAddr};

use axum::body::Body;
use hyper::client::conn::{http1, http2};
use hyper::header::{HeaderMap, HeaderValue};
use hyper::{Method, Response};
use hyper_util::rt::{TokioExecutor, TokioIo};
use liftbridge_tests::server::{Server, within};
use serde_json::Value;
use tokio::net::TcpStream;

use super::description;

pub(crate) struct Request {
    address: SocketAddr,
    request: hyper::Request<Body>,
    is_http2: bool,
}

pub(crate) fn get(server: &Server, path: &str) -> Request {
    request(server, Method::GET, path, Body::empty())
}

pub(crate) fn post(server: &Server, path: &str, body: impl Into<Body>) -> Request {
    request(server, Method::POST, path, body.into())
}

pub(crate) fn request(server: &Server, method: Method, path: &str, body: Body) -> Request {
    // A server that listens on all addresses is asked on loopback, too.
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, server.http.port()));
    let request = hyper::Request::builder().method(method).uri(path).header("host", address.to_string());
    Request { address, request: request.body(body).unwrap(), is_http2: false }
}

impl Request {
    pub(crate) fn header(mut self, name: &'static str, value: &str) -> Self {
        self.request.headers_mut().insert(name, HeaderValue::from_str(value).unwrap());
        self
    }

    /// The same request in HTTP/2, by prior knowledge. There, the host is a part of the URL.
    pub(crate) fn in_http2(mut self) -> Self {
        let host = self.request.headers_mut().remove("host").unwrap();
        *self.request.uri_mut() = format!("http://{}{}", host.to_str().unwrap(), self.request.uri()).parse().unwrap();
        Self { is_http2: true, ..self }
    }

    /// Sends the request, and returns when the head of the answer is there.
    pub(crate) async fn open(self) -> Response<Body> {
        let socket = TokioIo::new(TcpStream::connect(self.address).await.unwrap());
        let answer = async {
            if self.is_http2 {
                let (mut sender, connection) = http2::handshake(TokioExecutor::new(), socket).await?;
                tokio::spawn(connection);
                sender.send_request(self.request).await
            } else {
                let (mut sender, connection) = http1::handshake(socket).await?;
                tokio::spawn(connection);
                sender.send_request(self.request).await
            }
        };
        within("an answer", answer).await.expect("the server answers").map(Body::new)
    }

    pub(crate) async fn send(self) -> Answer {
        let (method, uri) = (self.request.method().clone(), self.request.uri().clone());
        let (head, body) = self.open().await.into_parts();
        let body = within("the end of an answer", axum::body::to_bytes(body, usize::MAX)).await.unwrap();
        let body = String::from_utf8(body.into()).unwrap();
        let answer =
            Answer { asked: format!("{method} {uri}"), status: head.status.as_u16(), headers: head.headers, body };
        description::check_answer(&method, uri.path(), &answer);
        answer
    }
}

#[derive(Debug)]
pub(crate) struct Answer {
    asked: String,
    pub(crate) status: u16,
    headers: HeaderMap,
    pub(crate) body: String,
}

impl Answer {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    #[track_caller]
    pub(crate) fn assert_status(&self, status: u16) -> &Self {
        assert_eq!(self.status, status, "{}: {}", self.asked, self.body);
        self
    }

    /// The body, which must be one line of JSON with this status.
    #[track_caller]
    pub(crate) fn json(&self, status: u16) -> Value {
        assert_eq!(self.assert_status(status).body.lines().count(), 1, "{self:?}");
        serde_json::from_str(&self.body).unwrap()
    }

    /// The body, which must be a refusal with this status and code.
    #[track_caller]
    pub(crate) fn refusal(&self, status: u16, code: &str) -> Value {
        let refusal = self.json(status);
        assert_eq!(refusal["code"], code, "{}: {refusal}", self.asked);
        refusal
    }
}
