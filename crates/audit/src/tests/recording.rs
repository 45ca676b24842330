//! What the handle records, and what it does when it cannot.

use std::time::{Duration, Instant};

use liftbridge_auth::{Identity, Resource, Source};
use proptest::prelude::*;
use tempfile::tempdir;

use super::*;
use crate::chain::Head;
use crate::counters::{COMBINATIONS_MAX, USER_COMBINATIONS_MAX};
use crate::event::{LINE_BYTES_MAX, push_name};
use crate::merging::{ADDRESSES_MAX, CLIENT_RECORDS_MAX, NAMELESS_RECORDS_MAX};
use crate::queue::QUEUE_BYTES_MAX;
use crate::writer::Writer;
use crate::{Actor, AuditConfig, AuditLog, Class, Enabled, Event, to_ocsf};

fn actor(name: &str, port: u16) -> Actor {
    let (identity, from) = (Identity::new(Source::Certificate, name), Some(([10, 0, 0, 7], port).into()));
    Actor { identity, from, protocol: "grpc", tls: true }
}

fn start(directory: &Path) -> AuditLog {
    AuditLog::start(AuditConfig { enabled: Enabled::On, ..AuditConfig::new(directory) }, "a")
}

/// A log whose writer the test drives, with its own times.
fn stepped(config: AuditConfig) -> (AuditLog, Writer) {
    let log = AuditLog::start(config, "a");
    log.0.queue.lock().has_writer = true;
    log.set_guarded(true);
    (log.clone(), Writer::new(log.0))
}

fn after_minutes(minutes: u64) -> Instant {
    Instant::now() + Duration::from_mins(minutes)
}

fn counts(directory: &Path, class: Class) -> Vec<u64> {
    records(directory).iter().filter(|record| record.class == class.name()).map(|record| record.count).collect()
}

#[tokio::test]
async fn an_event_is_one_line_with_all_its_fields() {
    let directory = tempdir().unwrap();
    let (log, ada) = (start(directory.path()), actor("ada", 51344));
    let (on, rule) = (Some(Resource::stream("orders")), Some("deny ada all orders"));
    log.record(&Event { actor: Some(&ada), on, rule, outcome: "denied", ..Event::new(Class::Denied, "Subscribe") });
    log.synced().await;
    let (line, record) = (lines(directory.path()).remove(1), records(directory.path()).remove(1));
    let expected = r#"Z","server":"a","class":"denied","call":"Subscribe","outcome":"denied","user":"ada","by":"certificate","from":"10.0.0.7:51344","door":"grpc","on":"stream:orders","rule":"deny ada all orders","tls":true,"count":1}"#;
    assert!(line.starts_with(r#"{"seq":2,"prev":""#) && line.ends_with(expected), "{line}");
    let event = to_ocsf(&record);
    assert_eq!((&event["type_uid"], &event["status_id"]), (&600_302.into(), &2.into()));
    assert_eq!((&event["src_endpoint"]["port"], &event["resources"][0]["name"]), (&51344.into(), &"orders".into()));
    assert!(event["time"].as_u64().unwrap() > 1_700_000_000_000 && !event.to_string().contains("null"));
}

#[tokio::test]
async fn auto_records_only_while_the_server_is_guarded() {
    let parent = tempdir().unwrap();
    let directory = parent.path().join("audit");
    let log = AuditLog::start(AuditConfig::new(&directory), "a");
    let counter = log.counter(&actor("ada", 1), "Publish", Resource::stream("orders"));
    let act = || (counter.add(5), log.record(&Event::new(Class::Change, "CreateStream")));
    act();
    log.synced().await;
    assert!(!directory.exists() && !log.0.queue.lock().has_writer);
    for is_guarded in [true, false] {
        log.set_guarded(is_guarded);
        act();
    }
    log.stop().await;
    assert_eq!(calls(&directory), ["Start", "CreateStream", "Publish", "Stop"]);
    assert_eq!(counts(&directory, Class::Data), [5]);
}

#[tokio::test]
async fn the_chain_and_the_backlog_continue_after_a_restart() {
    let directory = tempdir().unwrap();
    let mut copied = Vec::new();
    for is_confirmed in [false, true, true] {
        let log = start(directory.path());
        log.stop().await;
        let mut backlog = log.backlog();
        copied.push(backlog.next().await.unwrap().len());
        if is_confirmed {
            backlog.confirm().await;
        }
    }
    assert_eq!(copied, [2, 4, 2]);
    assert_eq!(verify(directory.path(), &[]).unwrap().last_seq, 6);
    paths(directory.path()).iter().for_each(|path| fs::remove_file(path).unwrap());
    start(directory.path()).stop().await;
    assert_eq!(records(directory.path())[0].seq, 7);
}

#[test]
fn equal_denials_are_merged_after_the_tenth_of_a_minute() {
    let directory = tempdir().unwrap();
    let (log, mut writer) = stepped(AuditConfig::new(directory.path()));
    let deny = |port| log.record(&Event { actor: Some(&actor("ada", port)), ..Event::new(Class::Denied, "Publish") });
    (0..1000).for_each(deny);
    writer.step(after_minutes(1));
    deny(1);
    writer.step(after_minutes(1));
    assert_eq!(counts(directory.path(), Class::Denied), [&[1; 10][..], &[990, 1]].concat());
}

#[test]
fn a_kept_counter_gives_one_record_a_minute_and_an_exact_sum() {
    let directory = tempdir().unwrap();
    let (log, mut writer) = stepped(AuditConfig::new(directory.path()));
    let counter = |port| log.counter(&actor("ada", port), "Publish", Resource::stream("orders"));
    let kept = counter(1);
    for minute in 1..=2 {
        (0..500_000).for_each(|_| kept.add(1));
        counter(2).add(3);
        writer.step(after_minutes(minute));
    }
    writer.step(after_minutes(3));
    assert_eq!(counts(directory.path(), Class::Data), [500_003; 2]);
}

#[test]
fn combinations_beyond_the_limit_share_one_count() {
    let (log, ada) = (AuditLog::start(AuditConfig::new("unused"), "a"), actor("ada", 1));
    let count_for = |user: usize| log.counter(&actor(&user.to_string(), 1), "Publish", Resource::stream("s")).add(1);
    (0..COMBINATIONS_MAX + 7).for_each(count_for);
    let entries = log.0.take_counts();
    assert_eq!((entries.len(), entries.last().unwrap().count), (COMBINATIONS_MAX + 1, 7));
    log.counter(&ada, "Publish", Resource::stream("new")).add(1);
    assert!(log.0.take_counts()[0].fields.contains("stream:new"));
}

#[test]
fn a_user_with_many_resources_takes_no_count_of_another_user() {
    let (log, ada) = (AuditLog::start(AuditConfig::new("unused"), "a"), actor("ada", 1));
    (0..COMBINATIONS_MAX).for_each(|name| log.counter(&ada, "Publish", Resource::stream(&name.to_string())).add(1));
    log.counter(&actor("bob", 1), "Publish", Resource::stream("orders")).add(1);
    let entries = log.0.take_counts();
    assert_eq!(entries.len(), USER_COMBINATIONS_MAX + 2);
    assert_eq!(entries.iter().map(|entry| entry.count).sum::<u64>(), COMBINATIONS_MAX as u64 + 1);
    assert!(entries.iter().any(|entry| entry.fields.contains("stream:orders")));
    assert!(entries.iter().all(|entry| entry.fields.contains(r#""user":"#)));
}

/// The records of a class after `flood` and the end of its minute.
fn recorded_by(class: Class, flood: impl FnOnce(&AuditLog)) -> Vec<Record> {
    let directory = tempdir().unwrap();
    let (log, mut writer) = stepped(AuditConfig::new(directory.path()));
    flood(&log);
    writer.step(after_minutes(1));
    records(directory.path()).into_iter().filter(|record| record.class == class.name()).collect()
}

fn record_on(log: &AuditLog, actor: &Actor, event: Event<'_>, name: usize) {
    log.record(&Event { actor: Some(actor), on: Some(Resource::stream(&name.to_string())), ..event });
}

#[test]
fn different_events_of_one_user_are_counted_and_those_of_another_stay_exact() {
    for (class, outcome) in [(Class::Denied, "denied"), (Class::Denied, "observed"), (Class::Change, "failed")] {
        let event = Event { outcome, ..Event::new(class, "CreateStream") };
        let records = recorded_by(class, |log| {
            (0..5000).for_each(|name| record_on(log, &actor("ada", 1), event, name));
            record_on(log, &actor("bob", 2), event, 7);
            assert_eq!(log.flooders(), [liftbridge_auth::Owner::user("ada")]);
        });
        let [.., of_bob, rest] = &records[..] else { panic!("no records") };
        assert_eq!(records.len() as u64, CLIENT_RECORDS_MAX + 2);
        assert_eq!((of_bob.user.as_deref(), of_bob.on.as_deref()), (Some("bob"), Some("stream:7")));
        assert_eq!((rest.user.as_deref(), rest.outcome.as_str()), (Some("ada"), outcome));
        assert_eq!((rest.on.as_deref(), rest.count), (None, 5000 - CLIENT_RECORDS_MAX));
    }
}

#[test]
fn changes_that_were_made_are_never_merged() {
    let event = Event::new(Class::Change, "CreateStream");
    let records = recorded_by(Class::Change, |log| (0..500).for_each(|_| record_on(log, &actor("ada", 1), event, 0)));
    assert_eq!(records.len(), 500);
}

#[test]
fn failed_logins_with_new_names_and_addresses_are_counted_and_hide_no_successful_one() {
    let failed = Event { outcome: "failed", ..Event::new(Class::Login, "Login") };
    let limits = [(1, CLIENT_RECORDS_MAX + 1), (5000, NAMELESS_RECORDS_MAX + ADDRESSES_MAX as u64 + 1)];
    for (address_count, record_count) in limits {
        let records = recorded_by(Class::Login, |log| {
            for number in 0..5000_u32 {
                let from = Some((std::net::Ipv4Addr::from(0x0a00_0007 + number % address_count), 1).into());
                let identity = Identity::new(Source::Anonymous, &format!("guess{number}"));
                log.record(&Event { actor: Some(&Actor { identity, from, ..actor("", 1) }), ..failed });
            }
            log.record(&Event { actor: Some(&actor("bob", 1)), ..Event::new(Class::Login, "Login") });
        });
        assert_eq!(records.len() as u64, record_count + 1);
        assert_eq!(records.iter().map(|record| record.count).sum::<u64>(), 5001);
        assert!(records.iter().any(|record| record.user.as_deref() == Some("bob")));
    }
}

#[test]
fn a_sink_that_fails_is_trouble_until_the_gap_is_recorded() {
    let parent = tempdir().unwrap();
    let directory = parent.path().join("audit");
    fs::write(&directory, "a file is in the way").unwrap();
    let (log, mut writer) = stepped(AuditConfig { refuses_on_failure: true, ..AuditConfig::new(&directory) });
    log.record(&Event::new(Class::Change, "CreateStream"));
    writer.step(Instant::now());
    log.counter(&actor("ada", 1), "Publish", Resource::stream("orders")).add(9);
    writer.step(after_minutes(1));
    assert!(log.refusal().is_some_and(|text| text.starts_with("cannot create") && text.ends_with("(2 lost so far)")));
    fs::remove_file(&directory).unwrap();
    (0..2).for_each(|_| assert!(writer.step(after_minutes(1))));
    assert_eq!((log.trouble(), calls(&directory)), (None, vec!["Gap".to_owned(), "Publish".to_owned()]));
    assert_eq!((verify(&directory, &[]).unwrap().lost_count, counts(&directory, Class::Data)), (2, vec![9]));
}

#[test]
fn a_full_queue_loses_records_and_counts_each() {
    let directory = tempdir().unwrap();
    let (log, mut writer) = stepped(AuditConfig::new(directory.path()));
    let (text, count) = ("x".repeat(2000), QUEUE_BYTES_MAX / 2000 + 1);
    (0..count).for_each(|_| log.record(&Event { after: Some(&text), ..Event::new(Class::Change, "AlterStream") }));
    assert!(log.trouble().unwrap().contains("queue") && log.refusal().is_none());
    writer.step(Instant::now());
    let lost_count = verify(directory.path(), &[]).unwrap().lost_count;
    assert_eq!(
        (counts(directory.path(), Class::Change).len() as u64 + lost_count, log.trouble()),
        (count as u64, None)
    );
}

proptest! {
    #[test]
    fn any_texts_give_one_short_line_without_control_characters(piece in "(?s).{1,4}|[\\x00-\\x1f\"\\\\]{1,3}") {
        let (text, word) = (piece.repeat(3000), "w".repeat(100).leak());
        let actor = Actor { protocol: word, ..actor(&text, 65535) };
        let some = Some(text.as_str());
        let event = Event {
            class: Class::Change, call: word, actor: Some(&actor), on: Some(Resource::subject(&text)), outcome: word,
            reason: some, rule: some, before: some, after: some, token_id: some,
        };
        let (mut line, mut server) = (String::new(), String::new());
        push_name(&mut server, "server", "", &text);
        Head { seq: u64::MAX / 4, ..Head::empty() }.link(&mut line, &server, &Entry::new(event.fields(), u64::MAX));
        // An IPv6 address is up to 44 bytes longer.
        prop_assert!(line.len() + 44 <= LINE_BYTES_MAX && line.matches(char::is_control).count() == 1);
        let user = Record::parse(line.as_bytes()).unwrap().user.unwrap();
        prop_assert!(user.len() <= 203 && text.starts_with(user.strip_suffix('…').unwrap()));
    }
}
