//! Notices a client that has stopped answering the pings of HTTP/2.
//!
//! A ping travels behind all that was sent before it, and the buffers on its way can hold minutes of a slow link. So
//! the time for the answer begins only when the slowest supported link would have delivered those bytes.

use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::time::{Instant, Sleep, sleep_until};

/// How long a client's connection may be silent before it gets a ping.
pub const PING_INTERVAL: Duration = Duration::from_secs(20);
/// The limit that the HTTP/2 library gets. It is longer than any that `PingWatch` sets.
pub const PING_TIME_MAX: Duration = Duration::from_secs(3600);
/// After this silence the ping is certainly written.
const SILENCE_MAX: Duration = PING_INTERVAL.saturating_add(Duration::from_secs(1));
const ANSWER_TIME_MAX: Duration = Duration::from_secs(20);
/// The time of one byte on the slowest supported link, which has 32 kbit/s.
const BYTE_TIME: Duration = Duration::from_micros(250);
/// The buffers on the way are taken to hold at most 8 MB.
const BACKLOG_MAX: Duration = Duration::from_secs(2000);

/// What may still be on its way to a client.
pub struct Backlog(Instant);

impl Default for Backlog {
    fn default() -> Self {
        Self(Instant::now())
    }
}

impl Backlog {
    /// Notes bytes that were written.
    pub fn add(&mut self, bytes: usize) {
        let time = BYTE_TIME.saturating_mul(bytes.try_into().unwrap_or(u32::MAX));
        self.0 = (self.delivered() + time).min(Instant::now() + BACKLOG_MAX);
    }

    /// When the slowest link would have delivered all of it.
    pub fn delivered(&self) -> Instant {
        self.0.max(Instant::now())
    }
}

pub(crate) struct PingWatch {
    heard: Instant,
    backlog: Backlog,
    /// Whether the timer runs for the answer to a ping.
    is_pinged: bool,
    timer: Pin<Box<Sleep>>,
}

impl PingWatch {
    pub(crate) fn new() -> Self {
        let now = Instant::now();
        Self {
            heard: now,
            backlog: Backlog::default(),
            is_pinged: false,
            timer: Box::pin(sleep_until(now + SILENCE_MAX)),
        }
    }

    pub(crate) fn on_read(&mut self) {
        self.heard = Instant::now();
        if std::mem::take(&mut self.is_pinged) {
            self.timer.as_mut().reset(self.heard + SILENCE_MAX);
        }
    }

    pub(crate) fn on_written(&mut self, bytes: usize) {
        self.backlog.add(bytes);
    }

    /// Ready when the client has run out of time.
    pub(crate) fn poll_silence(&mut self, context: &mut Context<'_>) -> Poll<()> {
        loop {
            ready!(self.timer.as_mut().poll(context));
            if self.is_pinged {
                return Poll::Ready(());
            }
            let (now, ping) = (Instant::now(), self.heard + SILENCE_MAX);
            self.is_pinged = ping <= now;
            self.timer.as_mut().reset(if self.is_pinged { self.backlog.delivered() + ANSWER_TIME_MAX } else { ping });
        }
    }
}

#[cfg(test)]
mod tests {
    use std::future::poll_fn;

    use tokio::time::timeout;

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn the_time_for_an_answer_grows_with_the_bytes_in_front_of_the_ping() {
        for (bytes, seconds) in [(0, 41), (2_000_000, 520), (usize::MAX, 2020)] {
            let (mut watch, begun) = (PingWatch::new(), Instant::now());
            watch.on_written(bytes);
            poll_fn(|context| watch.poll_silence(context)).await;
            assert_eq!(begun.elapsed().as_secs(), seconds);
        }
    }

    #[tokio::test(start_paused = true)]
    async fn any_byte_is_an_answer_and_later_writes_do_not_delay_the_end() {
        let mut watch = PingWatch::new();
        let mut is_over_after = async |seconds, is_heard| {
            let is_over = timeout(Duration::from_secs(seconds), poll_fn(|it| watch.poll_silence(it))).await.is_ok();
            if is_heard {
                watch.on_read()
            } else {
                watch.on_written(1_000_000)
            }
            is_over
        };
        for seconds in [5, 40, 19, 40] {
            assert!(!is_over_after(seconds, true).await);
        }
        assert!(!is_over_after(30, false).await);
        assert!(is_over_after(12, false).await);
    }
}
