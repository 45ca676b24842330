//! The overview, the servers, their settings and the log.

use std::time::Duration;

use liftbridge_auth::{Action, Resource};
use liftbridge_broker::{
    ClusterDescription, ClusterHealth, MemberDescription, MemberState, RATE_INTERVAL, ReportTopic, Reported,
    TrafficRates, TroubledPage, TroubledPartition,
};
use liftbridge_types::BrokerId;
use serde_json::{Value, json};

use super::call::Call;
use crate::admin::{Survey, summed};
use crate::refusal::Refusal;

/// How many partitions in trouble the overview names.
const WORST_COUNT: usize = 5;
/// How many lines of the log the page shows.
const LOG_LINES: usize = 500;

async fn survey(call: &Call<'_>) -> Result<(ClusterDescription, Vec<(BrokerId, Reported)>), Refusal> {
    let (question, page) = (call.ask(Action::ClusterStatus)?, TroubledPage { skipped: 0, count_max: WORST_COUNT });
    let reports = call.broker.admin().survey(&question, ReportTopic::Server).await;
    Ok((
        call.broker.admin().describe_cluster(&question, page, |name| call.caller.sees(Resource::stream(name))),
        reports,
    ))
}

pub(super) async fn overview(call: &Call<'_>) -> Result<Value, Refusal> {
    let (cluster, reports) = survey(call).await?;
    let counts = cluster.counts;
    let ClusterHealth { outages, faults, .. } = call.broker.admin().health_of(&cluster, &reports);
    let health = match (outages.is_empty(), faults.is_empty()) {
        (false, _) => "unavailable",
        (true, false) => "degraded",
        (true, true) => "healthy",
    };
    let answers = || reports.iter().filter_map(|(_, reported)| reported.as_ref().ok());
    let series = |of: fn(&TrafficRates) -> f64| summed(answers().flatten().map(|report| report.rates.iter().map(of)));
    let worst = |it: &TroubledPartition| {
        let trouble = if it.trouble.is_leaderless {
            "no leader".to_owned()
        } else {
            format!("{} of {} replicas in sync", it.in_sync.len(), it.replicas.len())
        };
        json!({ "stream": it.stream.as_str(), "partition": it.partition.get(), "trouble": trouble })
    };
    Ok(json!({
        "health": health,
        "servers": cluster.members.len(),
        "answering": answers().count(),
        "streams": counts.streams,
        "partitions": counts.partitions,
        "worst": Vec::from_iter(cluster.troubled.iter().map(worst)),
        "interval": RATE_INTERVAL.as_secs(),
        "messages_in": series(|it| it.messages_in),
        "bytes_in": series(|it| it.bytes_in),
        "messages_out": series(|it| it.messages_out),
        "bytes_out": series(|it| it.bytes_out),
    }))
}

pub(super) async fn servers(call: &Call<'_>) -> Result<Value, Refusal> {
    let (cluster, reports) = survey(call).await?;
    let server = |MemberDescription { id, state, is_voter, registration, .. }: &MemberDescription| {
        let report = reports.iter().find(|(of, _)| of == id).and_then(|(_, reported)| reported.as_ref().ok()?.as_ref());
        let (known, state) = (
            registration.as_ref(),
            match state {
                MemberState::Live => "live",
                MemberState::Fenced => "not heard of",
                MemberState::Joining => "joining",
                MemberState::Leaving => "leaving",
            },
        );
        json!({
            "id": id.as_str(),
            "kafka_id": call.broker.kafka().node_number(id),
            "state": state,
            "votes": is_voter,
            "controller": cluster.controller.as_ref() == Some(id),
            "address": known.map(|it| format!("{}:{}", it.host, it.port)),
            "maintenance": known.is_some_and(|it| it.is_in_maintenance),
            "keeps": known.map(|it| it.hosted_count),
            "leads": known.map(|it| it.led_count),
            "release": report.map(|it| &it.release),
            "revision": report.and_then(|it| it.revision.as_ref()),
            "disk_free": report.and_then(|it| it.disk_free_bytes),
            "disk_size": report.and_then(|it| it.disk_size_bytes),
        })
    };
    Ok(json!({ "level": cluster.feature_level, "servers": Vec::from_iter(cluster.members.iter().map(server)) }))
}

/// The settings of each server. They have no secrets.
pub(super) async fn settings(call: &Call<'_>) -> Result<Value, Refusal> {
    let Survey { reports, missing, .. } =
        Survey::take(&call.broker, &call.ask(Action::Diagnose)?, ReportTopic::Settings).await;
    let servers = reports.into_iter().filter(|(_, report)| !report.settings.is_empty()).map(|(id, report)| {
        let settings =
            report.settings.into_iter().map(|it| (it.name, json!({ "value": it.value, "source": it.source })));
        json!({ "id": id.as_str(), "settings": settings.collect::<Value>() })
    });
    Ok(json!({ "servers": Vec::from_iter(servers), "missing": missing }))
}

/// The newest lines of this server's log.
pub(super) fn log(call: &Call<'_>) -> Result<Value, Refusal> {
    call.ask(Action::Diagnose)?;
    let log = call.console.inspector.process.log(Duration::MAX);
    Ok(json!({ "lines": Vec::from_iter(log.lines().rev().take(LOG_LINES)) }))
}
