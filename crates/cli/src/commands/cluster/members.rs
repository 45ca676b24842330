//! `cluster members`: shows all details about the servers of the cluster.

use liftbridge_client::{Client, ClusterStatus, Member, MemberState, MemberVote, TroubledPage};
use liftbridge_types::HostPort;
use serde::Serialize;

use super::access::AccessViews;
use super::server_version::ServerVersion;
use crate::failure::{Failure, warn};
use crate::output::{Output, table};

#[derive(Debug, Serialize)]
pub(super) struct MemberView {
    id: String,
    state: &'static str,
    /// Whether the server is drained, so that it gets no partitions.
    drained: bool,
    controller: bool,
    vote: &'static str,
    address: Option<String>,
    peer_address: Option<String>,
    rack: Option<String>,
    incarnation: u64,
    feature_level_max: u32,
    /// Only `cluster members` asks the servers for this.
    #[serde(flatten)]
    version: Option<ServerVersion>,
    /// The broker id that Kafka's tools show. Only `cluster members` asks for it.
    #[serde(skip_serializing_if = "Option::is_none")]
    kafka_id: Option<i32>,
    partitions: u32,
    leaders: u32,
    /// What it decides by. Only in a cluster in which a server has a policy file.
    #[serde(skip_serializing_if = "Option::is_none")]
    policy: Option<String>,
}

pub(super) async fn run(client: &Client, output: &mut Output) -> Result<(), Failure> {
    let (status, access_views, described) = tokio::join!(
        client.cluster_status(TroubledPage { skipped: 0, max: 1 }),
        AccessViews::ask(client),
        client.describe_servers()
    );
    let mut members = MemberView::all(&status?);
    // The members matter most when the cluster is in trouble. So they are shown even without their releases.
    let servers = described.map(|described| described.servers).unwrap_or_default();
    access_views.warning.iter().for_each(|warning| warn(warning));
    for member in &mut members {
        member.policy = access_views.policy_of(&member.id);
        let server = servers.iter().find(|server| server.id == member.id);
        member.kafka_id = server.and_then(|server| server.kafka_id);
        member.version = Some(server.map(ServerVersion::of).unwrap_or_default());
    }
    output.result(&members, || full_table(&members))
}

impl MemberView {
    pub(super) fn all(status: &ClusterStatus) -> Vec<Self> {
        status.members.iter().map(|member| Self::of(member, status.controller.as_ref())).collect()
    }

    fn of(member: &Member, controller: Option<&String>) -> Self {
        let has_address = member.port != 0;
        Self {
            id: member.id.clone(),
            state: state_name(member.state),
            drained: member.drained,
            controller: controller == Some(&member.id),
            vote: vote_name(member.vote),
            address: has_address.then(|| HostPort::new(&member.host, member.port).to_string()),
            peer_address: member.peer_address.clone(),
            rack: member.rack.clone(),
            incarnation: member.incarnation,
            feature_level_max: member.feature_level_max,
            version: None,
            kafka_id: None,
            partitions: member.partitions_hosted,
            leaders: member.partitions_led,
            policy: None,
        }
    }

    fn shown_state(&self) -> String {
        if self.drained { format!("{}, drained", self.state) } else { self.state.to_owned() }
    }

    fn name(&self) -> String {
        if self.controller { format!("{} *", self.id) } else { self.id.clone() }
    }
}

/// A table with the most important columns. It marks the controller.
pub(super) fn short_table(members: &[MemberView]) -> String {
    let cells = |member: &MemberView| {
        vec![
            member.name(),
            member.shown_state(),
            or_dash(member.address.as_ref()),
            or_dash(member.rack.as_ref()),
            member.partitions.to_string(),
            member.leaders.to_string(),
        ]
    };
    table(&["MEMBER", "STATE", "ADDRESS", "RACK", "PARTITIONS", "LEADS"], members.iter().map(cells))
}

fn full_table(members: &[MemberView]) -> String {
    let mut header = vec![
        "MEMBER",
        "STATE",
        "VOTE",
        "ADDRESS",
        "PEER ADDRESS",
        "RACK",
        "PARTITIONS",
        "LEADS",
        "INCARNATION",
        "FEATURE LEVEL",
        "KAFKA ID",
        "RELEASE",
    ];
    header.extend(members.iter().any(|member| member.policy.is_some()).then_some("POLICY"));
    let cells = |member: &MemberView| {
        let cells = [
            member.name(),
            member.shown_state(),
            member.vote.to_owned(),
            or_dash(member.address.as_ref()),
            or_dash(member.peer_address.as_ref()),
            or_dash(member.rack.as_ref()),
            member.partitions.to_string(),
            member.leaders.to_string(),
            member.incarnation.to_string(),
            member.feature_level_max.to_string(),
            member.kafka_id.map_or_else(|| "unknown".to_owned(), |id| id.to_string()),
            member.version.as_ref().and_then(ServerVersion::text).unwrap_or_else(|| "unknown".to_owned()),
        ];
        cells.into_iter().chain(member.policy.clone()).collect()
    };
    table(&header, members.iter().map(cells))
}

fn state_name(state: MemberState) -> &'static str {
    match state {
        MemberState::Live => "live",
        MemberState::Fenced => "fenced",
        MemberState::Joining => "joining",
        MemberState::Leaving => "leaving",
        MemberState::Unknown => "unknown",
    }
}

fn vote_name(vote: MemberVote) -> &'static str {
    match vote {
        MemberVote::Voter => "voter",
        MemberVote::Learner => "learner",
        MemberVote::Unknown => "unknown",
    }
}

fn or_dash(text: Option<&String>) -> String {
    text.cloned().unwrap_or_else(|| "-".to_owned())
}
