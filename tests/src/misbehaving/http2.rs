//! A client of HTTP/2 that keeps the rules of flow control and answers pings, so that a server has no reason to close
//! its connection. It ignores the server's limit of streams, and the content of answers.

use std::collections::BTreeMap;

use bytes::{Buf as _, BufMut as _, BytesMut};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::Failure;
use super::crowd::{Tally, drip};
use super::listeners::Socket;
use super::script::{Manner, Request};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES: usize = 9;
const PAYLOAD_BYTES_MAX: usize = 16 * 1024;
const FIRST_WINDOW: i64 = 65_535;
/// The window of a client that reads.
const WIDE_WINDOW: u32 = 1 << 30;
/// No further frame is made while this many bytes wait for the socket.
const OUTPUT_BYTES_MAX: usize = 64 * 1024;

// The types of frames.
const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const PING: u8 = 6;
const WINDOW_UPDATE: u8 = 8;
// Their flags.
const END_STREAM: u8 = 1;
const ACK: u8 = 1;
const END_HEADERS: u8 = 4;
/// The setting with the first window of each stream.
const INITIAL_WINDOW_SIZE: u16 = 4;

/// Sends a request `repeats` times. Returns when the connection ends.
pub(super) async fn run(
    socket: Socket,
    request: Request,
    repeats: usize,
    manner: Manner,
    tally: &Tally,
) -> Result<(), Failure> {
    let (mut reader, mut writer) = tokio::io::split(socket);
    let (mut connection, mut input, mut drops) = (Connection::new(request, repeats, manner), BytesMut::new(), drip());
    loop {
        if manner != Manner::Slow {
            connection.continue_bodies(usize::MAX);
        }
        connection.begin_requests();
        input.reserve(OUTPUT_BYTES_MAX);
        let output = &connection.output;
        let write = async {
            if output.is_empty() {
                writer.flush().await?;
                std::future::pending::<()>().await;
            }
            writer.write(output).await
        };
        tokio::select! {
            read = reader.read_buf(&mut input) => match read? {
                0 => return Ok(()),
                count => {
                    tally.on_received(count);
                    connection.take_frames(&mut input);
                }
            },
            written = write => {
                let count = written?;
                connection.output.advance(count);
                tally.on_sent(count, manner);
            }
            _ = drops.tick(), if manner == Manner::Slow => connection.continue_bodies(1),
        }
    }
}

struct Connection {
    request: Request,
    manner: Manner,
    requests_left: usize,
    next_stream: u32,
    window: i64,
    /// The first window of a stream. `None` until the server's settings are there.
    stream_window: Option<i64>,
    /// The streams whose body is not sent completely.
    bodies: BTreeMap<u32, Body>,
    output: BytesMut,
}

struct Body {
    sent_bytes: usize,
    window: i64,
}

impl Connection {
    fn new(request: Request, requests_left: usize, manner: Manner) -> Self {
        let mut output = BytesMut::from(PREFACE);
        if manner == Manner::Deaf {
            put_frame(&mut output, SETTINGS, 0, 0, &[]);
        } else {
            let setting = [&INITIAL_WINDOW_SIZE.to_be_bytes()[..], &WIDE_WINDOW.to_be_bytes()].concat();
            put_frame(&mut output, SETTINGS, 0, 0, &setting);
            put_frame(&mut output, WINDOW_UPDATE, 0, 0, &WIDE_WINDOW.to_be_bytes());
        }
        let (window, bodies) = (FIRST_WINDOW, BTreeMap::new());
        Self { request, manner, requests_left, next_stream: 1, window, stream_window: None, bodies, output }
    }

    fn begin_requests(&mut self) {
        let Some(window) = self.stream_window else { return };
        while self.requests_left > 0 && self.output.len() < OUTPUT_BYTES_MAX {
            let (stream, has_body) = (self.next_stream, !self.request.body.is_empty());
            (self.requests_left, self.next_stream) = (self.requests_left - 1, stream + 2);
            let flags = if self.request.ends && !has_body { END_HEADERS | END_STREAM } else { END_HEADERS };
            put_frame(&mut self.output, HEADERS, flags, stream, &self.request.head);
            let mut body = Body { sent_bytes: 0, window };
            let bytes_max = if self.manner == Manner::Slow { 1 } else { usize::MAX };
            if has_body && self.continue_body(stream, &mut body, bytes_max) {
                self.bodies.insert(stream, body);
            }
        }
    }

    /// Sends up to `bytes_max` of each body.
    fn continue_bodies(&mut self, bytes_max: usize) {
        let mut next = 0;
        while self.window > 0 && self.output.len() < OUTPUT_BYTES_MAX {
            let Some(stream) = self.bodies.range(next..).next().map(|(stream, _)| *stream) else { return };
            let mut body = self.bodies.remove(&stream).expect("it was just found");
            if self.continue_body(stream, &mut body, bytes_max) {
                self.bodies.insert(stream, body);
            }
            next = stream + 1;
        }
    }

    /// Returns whether a part of the body is left.
    fn continue_body(&mut self, stream: u32, body: &mut Body, bytes_max: usize) -> bool {
        let whole = &self.request.body;
        let end = whole.len().min(body.sent_bytes.saturating_add(bytes_max));
        while self.output.len() < OUTPUT_BYTES_MAX {
            let window = usize::try_from(self.window.min(body.window)).unwrap_or(0);
            let count @ 1.. = window.min(PAYLOAD_BYTES_MAX).min(end - body.sent_bytes) else { break };
            let piece = &whole[body.sent_bytes..][..count];
            body.sent_bytes += count;
            let flags = if self.request.ends && body.sent_bytes == whole.len() { END_STREAM } else { 0 };
            put_frame(&mut self.output, DATA, flags, stream, piece);
            (self.window, body.window) = (self.window - count as i64, body.window - count as i64);
        }
        body.sent_bytes < whole.len()
    }

    fn take_frames(&mut self, input: &mut BytesMut) {
        while let Some(&[high, middle, low, kind, flags, ref stream @ ..]) = input.first_chunk::<HEADER_BYTES>() {
            let (bytes, stream) = (u32::from_be_bytes([0, high, middle, low]) as usize, u32::from_be_bytes(*stream));
            let Some(payload) = input.get(HEADER_BYTES..HEADER_BYTES + bytes) else { return };
            self.on_frame(kind, flags, stream, payload);
            input.advance(HEADER_BYTES + bytes);
        }
    }

    fn on_frame(&mut self, kind: u8, flags: u8, stream: u32, mut payload: &[u8]) {
        match (kind, flags & ACK) {
            (SETTINGS, 0) => {
                let window = self.stream_window.get_or_insert(FIRST_WINDOW);
                while payload.has_remaining() {
                    if let (INITIAL_WINDOW_SIZE, value) = (payload.get_u16(), payload.get_u32()) {
                        let change = i64::from(value) - std::mem::replace(window, value.into());
                        self.bodies.values_mut().for_each(|body| body.window += change);
                    }
                }
                put_frame(&mut self.output, SETTINGS, ACK, 0, &[]);
            }
            (PING, 0) => put_frame(&mut self.output, PING, ACK, 0, payload),
            (WINDOW_UPDATE, _) if stream == 0 => self.window += i64::from(payload.get_u32()),
            (WINDOW_UPDATE, _) => {
                self.bodies.entry(stream).and_modify(|body| body.window += i64::from(payload.get_u32()));
            }
            (RST_STREAM, _) => {
                self.bodies.remove(&stream);
            }
            _ => {}
        }
    }
}

fn put_frame(output: &mut BytesMut, kind: u8, flags: u8, stream: u32, payload: &[u8]) {
    output.put_uint(payload.len() as u64, 3);
    output.put_slice(&[kind, flags]);
    output.put_u32(stream);
    output.put_slice(payload);
}
