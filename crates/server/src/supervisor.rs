//! Who tells the server to stop or to reload, and learns that it is ready.

use std::io;
use std::sync::mpsc::Sender;

use tokio::signal::unix::{Signal, SignalKind, signal};
use tokio::sync::mpsc::UnboundedReceiver;

use crate::in_process::Addresses;

/// What a server is asked to do.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    Stop,
    /// Read the settings, the certificates and the files of users and rules again.
    Reload,
}

#[derive(Debug)]
pub(crate) enum Supervisor {
    /// The operating system: the server has its process to itself. Until it [listens](Self::listen), signals end the
    /// process.
    System(Option<Signals>),
    /// The program in whose process the server runs.
    Caller { asked_to_stop: UnboundedReceiver<()>, listening: Sender<Addresses> },
}

#[derive(Debug)]
pub(crate) struct Signals {
    terminate: Signal,
    interrupt: Signal,
    hang_up: Signal,
}

impl Supervisor {
    /// Whether the server may change what a whole process has: its log, the mode of new files, and when it ends.
    pub(crate) fn gives_process(&self) -> bool {
        matches!(self, Self::System(_))
    }

    /// Starts to handle the signals.
    pub(crate) fn listen(&mut self) -> io::Result<()> {
        if let Self::System(signals) = self {
            *signals = Some(Signals {
                terminate: signal(SignalKind::terminate())?,
                interrupt: signal(SignalKind::interrupt())?,
                hang_up: signal(SignalKind::hangup())?,
            });
        }
        Ok(())
    }

    /// Waits for the next request. Cancel safe.
    pub(crate) async fn next(&mut self) -> Asked {
        match self {
            Self::System(None) => std::future::pending().await,
            Self::System(Some(Signals { terminate, interrupt, hang_up })) => tokio::select! {
                _ = terminate.recv() => Asked::Stop,
                _ = interrupt.recv() => Asked::Stop,
                _ = hang_up.recv() => Asked::Reload,
            },
            Self::Caller { asked_to_stop, .. } => {
                asked_to_stop.recv().await;
                Asked::Stop
            }
        }
    }

    /// Returns when the server is asked to stop. Ignores all other requests.
    pub(crate) async fn stop(&mut self) {
        while self.next().await != Asked::Stop {}
    }
}
