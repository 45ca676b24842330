//! Finds members of a cluster over NATS: the question of a new server, and the answer of a member.
//!
//! This decides nothing about admission. The new server asks for that over the connections between servers, where
//! both ends prove their identity.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, RequestErrorKind};
use bytes::Bytes;
use liftbridge_broker::{Discovery, Found};
use tokio::sync::mpsc;

use super::config::AttachmentConfig;
use super::connect::connect;
use super::mailboxes::ControlMessage;
use super::outbox::Outbox;
use super::reached::Reached;
use crate::attached_servers::tell_of_other_cluster;
use crate::own_messages::{Marks, is_of_other_cluster};
use crate::questions::Questions;

/// The timeout for the connection, and for the answer.
const TIMEOUT: Duration = Duration::from_secs(3);

/// Finds members of a cluster by its namespace. The members have to be attached to the same NATS servers.
#[derive(Debug)]
pub struct NatsDiscovery {
    config: AttachmentConfig,
}

impl NatsDiscovery {
    /// Asks over these NATS servers.
    pub fn new(config: AttachmentConfig) -> Self {
        Self { config }
    }

    /// Asks over a new connection, because a server that has not joined has no other one. It asks rarely.
    async fn ask(&self) -> Result<Found, String> {
        let name = format!("LIFT.{}.joining", self.config.namespace);
        let client = connect(&self.config, &name, |_event| ()).await.map_err(|error| error.to_string())?;
        match client.request(Questions::new(&self.config.namespace).members(), Bytes::new()).await {
            Ok(answer) => match str::from_utf8(&answer.payload) {
                Ok("") => Ok(Found::Members(Vec::new())),
                Ok(address) => Ok(Found::Members(vec![address.to_owned()])),
                Err(_) => Err("the answer is no address".to_owned()),
            },
            Err(error) if error.kind() == RequestErrorKind::NoResponders => Ok(Found::NoCluster),
            Err(error) => Err(error.to_string()),
        }
    }
}

impl Discovery for NatsDiscovery {
    fn find(&self) -> Pin<Box<dyn Future<Output = Found> + Send + '_>> {
        Box::pin(async move {
            let asked = tokio::time::timeout(TIMEOUT, self.ask()).await;
            let answer = asked.unwrap_or_else(|_| {
                Err("no server has answered, and the NATS servers have not said that there is none".to_owned())
            });
            answer.unwrap_or_else(|reason| Found::Unknown { reason })
        })
    }
}

/// Answers questions for the address of a member with the address of this server, for as long as it is attached.
/// The answer is empty if this server does not listen for other servers.
///
/// First it publishes one such question without a reply subject. If another cluster has the same namespace, its
/// members see the question and warn their operators. That happens when several servers start at once without
/// knowing of each other: each creates a cluster of its own. The question goes out only after this server's
/// subscriptions are confirmed. So of two servers that start at once, at least one hears the other.
pub(super) async fn answer(
    mut questions: mpsc::Receiver<ControlMessage>,
    reached: Reached,
    client: Client,
    outbox: Arc<Outbox>,
    namespace: String,
    cluster_id: Arc<str>,
    peer_address: String,
) {
    let (subject, address) = (Questions::new(&namespace).members(), Bytes::from(peer_address));
    let headers = Marks::new(Arc::clone(&cluster_id), client.new_inbox()).next_headers(&subject);
    reached.first_round().await;
    if let Err(error) = client.publish_with_headers(subject, headers, Bytes::new()).await {
        tracing::debug!(%error, "other clusters of this namespace do not hear of this one");
    }
    while let Some(question) = questions.recv().await {
        if is_of_other_cluster(&cluster_id, &question.headers) {
            tell_of_other_cluster(&namespace);
        }
        if let Some(reply) = question.reply {
            outbox.push(&reply, None, address.clone());
        }
    }
}
