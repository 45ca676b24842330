//! The existing NATS servers as a network that streams publish to. Servers of the cluster also ask each other
//! questions over it, and this module sets how long they wait for the answers.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_nats::Client;
use async_nats::connection::State;
use bytes::Bytes;
use futures_util::StreamExt as _;
use futures_util::future::join_all;
use futures_util::stream::{FuturesUnordered, poll_fn};
use liftbridge_broker::Broker;
use liftbridge_types::{BrokerId, StreamName};
use tokio::sync::mpsc;
use tokio::time::interval;

use super::answers::Answers;
use super::connection_state::ConnectionState;
use super::mailboxes::ControlMessage;
use super::outbox::Outbox;
use super::reached::Reached;
use crate::network::Network;
use crate::questions::Questions;

/// How long the creation of a stream waits for the stream's subscriptions.
const REACHED_TIMEOUT: Duration = Duration::from_secs(2);
/// The time after which an unanswered question is asked again.
const ASKING_INTERVAL: Duration = Duration::from_millis(100);
/// The most questions that are answered at the same time.
const QUESTIONS_MAX: usize = 1024;

/// The NATS servers, as one server of the cluster uses them.
pub(super) struct Outside {
    questions: Questions,
    id: BrokerId,
    client: Client,
    connection_state: Arc<ConnectionState>,
    outbox: Arc<Outbox>,
    reached: Reached,
    answers: Answers,
}

impl Outside {
    pub(super) fn new(
        namespace: &str,
        broker: &Broker,
        client: &Client,
        connection_state: &Arc<ConnectionState>,
        outbox: &Arc<Outbox>,
        reached: &Reached,
    ) -> Self {
        let questions = Questions::new(namespace);
        let id = broker.id().clone();
        let client = client.clone();
        let connection_state = Arc::clone(connection_state);
        let answers = Answers::new(client.new_inbox());
        Self { questions, id, client, connection_state, outbox: Arc::clone(outbox), reached: reached.clone(), answers }
    }

    fn is_connected(&self) -> bool {
        self.client.connection_state() == State::Connected
    }

    /// Waits until messages on the NATS servers reach the partitions of a stream that `leader` leads.
    async fn reaches_at(&self, stream: &StreamName, leader: &BrokerId) {
        if *leader == self.id {
            return self.reached.wait_for(stream.as_str()).await;
        }
        self.ask(&self.questions.reached(leader), stream).await;
    }

    /// Waits until a question about a stream is answered. The question is repeated, because the server that has to
    /// answer may not have subscribed yet.
    async fn ask(&self, question: &str, stream: &StreamName) {
        let name = Bytes::copy_from_slice(stream.as_str().as_bytes());
        let mut asking = interval(ASKING_INTERVAL);
        let mut answers = FuturesUnordered::new();
        loop {
            tokio::select! {
                // An error means that the attachment has ended.
                _ = answers.next(), if !answers.is_empty() => return,
                _ = asking.tick() => {
                    let (reply, answer) = self.answers.expect();
                    self.outbox.push(question, Some(&reply), name.clone());
                    answers.push(answer);
                }
            }
        }
    }

    /// The subject on which other servers ask whether this one is reached.
    pub(super) fn own_question(&self) -> String {
        self.questions.reached(&self.id)
    }

    /// The subject on which this server gets answers.
    pub(super) fn answer_subject(&self) -> String {
        self.answers.subject()
    }
}

impl Network for Outside {
    /// Always `true`: this server does not know the subscribers of other NATS servers. The outbox counts messages
    /// that cannot be sent.
    fn has_interest(&self, _subject: &str) -> bool {
        true
    }

    fn publish(&self, subject: &str, payload: Bytes) {
        self.outbox.push(subject, None, payload);
    }

    fn trouble(&self) -> Option<String> {
        self.connection_state.trouble()
    }

    fn reaches<'a>(
        &'a self,
        stream: &'a StreamName,
        leaders: Vec<BrokerId>,
    ) -> Pin<Box<dyn Future<Output = ()> + Send + 'a>> {
        Box::pin(async move {
            if !self.is_connected() {
                return;
            }
            let reached = async {
                if self.reached.is_by_own_endpoint() {
                    return self.ask(&self.questions.known(), stream).await;
                }
                join_all(leaders.iter().map(|leader| self.reaches_at(stream, leader))).await;
            };
            if tokio::time::timeout(REACHED_TIMEOUT, reached).await.is_err() {
                tracing::warn!(%stream, "created, but messages published over NATS may not reach it yet");
            }
        })
    }
}

/// Answers other servers that ask whether messages on the NATS servers reach a stream that is led here.
pub(super) async fn answer_questions(
    reached: Reached,
    network: Arc<dyn Network>,
    mut questions: mpsc::Receiver<ControlMessage>,
) {
    let (reached, network) = (&reached, &network);
    poll_fn(move |context| questions.poll_recv(context))
        .for_each_concurrent(QUESTIONS_MAX, |question| async move {
            let (Some(reply), Ok(stream)) = (question.reply, str::from_utf8(&question.payload)) else { return };
            // The asking server does not wait longer than this.
            if tokio::time::timeout(REACHED_TIMEOUT, reached.wait_for(stream)).await.is_ok() {
                network.publish(&reply, Bytes::new());
            }
        })
        .await;
}

/// Passes on the answers of other servers.
pub(super) async fn take_answers(outside: Arc<Outside>, answers: mpsc::Receiver<ControlMessage>) {
    outside.answers.pass_on(answers).await;
}

impl fmt::Debug for Outside {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Outside").field("questions", &self.questions).field("id", &self.id).finish_non_exhaustive()
    }
}
