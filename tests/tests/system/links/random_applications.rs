//! Random applications are built and linked in random order, and their standby is disturbed. Whenever `links check`
//! says ready, a failover must leave each application working, and repeat nothing.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use liftbridge_client::{LinkFact, Offset, PartitionId};
use liftbridge_dice::Dice;
use liftbridge_tests::server::{next_check, within};
use serde_json::{Value, json};

use super::{Site, until};

/// The pairs of clusters that one run tries side by side.
const PAIRS: usize = 3;
/// The stream, the partition and the position, as `groups lag` shows them.
const GROUP_AT_5: &str = "app-log 0 5 ";
const MONEY: &str = r#"syntax = "proto3"; package shop; message Money { int32 cents = 1; }"#;
const BILL: &str = r#"syntax = "proto3"; package shop; import "money.proto"; message Bill { Money total = 1; }"#;
const BILL_AS_JSON: &str = r#"{"total":{"cents":4}}"#;

/// A part of an application. Each has a stream of its own.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Part {
    /// The cursor `reader` in `app-events`.
    Cursor,
    /// The group `auditors` in `app-log`.
    Group,
    /// The queue `worker` on `app-jobs`.
    Queue,
    /// `app-bills` checks a schema that refers to the subject with this name.
    Schema(&'static str),
}

#[derive(Clone, Copy, Debug)]
enum Step {
    Build(Part),
    GrantRights,
    MirrorStreams,
    MirrorRegistry,
    CopyRules,
    LinkBack,
}

struct Pair {
    eu: Site,
    us: Site,
    parts: BTreeSet<Part>,
    has_rules: bool,
    /// The job that a worker has taken in the source, and settles only after the failover.
    held_job: Option<Value>,
    /// What has happened, for the message of a failure.
    story: Vec<String>,
}

impl Pair {
    async fn build(dice: &mut Dice) -> Self {
        let (eu, us) = tokio::join!(Site::start(), Site::start());
        eu.run("streams create app-events").await;
        us.link("eu", &eu).await;
        let referenced = ["shop/money.proto", "money-value", "shop.Money"][dice.index(3)];
        let built = [Part::Cursor, Part::Group, Part::Queue, Part::Schema(referenced)].map(Step::Build);
        let mut steps = vec![Step::MirrorStreams];
        for step in built.into_iter().chain([Step::GrantRights, Step::MirrorRegistry, Step::CopyRules, Step::LinkBack])
        {
            if dice.percent(75) {
                steps.insert(dice.index(steps.len() + 1), step);
            }
        }
        let mut pair = Self { eu, us, parts: BTreeSet::new(), has_rules: false, held_job: None, story: Vec::new() };
        for step in steps {
            pair.story.push(format!("{step:?}"));
            pair.take(step).await;
        }
        pair
    }

    async fn take(&mut self, step: Step) {
        let Self { eu, us, .. } = &*self;
        match step {
            Step::Build(part) => {
                self.add(part).await;
                self.parts.insert(part);
            }
            Step::GrantRights => {
                eu.run("acl add ada --allow read --stream *").await;
                self.has_rules = true;
            }
            Step::MirrorStreams => drop(us.run("links mirror eu app-*").await),
            Step::MirrorRegistry => drop(us.run("links mirror eu __schemas").await),
            Step::CopyRules => drop(us.run("links rules eu --apply").await),
            Step::LinkBack => eu.link("us", us).await,
        }
    }

    async fn add(&self, part: Part) {
        let eu = &self.eu;
        match part {
            Part::Cursor => {
                eu.publish("app-events", "a b c d e f").await;
                eu.run("cursors set reader app-events 0").await;
            }
            Part::Group => {
                eu.run("streams create app-log").await;
                eu.publish("app-log", "a b c d e f").await;
                eu.run("groups seek auditors --stream app-log --to offset:1").await;
            }
            Part::Queue => {
                eu.run("streams create app-jobs").await;
                eu.run("queues create worker --streams app-jobs").await;
                eu.publish("app-jobs", "a b c d e f").await;
            }
            Part::Schema(referenced) => {
                eu.put_schema(referenced, "money.proto", MONEY, "").await;
                eu.put_schema("app-bills-value", "bill.proto", BILL, &format!("--reference money.proto={referenced}"))
                    .await;
                eu.run("streams create app-bills --schema-check full").await;
                eu.run(&format!("publish app-bills {BILL_AS_JSON} --encode --ack all")).await;
            }
        }
    }

    /// A smoke test reaches the standby. Then the application goes on in the source.
    async fn disturb_and_work(&mut self, dice: &mut Dice) {
        let Self { eu, us, parts, story, held_job, .. } = self;
        if parts.contains(&Part::Cursor) {
            if dice.percent(50) {
                story.push("a cursor is set in the standby".to_owned());
                us.until_values("app-events", "a b c d e f").await;
                us.run("cursors set reader app-events 1").await;
            }
            eu.run("cursors set reader app-events 4").await;
        }
        if parts.contains(&Part::Group) {
            if dice.percent(50) {
                story.push("a group is moved in the standby".to_owned());
                us.until_values("app-log", "a b c d e f").await;
                us.run("groups seek auditors --stream app-log --to offset:2").await;
            }
            eu.run("groups seek auditors --stream app-log --to offset:5").await;
        }
        if parts.contains(&Part::Queue) {
            if dice.percent(50) {
                story.push("a worker takes a job in the standby".to_owned());
                us.until_output("queues list", "worker").await;
                let job = until(async || us.take("worker", 1).await.pop(), Option::is_some).await.unwrap();
                us.settle("worker", &job, json!({ "outcome": "ack" })).await;
            }
            eu.drain("worker").await;
            if dice.percent(50) {
                story.push("a worker holds a job".to_owned());
                eu.publish("app-jobs", "held").await;
                *held_job = until(async || eu.take("worker", 1).await.pop(), Option::is_some).await;
            }
        }
        if dice.percent(50) {
            story.push("the link is cut for a moment".to_owned());
            // A link that is cut before it has listed the source's streams has no mirror that could wait.
            us.until_state("app-events", "copying").await;
            eu.proxy.cut(true);
            us.until_state("app-events", "waiting").await;
            assert!(!us.client.links().check(Some("eu"), None).await.unwrap().is_ready, "{story:?}");
            eu.proxy.cut(false);
        }
    }

    /// Does what the findings advise, and nothing else.
    async fn mend_until_ready(&mut self) {
        loop {
            let mut check = self.us.client.links().check(Some("eu"), None).await.unwrap();
            if check.is_ready {
                return;
            }
            let findings = check.links.remove(0).findings;
            eprintln!("{:?}: {:?}", self.story, Vec::from_iter(findings.iter().map(|it| &it.fact.text)));
            for finding in findings {
                self.mend(&finding.fact).await;
            }
            next_check().await;
        }
    }

    async fn mend(&mut self, fact: &LinkFact) {
        match (fact.kind.as_str(), fact.stream.as_deref()) {
            ("no-link", _) => self.take(Step::LinkBack).await,
            ("rule-missing", _) => self.take(Step::CopyRules).await,
            ("not-copying", Some("app-bills")) if fact.text.contains("__schemas") => {
                self.take(Step::MirrorRegistry).await;
            }
            ("position-behind", Some("app-jobs")) => drop(self.us.run("queues delete worker --yes").await),
            ("position-behind", Some("app-log")) => drop(self.us.run("groups delete auditors --stream app-log").await),
            ("position-behind", _) => drop(self.us.run("cursors delete reader app-events").await),
            _ => return,
        }
        self.story.push(format!("mended `{}`", fact.kind));
    }

    /// A takeover repeats the work of the last seconds by design. A copy that has stopped never catches up.
    async fn wait_for_positions(&self) {
        if self.parts.contains(&Part::Cursor) {
            until(async || self.cursor().await, |offset| *offset == Some(Offset::new(4))).await;
        }
        if self.parts.contains(&Part::Group) {
            self.us.until_output("groups lag auditors", GROUP_AT_5).await;
        }
        if self.parts.contains(&Part::Queue) {
            let oldest = async || Some(self.us.client.describe_queue("worker").await.ok()?.partitions.pop()?.oldest);
            until(oldest, |offset| *offset == Some(Offset::new(6))).await;
        }
        if self.held_job.is_some() {
            self.us.until_values("app-jobs", "a b c d e f held").await;
        }
    }

    async fn cursor(&self) -> Option<Offset> {
        self.us.client.fetch_cursor("reader", "app-events", PartitionId::default()).await.ok()?
    }

    async fn assert_goes_on(&self) {
        let Self { us, story, .. } = self;
        let mut readable = vec!["app-events"];
        us.publish("app-events", "g").await;
        for part in &self.parts {
            match *part {
                Part::Cursor => assert_eq!(self.cursor().await, Some(Offset::new(4)), "{story:?}"),
                Part::Group => {
                    let lag = Vec::from_iter(us.run("groups lag auditors").await.split_whitespace()).join(" ");
                    assert!(lag.contains(GROUP_AT_5), "{story:?}: {lag}");
                }
                Part::Queue => {
                    let mut expected = vec!["new"];
                    if let Some(job) = &self.held_job {
                        assert_eq!(us.settle("worker", job, json!({ "outcome": "ack" })).await, "over", "{story:?}");
                        expected.insert(0, "held");
                    }
                    us.publish("app-jobs", "new").await;
                    assert_eq!(us.drain("worker").await, expected, "{story:?}");
                    readable.extend(["app-jobs", "worker.dead"]);
                }
                Part::Schema(referenced) => {
                    us.run(&format!("publish app-bills {BILL_AS_JSON} --encode --ack all")).await;
                    let decoded = us.run("subscribe app-bills --decode --values").await;
                    assert_eq!(Vec::from_iter(decoded.lines()), [BILL_AS_JSON; 2], "{story:?}");
                    readable.extend(["app-bills", referenced.trim_end_matches("-value")]);
                }
            }
        }
        if self.has_rules {
            for name in readable {
                let explained = us.try_run(&format!("acl explain ada FetchMetadata stream:{name}")).await;
                assert_eq!(explained.code, 0, "{story:?}: {explained:?}");
            }
        }
    }
}

async fn try_application(mut dice: Dice) {
    let mut pair = Pair::build(&mut dice).await;
    pair.disturb_and_work(&mut dice).await;
    within("a ready link", pair.mend_until_ready()).await;
    if dice.percent(50) {
        pair.story.push("switch".to_owned());
        pair.us.run("links switch * --link eu").await;
    } else {
        pair.story.push("takeover".to_owned());
        pair.wait_for_positions().await;
        pair.eu.proxy.cut(true);
        pair.us.run("links takeover * --link eu --yes").await;
    }
    pair.assert_goes_on().await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_failover_works_whenever_the_check_says_ready() {
    let mut dice = Dice::announced();
    join_all((0..PAIRS).map(|_| try_application(Dice::new(dice.number())))).await;
}
