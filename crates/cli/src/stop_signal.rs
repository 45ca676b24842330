//! The signals after which a command ends its work in order.

use tokio::signal::ctrl_c;
use tokio::signal::unix::{SignalKind, signal};

/// Ctrl-C, or the signal of `timeout`, systemd and Docker.
pub(crate) async fn stop_signal() -> std::io::Result<()> {
    let mut terminate = signal(SignalKind::terminate())?;
    tokio::select! { interrupted = ctrl_c() => interrupted, _ = terminate.recv() => Ok(()) }
}
