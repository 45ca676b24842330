//! Carries the packets of the MQTT test client over a socket.

use std::io;

use liftbridge_test_mqtt_client::{ClientPacket, Event, ServerPacket, Session};
use tokio::io::{AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _};

/// One connection of a [`Session`].
#[derive(Debug)]
pub(crate) struct MqttConnection<S> {
    socket: S,
    input: Vec<u8>,
    output: Vec<u8>,
}

impl<S: AsyncRead + AsyncWrite + Unpin> MqttConnection<S> {
    pub(crate) fn new(socket: S) -> Self {
        Self { socket, input: Vec::new(), output: Vec::new() }
    }

    pub(crate) fn into_socket(self) -> S {
        self.socket
    }

    /// Sends the session's packets, and reads until it has an event. Cancel safe.
    ///
    /// An error of the kind `InvalidData` means that the server has broken the protocol.
    pub(crate) async fn next_event(&mut self, session: &mut Session) -> io::Result<Event> {
        let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
        loop {
            while let Some(packet) = ServerPacket::take_from(&mut self.input).map_err(invalid)? {
                if let Some(event) = session.receive(packet).map_err(invalid)? {
                    return Ok(event);
                }
            }
            self.send(&session.take_output()).await?;
            if self.socket.read_buf(&mut self.input).await? == 0 {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
        }
    }

    /// Sends these packets. If the call is cancelled, the next one sends the rest.
    pub(crate) async fn send(&mut self, packets: &[ClientPacket]) -> io::Result<()> {
        for packet in packets {
            self.output.append(&mut packet.encode());
        }
        while !self.output.is_empty() {
            match self.socket.write(&self.output).await? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                count => drop(self.output.drain(..count)),
            }
        }
        self.socket.flush().await
    }
}
