//! The requests of misbehaving clients, in the bytes of each listener.

use std::io::Write as _;

use bytes::Bytes;
use flate2::Compression;
use flate2::write::GzEncoder;
use liftbridge_kafka_codec::Call;
use liftbridge_proto::v1;
use liftbridge_test_mqtt_client::ClientPacket;
use prost::Message;

use super::kafka;
use super::listeners::{HOST, Login, Protocol};
use super::script::{Request, Scale};
use super::site::{NOISE, QUEUE, WIDE};
use super::tables::TableFile;
use crate::api::wire;

/// A misbehaving client at one listener.
#[derive(Clone, Debug)]
pub(super) struct Sender {
    pub(super) protocol: Protocol,
    pub(super) login: Option<Login>,
    /// The partition of [`WIDE`] that has the backlog.
    pub(super) partition: i32,
    pub(super) scale: Scale,
    /// What the cluster tells a link about itself and its streams.
    pub(super) source: v1::SourceDescription,
    pub(super) table_file: TableFile,
}

impl Sender {
    /// A publish that announces `announced` bytes, and has `sent` of them.
    pub(super) fn unfinished(&self, announced: usize, sent: usize) -> Request {
        let length = u32::try_from(announced).expect("a request is below 4 GiB").to_be_bytes();
        let head = match self.protocol {
            Protocol::Grpc => {
                return Request { body: [&[0][..], &length, &lines(sent)].concat().into(), ..self.call("Publish") };
            }
            Protocol::Http1 | Protocol::Http2 => self.post(announced, &[]),
            // A text frame, with a mask of zeros.
            Protocol::WebSocket => [&[0x81, 0xff, 0, 0, 0, 0][..], &length, &[0; 4]].concat().into(),
            Protocol::Kafka => length.to_vec().into(),
            Protocol::Nats => format!("PUB {NOISE} {announced}\r\n").into(),
            Protocol::Mqtt => {
                // The first byte of PUBLISH. MQTT encodes the length after it as Protocol Buffers do.
                let mut head = vec![0x30];
                prost::encode_length_delimiter(announced, &mut head).expect("memory takes all");
                head.into()
            }
        };
        Request { head, body: lines(sent).into(), ends: false }
    }

    /// A publish by HTTP whose body has no end. What it has expands to `bytes`.
    pub(super) fn compressed(&self, bytes: usize) -> Request {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        encoder.write_all(&lines(bytes)).and_then(|()| encoder.flush()).expect("memory takes all");
        let body = Bytes::from(encoder.get_ref().clone());
        Request { head: self.post(bytes, &[("content-encoding", "gzip")]), body, ends: false }
    }

    /// The headers of a gRPC call, and no body.
    pub(super) fn call(&self, method: &str) -> Request {
        let head = self.head("POST", &format!("/proto.API/{method}"), &[("content-type", "application/grpc")]);
        Request { head, ..Request::default() }
    }

    /// A complete gRPC call.
    pub(super) fn call_with(&self, method: &str, message: &impl Message) -> Request {
        self.call_at(&format!("/proto.API/{method}"), &message.encode_to_vec())
    }

    /// The same for any service.
    pub(super) fn call_at(&self, path: &str, message: &[u8]) -> Request {
        let head = self.head("POST", path, &[("content-type", "application/grpc")]);
        Request { head, body: grpc_message(message).into(), ends: true }
    }

    pub(super) fn metadata(&self, streams: Vec<String>) -> Request {
        self.call_with("FetchMetadata", &wire::FetchMetadataRequest { streams, groups: Vec::new() })
    }

    pub(super) fn subscribe(&self, start: wire::StartPosition) -> Request {
        let (stream, partition, start_position) = (WIDE.to_owned(), self.partition, start.into());
        self.call_with("Subscribe", &wire::SubscribeRequest { stream, partition, start_position, ..Default::default() })
    }

    /// A read by HTTP.
    pub(super) fn read(&self, query: &str, accept: &str) -> Request {
        self.get(&messages_path(WIDE, query), &[("accept", accept)])
    }

    /// A take from the queue, which waits as long as it may.
    pub(super) fn take(&self) -> Request {
        if self.protocol == Protocol::Grpc {
            let request = v1::TakeRequest { queue: QUEUE.to_owned(), limit: 1000, wait_ms: 60_000 };
            return self.call_at("/liftbridge.v1.Queues/Take", &request.encode_to_vec());
        }
        let head = self.head("POST", &format!("/v1/queues/{QUEUE}/take?limit=1000&wait=60"), &[]);
        Request { head, body: Bytes::new(), ends: true }
    }

    pub(super) fn get(&self, path: &str, headers: &[(&str, &str)]) -> Request {
        Request { head: self.head("GET", path, headers), body: Bytes::new(), ends: true }
    }

    /// A complete `POST`.
    pub(super) fn post_whole(&self, path: &str, body: String) -> Request {
        let head = self.head("POST", path, &[("content-length", &body.len().to_string())]);
        Request { head, body: body.into(), ends: true }
    }

    /// The request that opens a WebSocket.
    pub(super) fn upgrade(&self, path: &str) -> Bytes {
        let headers = [
            ("connection", "upgrade"),
            ("upgrade", "websocket"),
            ("sec-websocket-version", "13"),
            ("sec-websocket-key", "AAAAAAAAAAAAAAAAAAAAAA=="),
        ];
        self.head("GET", path, &headers)
    }

    fn post(&self, bytes: usize, headers: &[(&str, &str)]) -> Bytes {
        let length = bytes.to_string();
        let headers = [headers, &[("content-length", length.as_str())]].concat();
        self.head("POST", &format!("/v1/streams/{WIDE}/publish/raw?lines=true"), &headers)
    }

    fn head(&self, method: &str, path: &str, headers: &[(&str, &str)]) -> Bytes {
        let basic = self.login.map(Login::basic);
        let headers = headers.iter().copied().chain(basic.as_deref().map(|basic| ("authorization", basic)));
        if !self.protocol.is_http2() {
            let lines: String = headers.map(|(name, value)| format!("{name}: {value}\r\n")).collect();
            return format!("{method} {path} HTTP/1.1\r\nhost: {HOST}\r\n{lines}\r\n").into();
        }
        let first = [(":method", method), (":scheme", "http"), (":authority", HOST), (":path", path)];
        let mut block = Vec::new();
        for (name, value) in first.into_iter().chain(headers) {
            // A literal that is not indexed (RFC 7541, 6.2.2).
            block.push(0);
            for text in [name, value] {
                block.push(u8::try_from(text.len()).unwrap_or(u8::MAX).min(127));
                if let Some(rest) = text.len().checked_sub(127) {
                    prost::encode_length_delimiter(rest, &mut block).expect("memory takes all");
                }
                block.extend_from_slice(text.as_bytes());
            }
        }
        block.into()
    }
}

/// The path of a read by HTTP or WebSocket.
pub(super) fn messages_path(stream: &str, query: &str) -> String {
    format!("/v1/streams/{stream}/messages?{query}")
}

/// A message with the prefix that it has in the body of a gRPC call.
pub(super) fn grpc_message(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a request is below 4 GiB").to_be_bytes();
    [&[0][..], &length, message].concat()
}

/// A request of these bytes.
pub(super) fn raw(bytes: impl Into<Bytes>) -> Request {
    Request { head: bytes.into(), ..Request::default() }
}

pub(super) fn of_kafka(request: &impl Call) -> Request {
    raw(kafka::frame(request))
}

pub(super) fn of_mqtt(packets: impl IntoIterator<Item = ClientPacket>) -> Request {
    raw(Vec::from_iter(packets.into_iter().map(|packet| packet.encode())).concat())
}

/// Lines of 1 KiB, cut to this size.
pub(super) fn lines(bytes: usize) -> Vec<u8> {
    let mut lines = [&[b'x'; 1023][..], b"\n"].concat().repeat(bytes.div_ceil(1024));
    lines.truncate(bytes);
    lines
}
