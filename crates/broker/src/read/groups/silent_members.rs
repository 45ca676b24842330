//! Puts silent members out of the groups that this broker coordinates. One background task looks for them. It sleeps
//! while this broker coordinates no group.

use std::sync::Weak;

use liftbridge_metadata_raft::{Command, LeaveGroup, ProposeError};

use crate::node::Node;

/// Removes silent consumers from their groups, until the node is dropped.
pub(crate) async fn put_out_the_silent(node: Weak<Node>) {
    let Some((mut is_needed, interval)) =
        node.upgrade().map(|node| (node.member_sessions.is_needed.subscribe(), node.member_sessions.interval()))
    else {
        return;
    };
    while is_needed.wait_for(|is_needed| *is_needed).await.is_ok() {
        tokio::time::sleep(interval).await;
        let Some(node) = node.upgrade().filter(|node| node.member.lifecycle.is_running()) else { return };
        let now = node.replicas.clock.elapsed();
        let silent = node.member_sessions.silent(now, &node.member.metadata.state());
        for leaving in silent {
            if !put_out(&node, leaving).await {
                break;
            }
        }
    }
}

/// Removes a silent consumer from its group. Returns `false` if the cluster could not decide. Then the next look
/// tries again.
async fn put_out(node: &Node, leave: LeaveGroup) -> bool {
    let (group, consumer) = (leave.group.clone(), leave.consumer.clone());
    match node.member.agreement.reach(Command::LeaveGroup(leave)).await {
        Ok(()) => {
            tracing::info!(%group, %consumer, "a consumer timed out and has left its group");
            true
        }
        // The consumer has left by itself, has sent a sign of life, or has another coordinator now.
        Err(ProposeError::Rejected(_)) => true,
        Err(ProposeError::Unavailable(error)) => {
            tracing::debug!(%group, %consumer, %error, "a silent consumer stays in its group until this is agreed on");
            false
        }
    }
}
