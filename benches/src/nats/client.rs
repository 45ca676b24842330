//! A minimal NATS client. It knows only the few commands of the protocol that the measurements need.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};

use crate::Failure;

/// The payload of a message.
pub(super) const PAYLOAD: [u8; 128] = [b'x'; 128];
/// The number of messages in one write.
const BURST_MESSAGES: u64 = 256;
/// The most bytes in one read.
const READ_BYTES_MAX: usize = 256 * 1024;

/// A connection that publishes on one subject.
pub(crate) struct Publisher {
    stream: TcpStream,
    message: Vec<u8>,
}

impl Publisher {
    pub(crate) fn connect(address: SocketAddr, subject: &str) -> Result<Self, Failure> {
        let head = format!("PUB {subject} {}\r\n", PAYLOAD.len());
        Ok(Self { stream: connect(address, "")?, message: [head.as_bytes(), &PAYLOAD, b"\r\n"].concat() })
    }

    /// Publishes `messages` messages, and returns when the server has processed them.
    pub(crate) fn publish(&mut self, messages: u64) -> Result<(), Failure> {
        let burst = self.message.repeat(usize::try_from(BURST_MESSAGES)?);
        for _ in 0..messages / BURST_MESSAGES {
            self.stream.write_all(&burst)?;
        }
        let rest = usize::try_from(messages % BURST_MESSAGES)?;
        self.stream.write_all(&burst[..rest * self.message.len()])?;
        settle(&mut self.stream)
    }
}

/// A connection that subscribes to one subject.
pub(super) struct Subscriber {
    stream: TcpStream,
    message_bytes: u64,
}

impl Subscriber {
    pub(super) fn connect(address: SocketAddr, subject: &str) -> Result<Self, Failure> {
        let message = format!("MSG {subject} 1 {}\r\n", PAYLOAD.len()).len() + PAYLOAD.len() + 2;
        let stream = connect(address, &format!("SUB {subject} 1\r\n"))?;
        Ok(Self { stream, message_bytes: message as u64 })
    }

    /// Returns when `messages` messages have arrived.
    pub(super) fn take(&mut self, messages: u64) -> Result<(), Failure> {
        let mut buffer = vec![0; READ_BYTES_MAX];
        let mut missing = messages * self.message_bytes;
        while missing > 0 {
            match self.stream.read(&mut buffer)? {
                0 => return Err("a server hung up on its subscriber".into()),
                count => missing = missing.saturating_sub(count as u64),
            }
        }
        Ok(())
    }
}

/// Connects and sends these commands. Returns when the server has processed them.
fn connect(address: SocketAddr, words: &str) -> Result<TcpStream, Failure> {
    let mut stream = TcpStream::connect(address)?;
    stream.set_nodelay(true)?;
    stream.write_all(format!("CONNECT {{\"verbose\":false,\"pedantic\":false}}\r\n{words}").as_bytes())?;
    settle(&mut stream)?;
    Ok(stream)
}

/// Returns when the server has processed all earlier commands.
fn settle(stream: &mut TcpStream) -> Result<(), Failure> {
    stream.write_all(b"PING\r\n")?;
    let mut told = Vec::new();
    let mut byte = [0];
    while !told.ends_with(b"PONG\r\n") {
        if stream.read(&mut byte)? == 0 {
            return Err(format!("a server hung up: {}", String::from_utf8_lossy(&told)).into());
        }
        told.extend(byte);
    }
    Ok(())
}
