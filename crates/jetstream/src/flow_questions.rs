//! The questions of flow control that wait for their replies. Only the client that has got a question knows its
//! subject, so a reply needs no right.

use std::collections::HashMap;

use parking_lot::Mutex;
use tokio::sync::oneshot;

/// The questions by their subjects.
#[derive(Debug, Default)]
pub(crate) struct FlowQuestions(Mutex<HashMap<String, oneshot::Sender<()>>>);

impl FlowQuestions {
    /// The receiver is closed at the reply.
    pub(crate) fn add(&self, subject: String) -> oneshot::Receiver<()> {
        let (sender, reply) = oneshot::channel();
        self.0.lock().insert(subject, sender);
        reply
    }

    pub(crate) fn on_reply(&self, subject: &str) {
        self.0.lock().remove(subject);
    }
}
