//! Restores MQTT's sessions and retained messages, with the streams of their topics.

use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::join_all;
use liftbridge_mqtt_state::{
    MqttAnswer, MqttError, OpenSession, PartitionKey, PartitionOffset, Retained, RetainedRequest, SessionRequest,
    SessionState, Sessions,
};

use super::plan::Plan;
use super::queues::Restored;
use crate::broker::MqttCalls;

/// So many entries are on their way at once.
const STORED_TOGETHER: usize = 256;

#[derive(Clone)]
struct StoredSession {
    opened: OpenSession,
    state: SessionState,
}

impl MqttCalls<'_> {
    /// Takes the tables of the old cluster, one for each partition. Returns a note for the operator.
    pub(super) async fn restore(
        self,
        plan: &Plan,
        streams: &Restored<'_>,
        sessions: &[Sessions],
        retained: &[Retained],
    ) -> Result<Option<String>, MqttError> {
        // Under another name, a stream has other topics or none.
        let mut streams = streams.clone();
        streams.retain(|name, (planned, _)| planned.stream.definition.name.as_str() == *name);
        let sessions = sessions.iter().flat_map(Sessions::all);
        let mut sessions =
            Vec::from_iter(sessions.map(|it| StoredSession { opened: it.opened().clone(), state: it.state() }));
        cut_to_epochs(plan, &streams, &mut sessions).await?;
        let sessions = sessions_for(plan, &streams, sessions);
        let old_names = BTreeSet::from_iter(plan.catalogue.streams.iter().map(|it| it.definition.name.as_str()));
        let now = self.now().as_nanos() / 1_000_000;
        let retained = Vec::from_iter(retained.iter().flat_map(|table| table.messages_at(now)).filter(|routed| {
            let stream = routed.streams.find(&routed.message.topic, |name| old_names.get(name));
            stream.is_some_and(|name| streams.contains_key(name))
        }));
        if sessions.is_empty() && retained.is_empty() {
            return Ok(None);
        }
        self.make_tables().await?;
        let mut left_out = 0;
        for some in sessions.chunks(STORED_TOGETHER) {
            let calls = some.iter().cloned().map(|StoredSession { opened, state }| {
                self.ask_sessions(opened.key.partition(), SessionRequest::Restore(opened, state))
            });
            left_out += count_without_room(join_all(Vec::from_iter(calls)).await)?;
        }
        for some in retained.chunks(STORED_TOGETHER) {
            let calls = some.iter().cloned().map(|routed| self.ask_retained(RetainedRequest::Restore(routed)));
            left_out += count_without_room(join_all(Vec::from_iter(calls)).await)?;
        }
        Ok((left_out > 0).then(|| format!("{left_out} MQTT sessions and retained messages do not fit their tables")))
    }
}

/// A session learns that a log has lost its end only while it is connected. The restored log has no epochs to tell by.
async fn cut_to_epochs(plan: &Plan, streams: &Restored<'_>, sessions: &mut [StoredSession]) -> Result<(), MqttError> {
    let by_old_id = BTreeMap::from_iter(streams.values().map(|(planned, _)| (planned.stream.id, &planned.stream)));
    let mut ends = BTreeMap::new();
    for StoredSession { state, .. } in sessions {
        for (partition, epoch) in std::mem::take(&mut state.epochs) {
            let pointer =
                by_old_id.get(&partition.stream).and_then(|it| it.pointers.get(partition.partition.get() as usize));
            let Some(pointer) = pointer else { continue };
            let offset = match ends.entry((partition, epoch)) {
                Entry::Occupied(known) => *known.get(),
                Entry::Vacant(unknown) => {
                    let end = plan.archives.end_of_epoch(pointer, epoch, pointer.end).await;
                    *unknown.insert(end.map_err(MqttError::unavailable)?)
                }
            };
            state.cut_at(PartitionOffset { partition, offset });
        }
    }
    Ok(())
}

/// The sessions that read a restored stream, under its new id. A restore of all streams has all sessions.
fn sessions_for(plan: &Plan, streams: &Restored<'_>, mut sessions: Vec<StoredSession>) -> Vec<StoredSession> {
    let by_old_id = BTreeMap::from_iter(streams.values().map(|restored| (restored.0.stream.id, restored)));
    let end_of = |key: PartitionKey| {
        let (planned, id) = by_old_id.get(&key.stream)?;
        let end = planned.stream.pointers.get(key.partition.get() as usize)?.end;
        Some(PartitionOffset { partition: PartitionKey { stream: *id, ..key }, offset: end })
    };
    let restored_queues =
        plan.catalogue.queues.iter().filter(|it| it.streams.keys().any(|it| streams.contains_key(it.as_str())));
    let shares = BTreeSet::from_iter(restored_queues.map(|queue| queue.name.as_str()));
    sessions.retain_mut(|StoredSession { opened, state }| {
        state.cut_to(end_of);
        // The restored log may lack the messages that they stand for.
        state.unreleased = Default::default();
        let is_member = state.subscriptions.iter().any(|(filter, _)| shares.contains(filter.as_str()));
        opened.expiry_seconds > 0 && (plan.restores_rights() || is_member || !state.positions.is_empty())
    });
    sessions
}

fn count_without_room(answers: Vec<Result<MqttAnswer, MqttError>>) -> Result<usize, MqttError> {
    let failures = answers.into_iter().filter_map(Result::err);
    failures.map(|error| if matches!(error, MqttError::Full(_)) { Ok(1) } else { Err(error) }).sum()
}
