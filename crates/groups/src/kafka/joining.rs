//! The first half of a rebalance: members join, and the group begins a new generation.

use bytes::Bytes;
use liftbridge_auth::Owner;
use liftbridge_coordinator::Ticket;
use liftbridge_kafka_codec::messages::join_group::{JoinGroupResponseMember, Request, Response};
use liftbridge_kafka_codec::{ErrorCode, consumer_protocol};

use super::consumer::Catalog;
use super::group::{Deferred, Group, Joiner, Member, PendingMember, Phase, Step};
use super::owner_budget::{GROUP_RECORD, Held};

/// The most members of one group.
pub(super) const MEMBERS_MAX: usize = 10_000;
/// The most protocols of one member. Clients have one or two, and choosing one compares all with all.
const PROTOCOLS_MAX: usize = 16;
/// The most bytes of a client's name in the id of its member.
const ID_PREFIX_BYTES_MAX: usize = 200;
/// The most bytes that a group's record needs beside its texts, and the same for each member in it.
pub(super) const RECORD_BYTES: usize = 512;
const RECORD_MEMBER_BYTES: usize = 24;
/// From this version on, a new member first gets its id and then joins with it.
pub(super) const ID_FIRST_VERSION: i16 = 4;
/// From this version on, a leader can be told to assign nothing.
const SKIPS_ASSIGNMENT_VERSION: i16 = 9;
/// The answer to a join for which its owner has no room.
pub(super) const NO_ROOM: ErrorCode = ErrorCode::GROUP_MAX_SIZE_REACHED;

impl Group {
    /// The answer goes to `ticket`, now or when the rebalance completes.
    pub(super) fn join(
        &mut self,
        request: &Request,
        joiner: &Joiner,
        catalog: &dyn Catalog,
        ticket: Ticket,
        step: &mut Step<'_>,
    ) {
        if let Err(error_code) = self.try_join(request, joiner, catalog, ticket, step) {
            step.refuse_join(ticket, error_code, &request.member_id);
        }
    }

    fn try_join(
        &mut self,
        request: &Request,
        joiner: &Joiner,
        catalog: &dyn Catalog,
        ticket: Ticket,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        if !step.rules.session_timeouts_ms.contains(&request.session_timeout_ms) {
            return Err(ErrorCode::INVALID_SESSION_TIMEOUT);
        }
        if !self.shares_a_protocol_with(request) {
            return Err(ErrorCode::INCONSISTENT_GROUP_PROTOCOL);
        }
        if !self.fits_into_a_record_with(request, joiner, step) {
            step.room.refusal = Some(&GROUP_RECORD);
            return Err(ErrorCode::GROUP_MAX_SIZE_REACHED);
        }
        let (instance_id, member) = (request.group_instance_id.as_deref(), new_member(request, joiner, ticket, step));
        if !self.consumers.members.is_empty() {
            let response = self.join_mixed(request, joiner, &member, catalog, step)?;
            step.effects.answers.push((ticket, Deferred::Join(response)));
            return Ok(());
        }
        if self.consumers.is_used {
            self.become_classic(step);
        }
        let id = &request.member_id;
        if !id.is_empty() {
            let Some(promise) = self.promised.get(id).filter(|_| instance_id.is_none()) else {
                return self.rejoin(id, member, step);
            };
            return self.add(id.clone(), member, &promise.held.clone(), request, step);
        }
        let id = new_id(request, joiner);
        if let Some(former) = instance_id.and_then(|instance| self.instances.get(instance)).cloned() {
            let before = self.members.get(&former).map(|it| it.held(&former)).unwrap_or_default();
            let member = with_room(&id, member, &before, step)?;
            self.replace(&former, (id, member), joiner, step);
        } else if self.members.len() + self.promised.len() >= MEMBERS_MAX {
            return Err(ErrorCode::GROUP_MAX_SIZE_REACHED);
        } else if instance_id.is_none() && joiner.version >= ID_FIRST_VERSION {
            let itself = self.room_for_itself(&self.protocol_type, &mut step.room).ok_or(NO_ROOM)?;
            let held = step.room.resize(&Held::default(), member.held(&id).bytes).ok_or(NO_ROOM)?;
            // A client that gives up now leaves no member for which rebalances would wait.
            step.refuse_join(ticket, ErrorCode::MEMBER_ID_REQUIRED, &id);
            self.promised.insert(id, PendingMember { end: step.now + i64::from(request.session_timeout_ms), held });
            (self.owner, self.used_at) = (itself.owner, step.now);
        } else {
            self.add(id, member, &Held::default(), request, step)?;
        }
        Ok(())
    }

    /// The members without the one that sends this request.
    fn others<'a>(&'a self, request: &'a Request) -> impl Iterator<Item = (&'a String, &'a Member)> {
        self.members.iter().filter(|(id, it)| {
            **id != request.member_id && (it.instance_id.is_none() || it.instance_id != request.group_instance_id)
        })
    }

    /// Whether the members fit into the group's record, whichever protocol is chosen. Their assignments come later.
    fn fits_into_a_record_with(&self, request: &Request, joiner: &Joiner, step: &Step<'_>) -> bool {
        let owner_bytes = |owner: Option<&Owner>| owner.map_or(0, |owner| owner.as_str().len());
        let of_other = |(id, it): (&String, &Member)| {
            let names = id.len() + it.instance_id.as_ref().map_or(0, String::len) + it.client_id.len() + it.host.len();
            let metadata = it.protocols.iter().map(|(_, metadata)| metadata.len()).max().unwrap_or(0);
            RECORD_MEMBER_BYTES + names + owner_bytes(it.owner.as_ref()) + metadata
        };
        let instance_bytes = request.group_instance_id.as_ref().map_or(0, String::len);
        let names = instance_bytes + joiner.client_id.len() + joiner.host.len() + owner_bytes(joiner.owner.as_ref());
        let protocol = request.protocols.iter().map(|it| it.name.len() + it.metadata.len()).max().unwrap_or(0);
        let own = RECORD_BYTES + self.id.len() + request.protocol_type.len() + names + protocol;
        own + self.others(request).map(of_other).sum::<usize>() <= step.rules.record_bytes_max
    }

    fn shares_a_protocol_with(&self, request: &Request) -> bool {
        let is_common = |name: &str| self.others(request).all(|(_, member)| member.metadata(Some(name)).is_some());
        !request.protocol_type.is_empty()
            && (self.members.is_empty() || self.protocol_type == request.protocol_type)
            && request.protocols.len() <= PROTOCOLS_MAX
            && request.protocols.iter().any(|protocol| is_common(&protocol.name))
    }

    /// `before` is the memory that was taken for the member when it got its id.
    fn add(
        &mut self,
        id: String,
        member: Member,
        before: &Held,
        request: &Request,
        step: &mut Step<'_>,
    ) -> Result<(), ErrorCode> {
        let itself = self.room_for_itself(&request.protocol_type, &mut step.room).ok_or(NO_ROOM)?;
        let member = with_room(&id, member, before, step)?;
        self.owner = itself.owner;
        self.promised.remove(&id);
        self.protocol_type.clone_from(&request.protocol_type);
        self.instances.extend(member.instance_id.clone().map(|instance| (instance, id.clone())));
        self.members.insert(id, member);
        // Processes that start together should share one rebalance.
        if step.rules.first_rebalance_delay_ms > 0 && (self.phase == Phase::Empty || self.gathers_until.is_some()) {
            self.gathers_until = Some(step.now + step.rules.first_rebalance_delay_ms);
        }
        self.rebalance(step);
        Ok(())
    }

    fn rejoin(&mut self, id: &str, mut member: Member, step: &mut Step<'_>) -> Result<(), ErrorCode> {
        let (phase, is_leader) = (self.phase, self.leader.as_deref() == Some(id));
        let known = self.member(id, member.instance_id.as_deref())?;
        // The leader of a stable group joins when it has seen new partitions. The others have missed their answer.
        let keeps_generation = phase == Phase::CompletingRebalance || (phase == Phase::Stable && !is_leader);
        if keeps_generation && known.protocols == member.protocols {
            known.heard_at = step.now;
            step.effects.answers.extend(member.joining.map(|ticket| (ticket, Deferred::Join(self.joined(id)))));
            return Ok(());
        }
        member.instance_id.clone_from(&known.instance_id);
        let member = with_room(id, member, &known.held(id), step)?;
        known.refuse(id, ErrorCode::REBALANCE_IN_PROGRESS, step);
        *known = member;
        self.rebalance(step);
        Ok(())
    }

    /// A new process of a static member takes the place of the former one. With the same subscription, it gets that
    /// one's partitions without a rebalance.
    fn replace(&mut self, former_id: &str, (id, mut member): (String, Member), joiner: &Joiner, step: &mut Step<'_>) {
        let mut former = self.members.remove(former_id).unwrap_or_default();
        former.refuse(former_id, ErrorCode::FENCED_INSTANCE_ID, step);
        let former_leader = self.leader.clone().unwrap_or_default();
        if former_leader == former_id {
            self.leader = Some(id.clone());
        }
        let topics =
            |member: &Member| member.metadata(self.protocol.as_deref()).map(consumer_protocol::subscribed_topics);
        let wants_the_same =
            self.protocol_type != consumer_protocol::PROTOCOL_TYPE || topics(&former) == topics(&member);
        member.assignment = former.assignment;
        self.instances.extend(member.instance_id.clone().map(|instance| (instance, id.clone())));
        self.members.insert(id.clone(), member);
        if self.phase != Phase::Stable || !wants_the_same || self.chosen_protocol() != self.protocol {
            return self.rebalance(step);
        }
        self.store(step);
        let joined = self.joined(&id);
        let response = match joiner.version >= SKIPS_ASSIGNMENT_VERSION {
            true => Response { skip_assignment: joined.leader == id, ..joined },
            // An older client that learned that it leads would assign partitions, and no member would get them.
            false => Response { leader: former_leader, members: Vec::new(), ..joined },
        };
        let ticket = self.members.get_mut(&id).and_then(|member| member.joining.take());
        step.effects.answers.extend(ticket.map(|ticket| (ticket, Deferred::Join(response))));
    }

    /// Begins a rebalance unless one is under way, and completes it if all members have joined.
    pub(super) fn rebalance(&mut self, step: &mut Step<'_>) {
        if self.phase != Phase::PreparingRebalance {
            for member in self.members.values_mut() {
                if let Some(ticket) = member.syncing.take() {
                    member.heard_at = step.now;
                    step.refuse_sync(ticket, ErrorCode::REBALANCE_IN_PROGRESS);
                }
            }
            self.phase = Phase::PreparingRebalance;
            self.begin_waiting(step);
        }
        self.complete_join_if_due(step);
    }

    fn begin_waiting(&mut self, step: &Step<'_>) {
        let timeout = self.members.values().map(|member| member.rebalance_timeout_ms).max().unwrap_or_default();
        self.phase_end = Some(step.now + i64::from(timeout.max(1)));
    }

    pub(super) fn complete_join_if_due(&mut self, step: &mut Step<'_>) {
        let have_all_joined =
            || self.promised.is_empty() && self.members.values().all(|member| member.joining.is_some());
        let is_late = self.phase_end.is_some_and(|end| end <= step.now);
        let is_due = is_late || self.members.is_empty() || (self.gathers_until.is_none() && have_all_joined());
        if self.phase != Phase::PreparingRebalance || !is_due {
            return;
        }
        self.gathers_until = None;
        // Static members stay until their session ends.
        self.remove_where(step, |member| member.joining.is_none() && member.instance_id.is_none());
        let joined = |id: &&String| self.members.get(*id).is_some_and(|member| member.joining.is_some());
        let leader = self.leader.iter().chain(self.members.keys()).find(joined).cloned();
        if leader.is_none() && !self.members.is_empty() {
            return self.begin_waiting(step);
        }
        (self.generation, self.leader) = (self.generation.checked_add(1).unwrap_or(1), leader);
        self.protocol = self.chosen_protocol();
        if self.members.is_empty() {
            (self.phase, self.phase_end, self.assignments_held) = (Phase::Empty, None, Held::default());
            return self.store(step);
        }
        self.phase = Phase::CompletingRebalance;
        self.begin_waiting(step);
        let mut waiting = Vec::new();
        for (id, member) in &mut self.members {
            (member.assignment, member.owes_sync) = (Bytes::new(), true);
            if let Some(ticket) = member.joining.take() {
                member.heard_at = step.now;
                waiting.push((ticket, id.clone()));
            }
        }
        step.effects.answers.extend(waiting.into_iter().map(|(ticket, id)| (ticket, Deferred::Join(self.joined(&id)))));
    }

    /// Of the protocols that all members have, the one that most of them prefer.
    pub(super) fn chosen_protocol(&self) -> Option<String> {
        let names = self.members.values().next()?.protocols.iter().map(|(name, _)| name);
        let common =
            Vec::from_iter(names.filter(|name| self.members.values().all(|it| it.metadata(Some(name)).is_some())));
        let preferred =
            |member: &'_ Member| member.protocols.iter().find_map(|(name, _)| common.iter().position(|it| *it == name));
        let votes = |at: &usize| self.members.values().filter(|member| preferred(member) == Some(*at)).count();
        common.get((0..common.len()).rev().max_by_key(votes)?).map(|name| (*name).clone())
    }

    /// The answer for a member of the present generation. Only the leader learns of the others.
    fn joined(&self, id: &str) -> Response {
        let listed = |(id, member): (&String, &Member)| JoinGroupResponseMember {
            member_id: id.clone(),
            group_instance_id: member.instance_id.clone(),
            metadata: member.metadata(self.protocol.as_deref()).cloned().unwrap_or_default(),
        };
        let leader = self.leader.clone().unwrap_or_default();
        Response {
            generation_id: self.generation,
            protocol_type: Some(self.protocol_type.clone()),
            protocol_name: Some(self.protocol.clone().unwrap_or_default()),
            members: if leader == id { self.members.iter().map(listed).collect() } else { Vec::new() },
            leader,
            member_id: id.to_owned(),
            ..Response::default()
        }
    }
}

pub(super) fn new_id(request: &Request, joiner: &Joiner) -> String {
    let name = request.group_instance_id.as_ref().unwrap_or(&joiner.client_id);
    format!("{}-{}", &name[..name.floor_char_boundary(ID_PREFIX_BYTES_MAX)], joiner.unique)
}

/// The member with its owner, if that has room for what the member needs more than `before`.
fn with_room(id: &str, member: Member, before: &Held, step: &mut Step<'_>) -> Result<Member, ErrorCode> {
    let Held { owner, .. } = step.room.resize(before, member.held(id).bytes).ok_or(NO_ROOM)?;
    Ok(Member { owner, ..member })
}

fn new_member(request: &Request, joiner: &Joiner, ticket: Ticket, step: &Step<'_>) -> Member {
    // Copies, because a slice would keep the whole frame in memory.
    let protocols = request.protocols.iter().map(|it| (it.name.clone(), Bytes::copy_from_slice(&it.metadata)));
    Member {
        instance_id: request.group_instance_id.clone(),
        client_id: joiner.client_id.clone(),
        host: joiner.host.clone(),
        session_timeout_ms: request.session_timeout_ms,
        // Version 0 has only one timeout.
        rebalance_timeout_ms: if joiner.version == 0 {
            request.session_timeout_ms
        } else {
            request.rebalance_timeout_ms
        },
        protocols: protocols.collect(),
        heard_at: step.now,
        joining: Some(ticket),
        ..Member::default()
    }
}
