//! Lists what needs attention. Each server names what only it knows: its disk, the links that it runs, and the queues
//! that it keeps. The asking server adds the groups, whose positions are spread, and leaves out what its client may not
//! see.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_auth::{Action, Authorized};
use liftbridge_boxed::boxed;
use liftbridge_types::{BRIDGE_GROUP_PREFIX, StreamName};

use crate::admin::{ClusterHealth, TroubledPage};
use crate::attention::{
    Attention, AttentionItem, AttentionKind, BEHIND_AFTER, ReaderState, disk_complaint, rough_time,
};
use crate::broker::AdminCalls;
use crate::links::LINKS_NEED_ATTENTION;
use crate::reports::{GroupLag, ReportTopic, ServerReport};
use crate::samples::{Reader, Reading};
use crate::tables::TABLES_WAIT;
use crate::viewer::Viewer;

/// A group in the streams that the viewer may see.
#[derive(Default)]
struct Group {
    state: ReaderState,
    has_advanced: bool,
    /// The stream of the message that has waited longest.
    slowest_stream: Option<StreamName>,
}

impl Group {
    fn add(&mut self, lag: &GroupLag, missed: u64) {
        let state = &mut self.state;
        state.waiting = state.waiting.saturating_add(lag.known_messages().unwrap_or(0));
        state.is_beyond_end |= lag.is_beyond_end;
        state.missed = state.missed.saturating_add(missed);
        if lag.known_messages() != Some(0) && (lag.behind_for > state.waited || self.slowest_stream.is_none()) {
            state.waited = lag.behind_for;
            self.slowest_stream = Some(lag.stream.clone());
        }
    }
}

impl AdminCalls<'_> {
    /// What needs attention, as far as the viewer may see it.
    #[boxed]
    pub async fn attention(self, request: &Authorized<()>, viewer: &dyn Viewer) -> Attention {
        let (surveyed, mut items, of_mqtt) = tokio::join!(
            self.survey(request, ReportTopic::Attention),
            self.cluster_attention(request, viewer),
            self.mqtt_attention(request, viewer),
        );
        let is_whole = |it: &ServerReport| !it.lacks_lags && it.attention.as_ref().is_some_and(|it| !it.is_partial);
        let is_partial =
            of_mqtt.is_partial || !surveyed.iter().all(|(_, it)| matches!(it, Ok(Some(it)) if is_whole(it)));
        let reports = Vec::from_iter(surveyed.into_iter().filter_map(|(_, reported)| reported.ok()?));
        items.extend(of_mqtt.items);
        items.extend(self.broker.tables().attention(viewer));
        items.extend(self.group_attention(request, viewer, &reports));
        let is_visible = |item: &AttentionItem| match item.kind {
            AttentionKind::Queue | AttentionKind::DeadLetters => viewer.may_describe(&item.name),
            _ => viewer.may_on_cluster(Action::ClusterStatus),
        };
        // Several servers run the same link.
        let of_servers = BTreeSet::from_iter(reports.into_iter().flat_map(|it| it.attention).flat_map(|it| it.items));
        items.extend(of_servers.into_iter().filter(is_visible));
        // The line of a link says more than that of its server. An older release has only the latter.
        if items.iter().any(|item| item.kind == AttentionKind::Link) {
            items.retain(|item| !item.text.contains(LINKS_NEED_ATTENTION));
        }
        if items.iter().any(|item| item.kind == AttentionKind::Table) {
            items.retain(|item| item.kind != AttentionKind::Server || !item.text.contains(TABLES_WAIT));
        }
        items.sort_by(|one, other| one.kind.cmp(&other.kind).then_with(|| one.name.cmp(&other.name)));
        let count = items.len() as u64;
        items.truncate(Attention::ITEMS_MAX);
        Attention { items, count, is_partial }
    }

    async fn cluster_attention(self, request: &Authorized<()>, viewer: &dyn Viewer) -> Vec<AttentionItem> {
        if !viewer.may_on_cluster(Action::ClusterStatus) {
            return Vec::new();
        }
        let (reports, linked) =
            tokio::join!(self.survey(request, ReportTopic::Server), self.broker.links().status(request));
        let cluster = self.describe_cluster(request, TroubledPage { skipped: 0, count_max: 0 }, |_| false);
        let ClusterHealth { outages, faults, warnings } = self.health_of(&cluster, &reports);
        let lines = outages.into_iter().chain(faults).chain(warnings);
        let mut lags = BTreeMap::new();
        for stream in linked.into_iter().filter(|it| !it.is_degraded && it.lag >= BEHIND_AFTER) {
            let worst = lags.entry(stream.link).or_insert(stream.lag);
            *worst = stream.lag.max(*worst);
        }
        lines
            .chain(lags.iter().map(|(link, lag)| link_item(link, &format!("is {} behind", rough_time(*lag)))))
            .collect()
    }

    async fn mqtt_attention(self, request: &Authorized<()>, viewer: &dyn Viewer) -> Attention {
        if !viewer.may_on_cluster(Action::Diagnose) {
            return Attention::default();
        }
        let Ok(list) = self.broker.mqtt().list_sessions(request, "").await else {
            return Attention { is_partial: true, ..Attention::default() };
        };
        let troubled = Vec::from_iter(list.sessions.iter().filter(|it| it.missed > 0 || it.trouble.is_some()));
        let item = troubled.first().map(|first| {
            // The list has the sessions in trouble first.
            let is_cut = troubled.len() == list.sessions.len() && list.count > troubled.len() as u64;
            let count = format!("{}{}", troubled.len(), if is_cut { " or more" } else { "" });
            let example = &first.key.client_id;
            let text =
                format!("MQTT sessions that have missed messages or cannot read them: {count}, such as `{example}`.");
            AttentionKind::Mqtt.item("", text)
        });
        Attention { items: Vec::from_iter(item), ..Attention::default() }
    }

    fn group_attention(
        self,
        request: &Authorized<()>,
        viewer: &dyn Viewer,
        reports: &[Box<ServerReport>],
    ) -> Vec<AttentionItem> {
        let own = self.broker.groups().describe_groups(request, |_| true, usize::MAX);
        let own = own.iter().filter(|it| it.member_count > 0).map(|it| Reader::Group(it.id.to_string()));
        let of_kafka = reports.iter().flat_map(|report| &report.kafka_groups).filter(|it| it.member_count > 0);
        let with_members = BTreeSet::from_iter(own.chain(of_kafka.map(|it| Reader::KafkaGroup(it.id.clone()))));

        let mut groups = BTreeMap::<Reader, Group>::new();
        let is_listed = |lag: &&GroupLag| {
            let is_unusual = lag.known_messages() != Some(0) || self.missed_offsets(lag) > 0;
            is_unusual && !(lag.is_kafka && lag.group.starts_with(BRIDGE_GROUP_PREFIX))
        };
        let lags = reports.iter().flat_map(|report| &report.lags).filter(is_listed);
        for lag in lags.filter(|lag| viewer.may_describe(&lag.group) && viewer.sees_stream(lag.stream.as_str())) {
            let reader = Reader::group(&lag.group, lag.is_kafka);
            // A member may have begun at the end, and commits nothing until it gets a message.
            if lag.position.is_none() && with_members.contains(&reader) {
                continue;
            }
            let group = groups.entry(reader.clone()).or_default();
            group.add(lag, self.missed_offsets(lag));
            let stream = self.node.replicas.streams.get(lag.stream.as_str());
            let reading = stream.map(|stream| Reading { stream: stream.id, reader });
            group.has_advanced |=
                reading.is_some_and(|it| self.node.histories.charts.lock().has_advanced(&it, lag.behind_for));
        }
        let item = |(reader, Group { state, has_advanced, slowest_stream }): (Reader, Group)| {
            let is_deserted = !has_advanced && !with_members.contains(&reader);
            let complaint = ReaderState { is_deserted, ..state }.complaint("members")?;
            let (kind, title) = match reader {
                Reader::KafkaGroup(_) => (AttentionKind::KafkaGroup, "Kafka group"),
                Reader::Group(_) | Reader::Queue(_) => (AttentionKind::Group, "Group"),
            };
            let stream = slowest_stream.filter(|_| !is_deserted && state.waited >= BEHIND_AFTER);
            let place = stream.map(|stream| format!(", the oldest in `{stream}`")).unwrap_or_default();
            Some(kind.item(reader.name(), format!("{title} `{}` {complaint}{place}.", reader.name())))
        };
        groups.into_iter().filter_map(item).collect()
    }

    /// A single offset does not count: a group that has read all of a transaction stands before its marker.
    fn missed_offsets(self, lag: &GroupLag) -> u64 {
        let removed = lag.position.map(|position| position..lag.start).filter(|offsets| !offsets.is_empty());
        let count = removed.map(|offsets| self.node.count_of(lag.stream.as_str(), lag.partition, &offsets));
        count.filter(|count| *count > 1).unwrap_or(0)
    }

    /// What only this server knows.
    pub(super) async fn attention_here(self) -> Attention {
        let mut attention = self.broker.queues().attention().await;
        attention.items.extend(self.disk_attention());
        attention.items.extend(self.link_attention());
        Attention { count: attention.items.len() as u64, ..attention }
    }

    fn disk_attention(self) -> Option<AttentionItem> {
        let replicas = &self.node.replicas;
        let free_bytes = replicas.volume.free_bytes()?;
        let until_full = self.node.histories.disk.lock().time_until_full(replicas.clock.elapsed(), free_bytes);
        let complaint = disk_complaint(free_bytes, replicas.volume.size_bytes()?, until_full)?;
        let id = self.broker.id();
        Some(AttentionKind::Disk.item(id, format!("The disk of server {id} {complaint}.")))
    }

    fn link_attention(self) -> BTreeSet<AttentionItem> {
        let Some(service) = self.node.link_service() else { return BTreeSet::new() };
        let mut items = BTreeSet::new();
        for degraded in service.degraded_links() {
            items.insert(match degraded.link.as_str() {
                "" => AttentionKind::Link.item("", "A stream has no link to its source.".to_owned()),
                link => link_item(link, &format!("needs an operator: it is in the state `{}`", degraded.state)),
            });
        }
        let is_not_ready =
            |it: &&crate::FailoverReadiness| it.can_switch == Some(false) || it.can_take_over == Some(false);
        for readiness in service.failover_readiness().iter().filter(is_not_ready) {
            items.insert(link_item(&readiness.link, "is not ready for a failover: `links check` says why"));
        }
        items
    }
}

/// It names no stream, because the viewer may not see all.
fn link_item(link: &str, complaint: &str) -> AttentionItem {
    AttentionKind::Link.item(link, format!("Link `{link}` {complaint}."))
}
