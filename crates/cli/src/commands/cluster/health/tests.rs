//! The verdicts for given answers of servers.

use liftbridge_client::{CallError, Member, MemberVote, Offset, PartitionCounts, PartitionId, ReplicaStorage};

use super::*;

fn status() -> ClusterStatus {
    let member = Member {
        id: "a".to_owned(),
        state: MemberState::Live,
        vote: MemberVote::Voter,
        host: "localhost".to_owned(),
        port: 9292,
        peer_address: None,
        rack: None,
        incarnation: 1,
        feature_level_max: 2,
        partitions_hosted: 0,
        partitions_led: 0,
        drained: false,
    };
    ClusterStatus {
        cluster_id: "c".to_owned(),
        feature_level: 2,
        answered_by: "a".to_owned(),
        controller: Some("a".to_owned()),
        cut_off: false,
        members: vec![member],
        counts: PartitionCounts::default(),
        troubled: Vec::new(),
        storage: StorageTroubles::default(),
        warnings: Vec::new(),
    }
}

/// The view of servers whose release reports no findings.
fn without_findings(survey: &ClusterSurvey) -> HealthView {
    HealthView::of(survey, &Findings::new())
}

#[track_caller]
fn check(change: impl FnOnce(&mut ClusterStatus), expected: Health, reasons: &[&str]) {
    let mut status = status();
    change(&mut status);
    let view = without_findings(&ClusterSurvey { status, servers: Vec::new(), strangers: Vec::new() });
    assert_eq!((view.health, view.reasons), (expected, reasons.iter().map(ToString::to_string).collect()));
}

#[test]
fn the_worst_finding_decides() {
    check(|_| {}, Health::Healthy, &[]);
    check(|status| status.counts.under_replicated = 2, Health::Degraded, &["2 partitions under-replicated"]);
    let at_minimum = "1 partitions at or below their minimum of in-sync replicas";
    check(|status| status.counts.at_minimum = 1, Health::Degraded, &[at_minimum]);
    let both = |status: &mut ClusterStatus| {
        status.counts = PartitionCounts { leaderless: 3, at_minimum: 1, ..PartitionCounts::default() };
    };
    check(both, Health::Unavailable, &["3 partitions without a leader", at_minimum]);
}

#[test]
fn a_warning_is_shown_and_leaves_the_cluster_healthy() {
    let status = ClusterStatus { warnings: vec!["too many streams".to_owned()], ..status() };
    let view = without_findings(&ClusterSurvey { status, servers: Vec::new(), strangers: Vec::new() });
    assert_eq!((view.health, view.text().as_str()), (Health::Healthy, "healthy\n  warning: too many streams"));
}

#[test]
fn a_used_up_share_at_another_server_is_a_warning_and_a_full_table_degrades() {
    let view_of = |line: &str| {
        let storage = Ok(StorageTroubles { shortages: vec![line.to_owned()], ..StorageTroubles::default() });
        let servers = vec![SurveyedServer { id: "b".to_owned(), storage }];
        without_findings(&ClusterSurvey { status: status(), servers, strangers: Vec::new() }).text()
    };
    assert_eq!(view_of("warning: no more for ada"), "healthy\n  warning: `b`: no more for ada");
    assert_eq!(view_of("the table is full"), "degraded\n  `b`: the table is full");
}

#[test]
fn a_server_without_a_controller_speaks_only_for_itself() {
    check(|status| status.controller = None, Health::Unavailable, &["`a` has no contact with a controller"]);
    check(|status| status.cut_off = true, Health::Unavailable, &["`a` has no contact with a controller"]);
    let status = ClusterStatus { controller: None, cut_off: true, ..status() };
    let view = with_findings(status, "a", StorageTroubles::default(), cut_off);
    assert_eq!(view.reasons, ["`a` has no contact with a controller, and cannot reach `x`, `y`"]);
}

#[test]
fn a_member_that_is_not_heard_of_leaves_the_cluster_degraded() {
    check(|status| status.members[0].state = MemberState::Fenced, Health::Degraded, &["not heard of: `a`"]);
    check(|status| status.members[0].state = MemberState::Joining, Health::Healthy, &[]);
}

fn replica(partition: u32, offline: Option<&str>, damaged: &[(u64, u64)]) -> TroubledReplica {
    let ranges: Vec<_> = damaged.iter().map(|(start, end)| Offset::new(*start)..Offset::new(*end)).collect();
    TroubledReplica {
        stream: "orders".to_owned(),
        partition: PartitionId::new(partition).unwrap(),
        storage: ReplicaStorage {
            offline: offline.map(ToOwned::to_owned),
            damaged_range_count: u32::try_from(ranges.len()).unwrap(),
            damaged: ranges,
        },
    }
}

#[track_caller]
fn check_server(storage: Result<StorageTroubles, CallError>, expected: Health, reasons: &[&str]) {
    let servers = vec![SurveyedServer { id: "a".to_owned(), storage }];
    let survey = ClusterSurvey { status: status(), servers, strangers: Vec::new() };
    let view = without_findings(&survey);
    assert_eq!((view.health, view.reasons), (expected, reasons.iter().map(ToString::to_string).collect()));
}

#[test]
fn storage_troubles_of_one_server_decide_the_health_too() {
    let well = StorageTroubles::default();
    check_server(Ok(well.clone()), Health::Healthy, &[]);
    let offline = StorageTroubles { offline: 3, damaged: 1, ..well.clone() };
    let both = ["3 partitions offline at `a`", "1 partitions damaged at `a`"];
    check_server(Ok(offline), Health::Unavailable, &both);
    check_server(Ok(StorageTroubles { damaged: 1, ..well.clone() }), Health::Degraded, &both[1..]);
    let cut_off = StorageTroubles { cut_off_from_nats: Some("no route".to_owned()), ..well.clone() };
    check_server(Ok(cut_off), Health::Degraded, &["`a` misses messages from NATS: no route"]);
    let damaged = StorageTroubles { damaged_metadata: vec!["raft/x".to_owned(), "raft/y".to_owned()], ..well.clone() };
    let told = "metadata of `a` is damaged and not written anew yet: `raft/x`, `raft/y`";
    check_server(Ok(damaged), Health::Degraded, &[told]);
    let failed = StorageTroubles { metadata_failure: Some("disk gone".to_owned()), ..well };
    check_server(Ok(failed), Health::Unavailable, &["the metadata log of `a` failed: disk gone"]);
}

#[test]
fn a_full_disk_is_named_and_is_no_more_than_a_missing_replica_while_another_has_room() {
    let full = StorageTroubles { full_disk: Some("/data/a".to_owned()), ..StorageTroubles::default() };
    let told = "the disk of `a` is full: nothing more is stored in `/data/a`";
    check_server(Ok(full.clone()), Health::Unavailable, &[told]);
    let server = |id: &str, storage| SurveyedServer { id: id.to_owned(), storage: Ok(storage) };
    let servers = vec![server("a", full), server("b", StorageTroubles::default())];
    let view = without_findings(&ClusterSurvey { status: status(), servers, strangers: Vec::new() });
    assert_eq!((view.health, view.reasons), (Health::Degraded, vec![told.to_owned()]));
}

#[test]
fn a_copy_that_is_offline_is_one_that_is_missing_where_another_server_leads() {
    let health_of = |leader: Option<&str>, offline_count: u32| {
        let troubled = TroubledPartition {
            stream: "orders".to_owned(),
            partition: PartitionId::new(3).unwrap(),
            leader: leader.map(ToOwned::to_owned),
            replicas: vec!["a".to_owned(), "b".to_owned()],
            in_sync: vec!["b".to_owned()],
            in_sync_min: 1,
            leaderless: false,
            at_minimum: false,
            under_replicated: true,
        };
        let replicas = vec![replica(3, Some("gone"), &[]), replica(4, None, &[(1, 2)])];
        let storage = StorageTroubles { offline: offline_count, replicas, ..StorageTroubles::default() };
        let servers = vec![SurveyedServer { id: "a".to_owned(), storage: Ok(storage) }];
        let status = ClusterStatus { troubled: vec![troubled], ..status() };
        without_findings(&ClusterSurvey { status, servers, strangers: Vec::new() }).health
    };
    assert_eq!(health_of(Some("b"), 1), Health::Degraded);
    assert_eq!(health_of(Some("a"), 1), Health::Unavailable);
    assert_eq!(health_of(None, 1), Health::Unavailable);
    assert_eq!(health_of(Some("b"), 2), Health::Unavailable, "one that is not listed may be led here");
}

#[test]
fn nothing_is_well_that_could_not_be_asked() {
    let (address, message) = ("b:1".to_owned(), "away".to_owned());
    let error = CallError { address, code: Code::Unavailable, message, never_sent: true, not_in_group: false };
    let reason = format!("`a` could not be asked: {error}");
    check_server(Err(error.clone()), Health::Degraded, &[&reason]);
    let mut status = status();
    status.members[0].state = MemberState::Fenced;
    let servers = vec![SurveyedServer { id: "a".to_owned(), storage: Err(error) }];
    let view = without_findings(&ClusterSurvey { status, servers, strangers: Vec::new() });
    assert_eq!(view.reasons, ["not heard of: `a`"], "once is enough");
}

#[test]
fn each_partition_whose_files_failed_has_a_line_and_an_object() {
    let replicas = vec![replica(3, Some("sync: no such device"), &[]), replica(4, None, &[(7, 8), (9, 12)])];
    let storage = StorageTroubles { offline: 1, damaged: 1, replicas, ..StorageTroubles::default() };
    let servers = vec![SurveyedServer { id: "a".to_owned(), storage: Ok(storage) }];
    let view = without_findings(&ClusterSurvey { status: status(), servers, strangers: Vec::new() });
    let text = view.text();
    let lines: Vec<Vec<&str>> = text.lines().map(|line| line.split_whitespace().collect()).collect();
    assert_eq!(lines[0], ["unavailable"]);
    assert_eq!(lines[4], ["SERVER", "STREAM", "PARTITION", "TROUBLE"]);
    assert_eq!(lines[5].join(" "), "a orders 3 offline: sync: no such device");
    assert_eq!(lines[6].join(" "), "a orders 4 damaged: offsets 7, 9 to 11 cannot be read");
    let json = serde_json::to_value(&view).unwrap();
    let server = &json["servers"][0];
    assert_eq!((&server["server"], &server["partitions_offline"]), (&"a".into(), &1.into()));
    assert_eq!(server["partitions"][0]["offline"], "sync: no such device");
    assert_eq!(server["partitions"][1]["damaged"][1], serde_json::json!({ "start": 9, "end": 12 }));
}

/// The view of a cluster in which only the server `id` is surveyed.
fn with_findings(
    status: ClusterStatus,
    id: &str,
    storage: StorageTroubles,
    change: impl FnOnce(&mut HealthFindings),
) -> HealthView {
    let mut found = HealthFindings::default();
    change(&mut found);
    let servers = vec![SurveyedServer { id: id.to_owned(), storage: Ok(storage) }];
    HealthView::of(&ClusterSurvey { status, servers, strangers: Vec::new() }, &[(id.to_owned(), found)].into())
}

fn cut_off(found: &mut HealthFindings) {
    found.is_cut_off = true;
    found.unreachable = vec!["x".to_owned(), "y".to_owned()];
}

#[test]
fn a_server_that_is_cut_off_from_a_working_majority_only_degrades_the_cluster() {
    let view = with_findings(status(), "b", StorageTroubles::default(), |found| {
        cut_off(found);
        found.cluster_outages = vec!["out of date".to_owned()];
    });
    assert_eq!(view.text(), "degraded\n  `b` runs, but is cut off from the controller, and cannot reach `x`, `y`");
}

#[test]
fn a_broken_link_is_named_and_makes_the_cluster_unavailable_only_with_an_outage() {
    let text = |outages: &[&str]| {
        let view = with_findings(status(), "a", StorageTroubles::default(), |found| {
            found.broken_links = vec!["a link".to_owned()];
            found.cluster_outages = outages.iter().map(ToString::to_string).collect();
        });
        view.text()
    };
    assert_eq!(text(&[]), "degraded\n  a link");
    assert_eq!(text(&["no publishes"]), "unavailable\n  no publishes\n  a link");
}

#[test]
fn an_offline_replica_is_an_outage_only_if_its_server_says_so() {
    let offline = StorageTroubles { offline: 30, ..StorageTroubles::default() };
    assert_eq!(with_findings(status(), "b", offline.clone(), |_| {}).health, Health::Degraded);
    let led = with_findings(status(), "b", offline, |found| found.server_outages = vec!["it leads one".to_owned()]);
    assert_eq!(led.text(), "unavailable\n  `b`: it leads one\n  30 partitions offline at `b`");
}

#[test]
fn a_live_server_whose_certificate_this_client_refuses_as_expired_is_unavailable() {
    let message = "the certificate has expired".to_owned();
    let error = CallError {
        address: "a:1".to_owned(),
        code: Code::Unavailable,
        message,
        never_sent: true,
        not_in_group: false,
    };
    check_server(Err(error.clone()), Health::Unavailable, &[&format!("`a` could not be asked: {error}")]);
}
