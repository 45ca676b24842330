//! A running group changes its type, so that its members can change their protocol one by one.
//!
//! The record of the epoch decides the type. It is written after the records of the members, and is deleted after the
//! classic record is written. So a change that is written in part leaves one whole form of the group.

use std::collections::BTreeSet;

use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::consumer_protocol::{self, PROTOCOL_TYPE};

use super::consumer::{Catalog, Consumer, Partition};
use super::group::{Group, Member, Phase, Step};
use super::record::{GroupRecord, Profile, Protocol};

/// The assignors whose members can do without their user data. Others, such as Kafka Streams, need their leader.
const PLAIN_PROTOCOLS: [&str; 4] = ["range", "roundrobin", "sticky", "cooperative-sticky"];

/// A classic member, as a group of the type `consumer` needs it.
pub(super) struct Translated {
    pub(super) profile: Profile,
    /// The partitions that it may be reading: those that it had when it joined, and those that it got since.
    pub(super) owns: BTreeSet<Partition>,
}

impl Member {
    /// `None` if the coordinator cannot assign partitions to it.
    pub(super) fn translate(&self, id: &str, catalog: &dyn Catalog) -> Option<Translated> {
        let (protocol, metadata) = self.protocols.first()?;
        let subscription = consumer_protocol::full_subscription(metadata)
            .filter(|it| it.user_data.is_empty() || PLAIN_PROTOCOLS.contains(&protocol.as_str()))?;
        let (reported, mut owns) =
            (subscription.owned_partitions.into_iter().map(|it| (it.name, it.partitions)), BTreeSet::new());
        for (name, numbers) in reported.chain(consumer_protocol::assigned_partitions(&self.assignment)) {
            let Some(topic) = catalog.find(&name) else { continue };
            let numbers = numbers.into_iter().filter(|number| (0..topic.partition_count).contains(number));
            owns.extend(numbers.map(|number| Partition { stream_id: topic.stream_id, number }));
        }
        let names = BTreeSet::from_iter(subscription.topics);
        let profile = Profile {
            id: id.to_owned(),
            instance_id: self.instance_id.clone(),
            client_id: self.client_id.clone(),
            host: self.host.clone(),
            rebalance_timeout_ms: self.rebalance_timeout_ms,
            topics: names.iter().filter_map(|name| catalog.find(name)).collect(),
            names: names.into_iter().collect(),
            session_timeout_ms: self.session_timeout_ms,
            protocols: self.protocols.iter().cloned().map(|(name, metadata)| Protocol { name, metadata }).collect(),
            ..Profile::default()
        };
        Some(Translated { profile, owns })
    }
}

impl Group {
    /// Prepares [`Self::become_consumer_group`]. The classic members stay as they are.
    pub(super) fn copy_classic_members(&mut self, catalog: &dyn Catalog, step: &mut Step<'_>) -> Result<(), ErrorCode> {
        for (slot, (id, member)) in (0..).zip(&self.members) {
            let translated = member.translate(id, catalog).filter(|_| self.protocol_type == PROTOCOL_TYPE);
            let Translated { profile, owns } = translated.ok_or(ErrorCode::GROUP_ID_NOT_FOUND)?;
            let (epoch, held) = (self.generation, member.held(id));
            let assigned = owns.into_iter().map(|partition| (partition, epoch)).collect();
            self.consumers.members.insert(slot, Consumer { slot, epoch, assigned, held, ..Consumer::default() });
            self.consumers.at(slot).held = self.room_for_consumer(slot, &profile, step)?;
            self.consumers.at(slot).profile = profile;
        }
        Ok(())
    }

    /// The caller writes the epoch next.
    pub(super) fn become_consumer_group(&mut self, step: &mut Step<'_>) {
        self.drop_classic_state(step);
        self.consumers.is_used = true;
        self.consumers.take_over(step.now);
        self.consumers.members.keys().for_each(|slot| self.write_consumer(*slot, step));
    }

    pub(super) fn drop_classic_state(&mut self, step: &mut Step<'_>) {
        for (id, mut member) in std::mem::take(&mut self.members) {
            member.refuse(&id, ErrorCode::REBALANCE_IN_PROGRESS, step);
        }
        (self.instances, self.promised, self.phase_end, self.gathers_until) = Default::default();
        (self.protocol_type, self.protocol, self.leader) = (PROTOCOL_TYPE.to_owned(), None, None);
    }

    /// Waits until the group is stable: a classic group has one generation, and would refuse commits of older epochs.
    pub(super) fn maybe_become_classic(&mut self, step: &mut Step<'_>) {
        let are_all_classic = || self.consumers.members.values().all(|member| member.profile.is_classic());
        if self.consumers.is_used && self.phase == Phase::Stable && are_all_classic() {
            self.become_classic(step);
            // A classic group needs a member that knows that it leads, and watches the topics.
            self.rebalance(step);
        }
    }

    /// The group is empty, or stable with only classic members.
    pub(super) fn become_classic(&mut self, step: &mut Step<'_>) {
        for consumer in self.consumers.members.values() {
            let profile = consumer.profile.clone();
            self.instances.extend(profile.instance_id.clone().map(|instance| (instance, profile.id.clone())));
            let member = Member {
                instance_id: profile.instance_id,
                client_id: profile.client_id,
                host: profile.host,
                session_timeout_ms: profile.session_timeout_ms,
                rebalance_timeout_ms: profile.rebalance_timeout_ms,
                protocols: profile.protocols.into_iter().map(|it| (it.name, it.metadata)).collect(),
                assignment: consumer_protocol::assignment_of(consumer.named_partitions()),
                heard_at: consumer.heard_at,
                owner: consumer.held.owner.clone(),
                ..Member::default()
            };
            self.members.insert(profile.id, member);
        }
        (self.protocol, self.leader) = (self.chosen_protocol(), self.members.keys().next().cloned());
        self.store(step);
        step.effects.records.push(GroupRecord::Epoch(self.id.clone(), None).encode());
        self.consumers.is_used = false;
        self.forget_consumers(step, |_| true);
    }
}
