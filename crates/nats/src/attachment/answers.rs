//! Answers of other servers that tasks on this server wait for. Each answer has its own subject.

use std::collections::HashMap;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::Mutex;
use tokio::sync::{mpsc, oneshot};

use super::mailboxes::ControlMessage;

/// Answers that tasks wait for, each on its own subject.
#[derive(Debug)]
pub(super) struct Answers {
    /// The prefix of all their subjects.
    inbox: String,
    latest: AtomicU64,
    awaited: Mutex<HashMap<String, oneshot::Sender<()>>>,
}

impl Answers {
    /// Answers below the subject `inbox`, which must be unique to this server.
    pub(super) fn new(inbox: String) -> Self {
        Self { inbox, latest: AtomicU64::new(0), awaited: Mutex::default() }
    }

    /// The wildcard subject for all answers.
    pub(super) fn subject(&self) -> String {
        format!("{}.*", self.inbox)
    }

    /// A new reply subject, and a receiver that is notified when the answer arrives.
    pub(super) fn expect(&self) -> (String, oneshot::Receiver<()>) {
        let subject = format!("{}.{}", self.inbox, self.latest.fetch_add(1, Ordering::Relaxed));
        let (sender, answer) = oneshot::channel();
        let mut awaited = self.awaited.lock();
        // Forget answers whose receivers were dropped.
        awaited.retain(|_, sender| !sender.is_closed());
        awaited.insert(subject.clone(), sender);
        (subject, answer)
    }

    /// Passes each answer to the task that waits for it, until the queue of letters is closed.
    pub(super) async fn pass_on(&self, mut letters: mpsc::Receiver<ControlMessage>) {
        while let Some(letter) = letters.recv().await {
            if let Some(sender) = self.awaited.lock().remove(&letter.subject) {
                // The waiting task may have given up just now.
                let _ = sender.send(());
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[tokio::test]
    async fn each_answer_comes_to_the_caller_that_asked() {
        let answers = Answers::new("inbox".to_owned());
        let (given_up, _) = answers.expect();
        let ((first, mut first_answer), (second, mut second_answer)) = (answers.expect(), answers.expect());
        assert!(!answers.awaited.lock().contains_key(&given_up) && first.starts_with("inbox."));
        let (sender, letters) = mpsc::channel(4);
        for subject in ["inbox.other".to_owned(), second.clone(), second] {
            let letter = ControlMessage { subject, reply: None, headers: Vec::new(), payload: Bytes::new() };
            sender.send(letter).await.unwrap();
        }
        drop(sender);
        answers.pass_on(letters).await;
        assert!(second_answer.try_recv().is_ok() && first_answer.try_recv().is_err());
    }
}
