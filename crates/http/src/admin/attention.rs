//! `GET /v1/attention`: what needs an operator.

use liftbridge_broker::AttentionItem;
use serde::Serialize;

use crate::context::Caller;
use crate::refusal::Refusal;

#[derive(Serialize)]
pub(super) struct AttentionList {
    count: u64,
    items: Vec<Item>,
    /// Whether more may need attention.
    partial: bool,
}

#[derive(Serialize)]
struct Item {
    kind: &'static str,
    name: Option<String>,
    text: String,
}

pub(super) async fn list(Caller { broker, gate }: &Caller) -> Result<AttentionList, Refusal> {
    let found = gate.attention(broker).await?;
    let item = |AttentionItem { kind, name, text }| Item {
        kind: kind.name(),
        name: Some(name).filter(|name| !name.is_empty()),
        text,
    };
    Ok(AttentionList {
        count: found.count,
        items: found.items.into_iter().map(item).collect(),
        partial: found.is_partial,
    })
}
