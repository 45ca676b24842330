//! What needs an operator's attention.

use liftbridge_proto::v1 as wire;

use crate::Client;
use crate::cluster::OperationsClient;
use crate::error::CallError;

/// The answer of [`Client::attention`].
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Attention {
    /// The first 1,000, the most urgent kinds first.
    pub items: Vec<AttentionItem>,
    /// The number of all.
    pub count: u64,
    /// Whether more may need attention, because a server or a partition has not answered.
    pub is_partial: bool,
}

/// One thing that needs attention.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AttentionItem {
    /// `cluster`, `server`, `disk`, `link`, `queue`, `dead-letters`, `group`, `kafka-group`, `mqtt` or `table`. Later
    /// releases may add more.
    pub kind: String,
    /// The server, link, queue, group or table. Empty for the kinds `cluster` and `mqtt`.
    pub name: String,
    /// What is wrong, as a whole sentence.
    pub text: String,
}

impl Client {
    /// What needs attention in the cluster, as far as this client may see it.
    ///
    /// # Errors
    /// When no broker answers, or the broker that answers refuses.
    pub async fn attention(&self) -> Result<Attention, CallError> {
        let call = |mut it: OperationsClient, request| async move { it.list_attention(request).await };
        let listed = self.call_upgraded(wire::ListAttentionRequest {}, call).await?;
        let item = |wire::AttentionItem { kind, name, text }| AttentionItem { kind, name, text };
        let items = listed.items.into_iter().map(item).collect();
        Ok(Attention { items, count: listed.count, is_partial: listed.is_partial })
    }
}
