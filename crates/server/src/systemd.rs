//! Tells systemd how the server is doing. Without `NOTIFY_SOCKET` nothing is sent.

use std::time::Duration;

use sd_notify::NotifyState;
use tokio::task::JoinSet;
use tokio::time::sleep;

/// While the server starts, it asks this often for more time, and for this many microseconds.
const EXTENSION_INTERVAL: Duration = Duration::from_secs(5);
const EXTENSION_MICROS: u32 = 30_000_000;

/// A failure is ignored: systemd then acts as it would on a server that hangs.
fn notify(states: &[NotifyState<'_>]) {
    let _ = sd_notify::notify(states);
}

/// Starts the signs of life. They come from a task and never wait for the disk: a slow sync is no reason to kill the
/// server. Until the result is dropped, the start cannot time out. It may wait for other servers, or recover logs.
pub(crate) fn begin() -> JoinSet<()> {
    if let Some(limit) = sd_notify::watchdog_enabled() {
        tokio::spawn(repeat(NotifyState::Watchdog, limit / 3));
    }
    let mut starting = JoinSet::new();
    starting.spawn(repeat(NotifyState::ExtendTimeoutUsec(EXTENSION_MICROS), EXTENSION_INTERVAL));
    starting
}

async fn repeat(state: NotifyState<'static>, interval: Duration) {
    loop {
        notify(std::slice::from_ref(&state));
        sleep(interval).await;
    }
}

/// Sets the line that `systemctl status` shows.
pub(crate) fn status(text: &str) {
    notify(&[NotifyState::Status(&text.replace('\n', " "))]);
}

pub(crate) fn ready() {
    notify(&[NotifyState::Ready]);
}

pub(crate) fn reloading() {
    notify(&Vec::from_iter([NotifyState::Reloading].into_iter().chain(NotifyState::monotonic_usec_now())));
}

pub(crate) fn stopping() {
    notify(&[NotifyState::Stopping, NotifyState::Status("stopping")]);
}
