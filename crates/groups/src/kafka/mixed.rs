//! Classic members in a group of the type `consumer`. No member leads, and no request waits: `JoinGroup` reports the
//! member's partitions, `SyncGroup` returns its next ones, and `Heartbeat` says when it has to join again.

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::consumer_protocol::{PROTOCOL_TYPE, assignment_of};
use liftbridge_kafka_codec::messages::{heartbeat, join_group, sync_group};

use super::consumer::{Catalog, Consumer, visible_topics};
use super::converting::Translated;
use super::group::{Group, Joiner, Member, Step};
use super::joining::{ID_FIRST_VERSION, new_id};
use super::record::Profile;

impl Group {
    pub(super) fn join_mixed(
        &mut self,
        request: &join_group::Request,
        joiner: &Joiner,
        member: &Member,
        catalog: &dyn Catalog,
        step: &mut Step<'_>,
    ) -> Result<join_group::Response, ErrorCode> {
        let (is_new, instance_id) = (request.member_id.is_empty(), request.group_instance_id.as_deref());
        let member_id = if is_new { new_id(request, joiner) } else { request.member_id.clone() };
        let known = match instance_id {
            Some(_) if is_new => self.consumers.of_instance(instance_id),
            Some(_) => Some(self.consumers.find(&member_id, instance_id)?),
            None => self.consumers.with_id(&member_id),
        };
        let slot = known.map_or_else(|| self.consumers.free_slot(), |member| member.slot);
        // The group may become classic again, and needs a common protocol then.
        let others = || self.consumers.members.values().filter(|it| it.slot != slot && it.profile.is_classic());
        let is_common = |name: &str| others().all(|other| other.profile.protocols.iter().any(|it| it.name == name));
        let fits = request.protocol_type == PROTOCOL_TYPE && request.protocols.iter().any(|it| is_common(&it.name));
        let translated = member.translate(&member_id, catalog).filter(|_| fits);
        let Translated { mut profile, owns } = translated.ok_or(ErrorCode::INCONSISTENT_GROUP_PROTOCOL)?;
        let (protocol_type, protocol_name) = (Some(PROTOCOL_TYPE.to_owned()), protocol_of(&profile));
        let response = join_group::Response { member_id, protocol_type, protocol_name, ..Default::default() };
        if is_new && instance_id.is_none() && joiner.version >= ID_FIRST_VERSION {
            return Ok(join_group::Response { error_code: ErrorCode::MEMBER_ID_REQUIRED, ..response });
        }
        profile.topics.retain(|topic| catalog.is_visible(&topic.name));
        self.advance(slot, profile, Some(&owns), step)?;
        Ok(join_group::Response { generation_id: self.consumers.at(slot).epoch, ..response })
    }

    pub(super) fn sync_mixed(
        &mut self,
        request: &sync_group::Request,
        step: &Step<'_>,
    ) -> Result<sync_group::Response, ErrorCode> {
        let member =
            self.hear_mixed(&request.member_id, request.group_instance_id.as_deref(), request.generation_id, step)?;
        Ok(sync_group::Response {
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            // The member may have joined while the group was classic, with another of its protocols.
            protocol_name: request.protocol_name.clone().or_else(|| protocol_of(&member.profile)),
            assignment: assignment_of(member.named_partitions()),
            ..Default::default()
        })
    }

    pub(super) fn heartbeat_mixed(
        &mut self,
        request: &heartbeat::Request,
        catalog: &dyn Catalog,
        step: &Step<'_>,
    ) -> Result<(), ErrorCode> {
        let epoch = self.generation;
        let member =
            self.hear_mixed(&request.member_id, request.group_instance_id.as_deref(), request.generation_id, step)?;
        let knows_topics = visible_topics(&member.profile.names, catalog) == member.profile.topics;
        let slot = member.slot;
        if knows_topics
            && member.epoch == epoch
            && member.revoking.is_empty()
            && self.consumers.free_for(slot).is_empty()
        {
            self.consumers.at(slot).awaited_since = None;
            return Ok(());
        }
        self.consumers.at(slot).awaited_since.get_or_insert(step.now);
        Err(ErrorCode::REBALANCE_IN_PROGRESS)
    }

    /// An administrator may remove a member of either protocol, and names a static one by its instance alone.
    pub(super) fn leave_mixed(
        &mut self,
        id: &str,
        instance_id: Option<&str>,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        let of_instance = self.consumers.of_instance(instance_id).filter(|_| id.is_empty());
        let slot = of_instance.map_or_else(|| self.consumers.find(id, instance_id), Ok)?.slot;
        self.remove_consumers(step, |member| member.slot == slot);
        Ok(())
    }

    fn hear_mixed(
        &mut self,
        id: &str,
        instance_id: Option<&str>,
        generation: i32,
        step: &Step<'_>,
    ) -> Result<&Consumer, ErrorCode> {
        let slot = self.consumers.find(id, instance_id)?.slot;
        let member =
            Some(self.consumers.at(slot)).filter(|it| it.profile.is_classic()).ok_or(ErrorCode::UNKNOWN_MEMBER_ID)?;
        member.check_epoch(generation)?;
        member.heard_at = step.now;
        Ok(member)
    }
}

fn protocol_of(profile: &Profile) -> Option<String> {
    profile.protocols.first().map(|protocol| protocol.name.clone())
}
