//! The explanation of a partition.

use liftbridge_auth::Action;
use liftbridge_broker::ExplainError;
use liftbridge_gate::Need;
use serde_json::{Value, json};

use super::call::{Call, failed};
use crate::refusal::Refusal;

/// Why a partition commits or does not. Only its leader knows all of it.
pub(super) async fn explain(call: &Call<'_>) -> Result<Value, Refusal> {
    let (name, partition) = (call.text("stream"), call.number("partition")?.unwrap_or_default().cast_signed());
    let (question, admin) = (call.caller.ask(Need::on(Action::ExplainPartition, name))?, call.broker.admin());
    let explained = match admin.explain_partition(&question, name, partition, false).await {
        Err(ExplainError::NotFound) => Err(ExplainError::NotFound),
        Err(_) => admin.explain_partition(&question, name, partition, true).await,
        explained => explained,
    };
    let explained = explained.map_err(failed)?;
    let mut lines = vec![format!("A commit needs {} in-sync replicas.", explained.in_sync_min)];
    lines.extend(explained.obstacles.iter().map(|obstacle| format!("It waits: {obstacle}.")));
    lines.extend(explained.log.map(|log| {
        format!(
            "The log has the offsets from {} to {}, and is committed up to {}.",
            log.log_start, log.log_end, log.high_watermark
        )
    }));
    for replica in &explained.replicas {
        let end = replica.durable_end.map(|end| format!(" Its disk has the log up to {end}.")).unwrap_or_default();
        lines.push(format!("Server {} is {} sync.{end}", replica.id, if replica.is_in_sync { "in" } else { "out of" }));
    }
    if let Some(leader) = explained.leader.filter(|leader| leader != call.broker.id()) {
        lines.push(format!("Its leader {leader} knows more: liftbridge-admin partitions explain {name} {partition}"));
    }
    Ok(json!({ "lines": lines }))
}
