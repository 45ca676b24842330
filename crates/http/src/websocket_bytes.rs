//! Carries a stream of bytes in the binary frames of a WebSocket.
//!
//! The library's socket reserves the length that a frame claims, and hands over only whole messages. A stream needs
//! neither. So the library only reads and writes the headers here, and payloads pass through a small buffer.

use std::io::{self, Cursor, ErrorKind};

use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufReader, DuplexStream};
use tokio::sync::Mutex;
use tokio_tungstenite::tungstenite::protocol::frame::FrameHeader;
use tokio_tungstenite::tungstenite::protocol::frame::coding::{Control, Data, OpCode};

pub(crate) const BUFFER_BYTES: usize = 8 * 1024;
/// The largest payload of a ping or pong, by RFC 6455.
const CONTROL_BYTES_MAX: u64 = 125;
/// The status of every Close. The protocol that the bytes carry gives its own reasons.
const NORMAL_CLOSURE: u16 = 1000;

/// Carries bytes both ways, until the other end of the pipe is closed and the client has answered that.
pub(crate) async fn carry(socket: impl AsyncRead + AsyncWrite, pipe: DuplexStream) {
    let (from_client, to_client) = tokio::io::split(socket);
    let (mut from_pipe, mut to_pipe) = tokio::io::split(pipe);
    let to_client = Mutex::new(to_client);
    let inward = async {
        // Whatever ends the frames also ends the stream.
        let _ = receive(BufReader::with_capacity(BUFFER_BYTES, from_client), &mut to_pipe, &to_client).await;
        let _ = to_pipe.shutdown().await;
    };
    let outward = async {
        let mut buffer = Vec::with_capacity(BUFFER_BYTES);
        while from_pipe.read_buf(&mut buffer).await.is_ok_and(|count| count > 0)
            && send(&to_client, OpCode::Data(Data::Binary), &buffer).await.is_ok()
        {
            buffer.clear();
        }
        let _ = send(&to_client, OpCode::Control(Control::Close), &NORMAL_CLOSURE.to_be_bytes()).await;
        // A listener that cannot write its answers would not read the last packets of a client that has left.
        let _ = tokio::io::copy(&mut from_pipe, &mut tokio::io::sink()).await;
    };
    tokio::join!(inward, outward);
}

/// Returns at the client's Close, at text, and at a frame that breaks the protocol.
async fn receive(
    mut from_client: impl AsyncRead + Unpin,
    to_pipe: &mut (impl AsyncWrite + Unpin),
    to_client: &Mutex<impl AsyncWrite + Unpin>,
) -> io::Result<()> {
    let mut expected = Data::Binary;
    loop {
        let frame = Frame::read_header(&mut from_client).await?;
        match frame.opcode {
            OpCode::Data(kind) if kind == expected => {
                expected = if frame.is_final { Data::Binary } else { Data::Continue };
                frame.copy_payload(&mut from_client, to_pipe).await?;
            }
            OpCode::Control(kind) if frame.is_final && frame.length <= CONTROL_BYTES_MAX => {
                let mut payload = Vec::new();
                frame.copy_payload(&mut from_client, &mut payload).await?;
                match kind {
                    // The client's last frames still count if it no longer reads.
                    Control::Ping => _ = send(to_client, OpCode::Control(Control::Pong), &payload).await,
                    Control::Pong => {}
                    _ => return Ok(()),
                }
            }
            _ => return Err(ErrorKind::InvalidData.into()),
        }
    }
}

async fn send(to_client: &Mutex<impl AsyncWrite + Unpin>, opcode: OpCode, payload: &[u8]) -> io::Result<()> {
    let mut frame = Vec::new();
    let header = FrameHeader { opcode, ..FrameHeader::default() };
    header.format(payload.len() as u64, &mut frame).map_err(io::Error::other)?;
    frame.extend_from_slice(payload);
    let mut to_client = to_client.lock().await;
    to_client.write_all(&frame).await?;
    to_client.flush().await
}

/// A frame of the client whose payload is not read yet.
struct Frame {
    opcode: OpCode,
    is_final: bool,
    mask: [u8; 4],
    length: u64,
}

impl Frame {
    async fn read_header(socket: &mut (impl AsyncRead + Unpin)) -> io::Result<Self> {
        let mut bytes = Vec::new();
        loop {
            bytes.push(socket.read_u8().await?);
            let parsed = FrameHeader::parse(&mut Cursor::new(&bytes)).map_err(io::Error::other)?;
            let Some((header, length)) = parsed else { continue };
            let has_extension = header.rsv1 || header.rsv2 || header.rsv3;
            let mask = header.mask.filter(|_| !has_extension).ok_or(ErrorKind::InvalidData)?;
            return Ok(Self { opcode: header.opcode, is_final: header.is_final, mask, length });
        }
    }

    async fn copy_payload(
        &self,
        socket: &mut (impl AsyncRead + Unpin),
        target: &mut (impl AsyncWrite + Unpin),
    ) -> io::Result<()> {
        let mut payload = socket.take(self.length);
        let mut mask = self.mask.into_iter().cycle();
        let mut buffer = Vec::with_capacity(BUFFER_BYTES.min(self.length.try_into().unwrap_or(usize::MAX)));
        while payload.limit() > 0 {
            if payload.read_buf(&mut buffer).await? == 0 {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            buffer.iter_mut().zip(&mut mask).for_each(|(byte, key)| *byte ^= key);
            target.write_all(&buffer).await?;
            buffer.clear();
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use futures_util::{SinkExt as _, StreamExt as _};
    use tokio::io::duplex;
    use tokio_tungstenite::WebSocketStream;
    use tokio_tungstenite::tungstenite::Message;
    use tokio_tungstenite::tungstenite::protocol::Role;

    use super::*;

    async fn carried(frames: &[u8]) -> Vec<u8> {
        let mut bytes = Vec::new();
        let _ = receive(frames, &mut bytes, &Mutex::new(Vec::new())).await;
        bytes
    }

    #[tokio::test]
    async fn a_client_of_the_library_exchanges_bytes_pings_and_closes() {
        // Reads of 7 bytes split the headers, and begin at every byte of the mask.
        let (client, server) = duplex(7);
        let (pipe, mut listener) = duplex(1 << 20);
        tokio::spawn(carry(server, pipe));
        let mut client = WebSocketStream::from_raw_socket(client, Role::Client, None).await;
        for length in [0, 1, 126, 70_000] {
            let sent = Vec::from_iter((0..251_u8).cycle().take(length));
            client.send(Message::binary(sent.clone())).await.unwrap();
            let mut received = vec![0; length];
            listener.read_exact(&mut received).await.unwrap();
            assert_eq!(received, sent);
        }
        client.send(Message::Ping("there?".into())).await.unwrap();
        assert_eq!(client.next().await.unwrap().unwrap(), Message::Pong("there?".into()));
        listener.write_all(b"bye").await.unwrap();
        drop(listener);
        assert_eq!(client.next().await.unwrap().unwrap(), Message::binary("bye"));
        assert!(matches!(client.next().await, Some(Ok(Message::Close(Some(close)))) if u16::from(close.code) == 1000));
    }

    #[tokio::test]
    async fn bytes_pass_before_their_frame_or_message_is_complete() {
        assert_eq!(carried(b"\x82\xFF\x7F\xFF\xFF\xFF\xFF\xFF\xFF\xFF\0\0\0\0ab").await, b"ab");
        assert_eq!(carried(b"\x02\x81\0\0\0\0a\x89\x81\0\0\0\0?\x00\x81\0\0\0\0b").await, b"ab");
    }

    #[tokio::test]
    async fn nothing_passes_after_a_close_or_a_forbidden_frame() {
        let good = b"\x82\x81\0\0\0\0a";
        for (name, frame) in [
            ("close", &b"\x88\x80\0\0\0\0"[..]),
            ("text", b"\x81\x81\0\0\0\0x"),
            ("no mask", b"\x82\x01x"),
            ("extension", b"\xC2\x81\0\0\0\0x"),
            ("continuation of nothing", b"\x80\x81\0\0\0\0x"),
            ("fragment of a ping", b"\x09\x80\0\0\0\0"),
        ] {
            assert_eq!(carried(&[good, frame, good].concat()).await, b"a", "{name}");
        }
    }
}
