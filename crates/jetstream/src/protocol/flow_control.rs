//! Keeps a push consumer from sending more than its client has room for. The consumer puts a question between the
//! messages, and the client replies when it has worked through to that question.

/// The window begins small, so that a slow client is noticed early. It doubles with each reply.
const FIRST_WINDOW_BYTES: usize = 2 * 1024 * 1024;
/// Clients drop messages when they have 64 MiB, or half a million of them, in their buffers.
const WINDOW_BYTES_MAX: usize = 16 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct FlowControl {
    window_bytes: usize,
    /// The bytes that were sent behind the last question that has a reply.
    unconfirmed_bytes: usize,
    /// The part of those that is before the open question.
    asked_bytes: Option<usize>,
}

impl FlowControl {
    pub(crate) fn new() -> Self {
        Self { window_bytes: FIRST_WINDOW_BYTES, unconfirmed_bytes: 0, asked_bytes: None }
    }

    pub(crate) fn on_sent(&mut self, bytes: usize) {
        self.unconfirmed_bytes += bytes;
    }

    /// Whether to send a question now. If so, it counts as sent.
    pub(crate) fn take_question(&mut self) -> bool {
        let is_due = self.asked_bytes.is_none() && self.unconfirmed_bytes > self.window_bytes / 2;
        if is_due {
            self.asked_bytes = Some(self.unconfirmed_bytes);
        }
        is_due
    }

    pub(crate) fn on_reply(&mut self) {
        if let Some(bytes) = self.asked_bytes.take() {
            self.unconfirmed_bytes -= bytes;
            self.window_bytes = WINDOW_BYTES_MAX.min(2 * self.window_bytes);
        }
    }

    /// Whether no message may be sent until the open question has its reply.
    pub(crate) fn is_stalled(&self) -> bool {
        self.asked_bytes.is_some() && self.unconfirmed_bytes > self.window_bytes
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn it_asks_at_half_of_the_window_and_stalls_at_its_end() {
        let mut flow = FlowControl::new();
        flow.on_sent(FIRST_WINDOW_BYTES / 2);
        assert!(!flow.take_question());
        flow.on_sent(1);
        assert!(flow.take_question() && !flow.is_stalled());
        flow.on_sent(10 * FIRST_WINDOW_BYTES);
        assert!(!flow.take_question() && flow.is_stalled());
        flow.on_reply();
        assert!(flow.take_question() && flow.is_stalled());
        flow.on_reply();
        assert!(!flow.take_question() && !flow.is_stalled());
    }
}
