//! The second half of a rebalance: the leader hands in the assignments, and each member gets its own.

use bytes::Bytes;
use liftbridge_coordinator::Ticket;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::sync_group::{Request, Response};

use super::group::{Deferred, Group, Phase, Step};

impl Group {
    /// The answer goes to `ticket`, now or when the leader has assigned the partitions.
    pub(super) fn sync(&mut self, request: &Request, ticket: Ticket, step: &mut Step<'_>) {
        if let Err(error_code) = self.try_sync(request, ticket, step) {
            step.refuse_sync(ticket, error_code);
        }
    }

    fn try_sync(&mut self, request: &Request, ticket: Ticket, step: &mut Step<'_>) -> Result<(), ErrorCode> {
        if self.consumers.is_used {
            let response = self.sync_mixed(request, step)?;
            step.effects.answers.push((ticket, Deferred::Sync(response)));
            return Ok(());
        }
        let named = (request.member_id.as_str(), request.group_instance_id.as_deref());
        self.hear(named, request.generation_id, step.now)?;
        let has_other_type = request.protocol_type.as_ref().is_some_and(|it| *it != self.protocol_type);
        if has_other_type || (request.protocol_name.is_some() && request.protocol_name != self.protocol) {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        if self.phase == Phase::PreparingRebalance {
            return Err(ErrorCode::REBALANCE_IN_PROGRESS);
        }
        let assigns = self.phase == Phase::CompletingRebalance && self.leader.as_deref() == Some(named.0);
        if assigns {
            let known = request.assignments.iter().filter(|it| self.members.contains_key(&it.member_id));
            let held = step.room.resize(&self.assignments_held, known.map(|it| it.assignment.len()).sum());
            self.assignments_held = held.ok_or(ErrorCode::GROUP_MAX_SIZE_REACHED)?;
        }
        let member = self.member(named.0, named.1)?;
        member.refuse(named.0, ErrorCode::REBALANCE_IN_PROGRESS, step);
        (member.syncing, member.owes_sync) = (Some(ticket), false);
        if assigns {
            for assigned in &request.assignments {
                if let Some(member) = self.members.get_mut(&assigned.member_id) {
                    member.assignment = Bytes::copy_from_slice(&assigned.assignment);
                }
            }
            self.phase = Phase::Stable;
            self.store(step);
        }
        if self.phase == Phase::Stable {
            self.hand_out(step);
        }
        Ok(())
    }

    fn hand_out(&mut self, step: &mut Step<'_>) {
        for member in self.members.values_mut() {
            let Some(ticket) = member.syncing.take() else { continue };
            member.heard_at = step.now;
            let (protocol_type, protocol_name) = (Some(self.protocol_type.clone()), self.protocol.clone());
            let response =
                Response { protocol_type, protocol_name, assignment: member.assignment.clone(), ..Response::default() };
            step.effects.answers.push((ticket, Deferred::Sync(response)));
        }
    }
}
