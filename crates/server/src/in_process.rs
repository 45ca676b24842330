//! A server inside another program, such as a test.

use std::ffi::OsString;
use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::{self, JoinHandle};

use clap::Parser as _;
use thiserror::Error;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

use crate::arguments::Arguments;
use crate::process;
use crate::supervisor::Supervisor;

/// Where a server listens.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Addresses {
    /// For the Liftbridge API.
    pub grpc: SocketAddr,
    /// For HTTP.
    pub http: Option<SocketAddr>,
    /// For the other servers of its cluster.
    pub peer: Option<SocketAddr>,
    /// For NATS clients.
    pub nats: Option<SocketAddr>,
    /// For Kafka's clients.
    pub kafka: Vec<SocketAddr>,
    /// For MQTT's clients.
    pub mqtt: Option<SocketAddr>,
    /// For the clients of the schema registry, if it has a port of its own.
    pub schemas: Option<SocketAddr>,
}

/// The server has not started, or has not stopped cleanly. The text is the line that `liftbridged` would print.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
#[error("{0}")]
pub struct ServerError(String);

/// A server with all its listeners, on threads of its own. Dropping it stops it.
///
/// A process can run several. They leave its signals and its `tracing` subscriber alone. They raise its limit of open
/// files, and share one page of metrics.
#[derive(Debug)]
pub struct InProcessServer {
    addresses: Addresses,
    stop: UnboundedSender<()>,
    thread: Option<JoinHandle<Result<(), ServerError>>>,
}

impl InProcessServer {
    /// Starts a server with these flags of `liftbridged`. Blocks until it is ready, or waits for other servers.
    ///
    /// # Errors
    /// When a setting is wrong, or the server cannot start.
    pub fn start(flags: impl IntoIterator<Item = impl Into<OsString>>) -> Result<Self, ServerError> {
        let failed = |error: &dyn ToString| ServerError(error.to_string());
        let command_line = std::iter::once("liftbridged".into()).chain(flags.into_iter().map(Into::into));
        let arguments = Arguments::try_parse_from::<_, OsString>(command_line).map_err(|error| failed(&error))?;
        let (config, listed) = arguments.configure().map_err(|mistakes| failed(&mistakes[0]))?;
        let ((stop, asked_to_stop), (listening, addresses)) = (unbounded_channel(), mpsc::channel());
        let supervisor = Supervisor::Caller { asked_to_stop, listening };
        // Only a program knows the commit of its build, so this server shows none.
        let serve = move || process::run(config, listed, arguments, supervisor, None).map_err(|error| failed(&error));
        let thread =
            thread::Builder::new().name("liftbridged".to_owned()).spawn(serve).map_err(|error| failed(&error))?;
        match addresses.recv() {
            Ok(addresses) => Ok(Self { addresses, stop, thread: Some(thread) }),
            Err(_) => Err(ended(thread).err().unwrap_or_else(|| failed(&"the server has stopped"))),
        }
    }

    /// Where it listens.
    pub fn addresses(&self) -> &Addresses {
        &self.addresses
    }

    /// Stops it as the signal `TERM` would, and waits for that.
    ///
    /// # Errors
    /// When it has ended by itself, or a part was still at work at the deadline.
    pub fn stop(mut self) -> Result<(), ServerError> {
        self.end()
    }

    fn end(&mut self) -> Result<(), ServerError> {
        // It may have ended by itself.
        let _ = self.stop.send(());
        self.thread.take().map_or(Ok(()), ended)
    }
}

impl Drop for InProcessServer {
    fn drop(&mut self) {
        let _ = self.end();
    }
}

fn ended(thread: JoinHandle<Result<(), ServerError>>) -> Result<(), ServerError> {
    thread.join().unwrap_or_else(|_| Err(ServerError("the server has panicked".to_owned())))
}
