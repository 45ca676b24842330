//! A queue has jobs in every state, in random order, when an operator acts. Afterwards each job runs, is a dead
//! letter, or was counted by that command.

use std::collections::BTreeSet;
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_client::{AckPolicy, Outgoing, PartitionId};
use liftbridge_dice::Dice;
use liftbridge_tests::server::within;
use serde_json::json;

use super::restores::Store;
use super::strays::take_over_and_rejoin;
use super::{Site, messages, until};

/// How long a delay, a retry and a lock last. A slow machine only turns more of those jobs into waiting ones.
const WAIT: Duration = Duration::from_secs(15);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Done,
    Dead,
    Delayed,
    InFlight,
    Retrying,
    /// It has the key of a job that waits for its retry.
    Blocked,
    Waiting,
    InTransaction,
    BehindTransaction,
}

/// The stream `NAME`, and its queue `NAME`.
struct Application {
    name: String,
    /// The values of all jobs.
    published: BTreeSet<String>,
    /// Those that have run.
    finished: BTreeSet<String>,
    last_delivered: u64,
}

impl Application {
    async fn create(site: &Site, name: &str) -> Self {
        site.run(&format!("streams create {name}")).await;
        site.run(&format!("queues create {name} --streams {name} --order key --lock {}s", WAIT.as_secs())).await;
        Self { name: name.to_owned(), published: BTreeSet::new(), finished: BTreeSet::new(), last_delivered: 0 }
    }

    fn new_job(&mut self, state: State) -> (String, Outgoing) {
        let value = format!("{state:?}-{}", self.published.len());
        self.published.insert(value.clone());
        (value.clone(), Outgoing::new(value.clone()).key(value))
    }

    async fn publish(&self, site: &Site, message: Outgoing) {
        site.client.publish_acked(&self.name, message.ack(AckPolicy::All)).await.unwrap();
    }

    /// Leaves jobs in all states that need no transaction.
    async fn fill(&mut self, site: &Site, dice: &mut Dice) {
        // A delayed job comes first, so that each move back has one before it.
        let mut states = vec![State::Delayed];
        for state in [State::Done, State::Dead, State::Delayed, State::InFlight, State::Retrying] {
            for _ in 0..=dice.below(3) {
                states.insert(1 + dice.index(states.len()), state);
            }
        }
        let mut awaited = BTreeSet::new();
        for state in states {
            let (value, message) = self.new_job(state);
            if state == State::Delayed {
                self.publish(site, message.delay(WAIT)).await;
                continue;
            }
            self.publish(site, message).await;
            awaited.insert(value.clone());
            if state == State::Retrying {
                let (_, blocked) = self.new_job(State::Blocked);
                self.publish(site, blocked.key(value)).await;
            }
        }
        within("the first deliveries", self.work_until_delivered(site, awaited)).await;
        let leaving = async || site.client.describe_queue(&self.name).await.unwrap().partitions[0].leaving;
        until(leaving, |count| *count == 0).await;
        for _ in 0..dice.below(3) {
            let (_, message) = self.new_job(State::Waiting);
            self.publish(site, message).await;
        }
    }

    async fn work_until_delivered(&mut self, site: &Site, mut awaited: BTreeSet<String>) {
        while !awaited.is_empty() {
            for job in site.take(&self.name, 100).await {
                let value = job["value"].as_str().unwrap();
                let is_in = |state: State| value.starts_with(&format!("{state:?}-"));
                awaited.remove(value);
                self.last_delivered = self.last_delivered.max(job["offset"].as_u64().unwrap());
                if is_in(State::Dead) {
                    site.settle(&self.name, &job, json!({ "outcome": "reject" })).await;
                } else if is_in(State::Retrying) {
                    site.settle(&self.name, &job, json!({ "outcome": "retry", "delay_ms": WAIT.as_millis() })).await;
                } else if !is_in(State::InFlight) {
                    site.settle(&self.name, &job, json!({ "outcome": "ack" })).await;
                    self.finished.insert(value.to_owned());
                }
            }
        }
    }

    /// Runs `act` while a transaction is open. Its job counts only if it can commit afterwards.
    async fn with_open_transaction<T>(&mut self, site: &Site, act: impl Future<Output = T>) -> T {
        let mut producer = site.client.transactional(&self.name).open().await.unwrap();
        let mut transaction = producer.begin();
        let (value, message) = self.new_job(State::InTransaction);
        transaction.publish(&self.name, message).await.unwrap();
        let is_open = async || site.client.transactions_open_in(&self.name, PartitionId::default()).await.unwrap();
        until(is_open, |open| !open.is_empty()).await;
        let (_, message) = self.new_job(State::BehindTransaction);
        self.publish(site, message).await;
        let outcome = act.await;
        if transaction.commit().await.is_err() {
            self.published.remove(&value);
        }
        outcome
    }

    /// The jobs that neither run in this site nor are dead letters there.
    async fn lost_in(mut self, site: &Site) -> Vec<String> {
        if site.client.list_queues().await.unwrap().iter().any(|queue| queue.name == self.name) {
            self.finished.extend(site.drain(&self.name).await);
        }
        let letters = messages(&site.client, &format!("{}.dead", self.name)).await;
        self.finished.extend(letters.iter().map(|letter| String::from_utf8_lossy(&letter.value).into_owned()));
        self.published.difference(&self.finished).cloned().collect()
    }
}

/// The sum of the counts in the warnings of a command.
fn announced_in(warnings: &str) -> usize {
    let counts = warnings.split(" unfinished job").filter_map(|before| before.rsplit_once(" has "));
    counts.filter_map(|(_, count)| count.parse::<usize>().ok()).sum()
}

/// What a command may do to the jobs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Promise {
    /// It has nothing to count.
    KeepsAll,
    /// It counts the jobs that can be overtaken.
    BreaksOrder,
    /// It moves back past finished jobs. It counts the earlier ones that it skips, and skips no delayed one.
    KeepsDelayed,
    CountsLosses,
}

/// A `%` stands for the name of the application, and a `#` for the last offset that was delivered.
const COMMANDS: [(&str, Promise); 15] = [
    ("queues seek % --to start --yes", Promise::KeepsAll),
    ("queues seek % --to -1h --yes", Promise::KeepsAll),
    ("queues alter % --order none", Promise::BreaksOrder),
    ("streams alter % --partitions 3", Promise::BreaksOrder),
    ("queues seek % --to # --partition 0 --yes", Promise::KeepsDelayed),
    ("streams truncate %.dead --before end --yes", Promise::CountsLosses),
    ("queues seek % --to 5 --partition 0 --yes", Promise::CountsLosses),
    ("queues seek % --to -1ms --yes", Promise::CountsLosses),
    ("queues seek % --to end --yes", Promise::CountsLosses),
    ("queues alter % --streams other --yes", Promise::CountsLosses),
    ("queues delete % --yes", Promise::CountsLosses),
    ("streams truncate % --before 5 --yes", Promise::CountsLosses),
    ("streams alter % --retention-max-age 1s", Promise::CountsLosses),
    ("streams alter % --retention-max-messages 3", Promise::CountsLosses),
    ("streams delete % --yes", Promise::CountsLosses),
];

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn each_command_counts_the_jobs_that_it_loses() {
    let mut dice = Dice::announced();
    let site = &Site::start_with(super::Options::default().with_config("streams.cleaner.interval: 1s")).await;
    site.run("streams create other").await;
    let try_command = async |number: usize, mut dice: Dice| {
        let (command, promise) = COMMANDS[number];
        let mut application = Application::create(site, &format!("shop-{number}")).await;
        application.fill(site, &mut dice).await;
        let command = command.replace('%', &application.name).replace('#', &application.last_delivered.to_string());
        let ran = if dice.percent(50) {
            application.with_open_transaction(site, site.try_run(&command)).await
        } else {
            site.try_run(&command).await
        };
        assert_eq!(ran.code, 0, "{command}: {ran:?}");
        // The marker of a transaction counts like a job.
        let unfinished_max = application.published.len() - application.finished.len() + 1;
        let announced = announced_in(&ran.stderr);
        let lost = application.lost_in(site).await;
        let is_counted = (lost.len()..=unfinished_max).contains(&announced);
        let is_kept = match promise {
            Promise::KeepsAll => lost.is_empty() && announced == 0,
            Promise::BreaksOrder => lost.is_empty() && (1..=unfinished_max).contains(&announced),
            Promise::KeepsDelayed => is_counted && !lost.iter().any(|job| job.starts_with("Delayed-")),
            Promise::CountsLosses => is_counted,
        };
        assert!(is_kept, "`{command}` has lost {lost:?}: {ran:?}");
    };
    join_all((0..COMMANDS.len()).map(|number| try_command(number, Dice::new(dice.number())))).await;
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_restore_has_each_job_that_was_committed_before_the_backup() {
    let store = Store::new();
    let original = store.start_site().await;
    let mut application = Application::create(&original, "shop").await;
    application.fill(&original, &mut Dice::announced()).await;
    application.with_open_transaction(&original, original.run("backup create monday")).await;
    original.server.kill().await;

    let restored = store.start_site().await;
    store.restore(&restored, "").await;
    let mut lost = application.lost_in(&restored).await;
    lost.retain(|value| !value.starts_with("InTransaction"));
    assert_eq!(lost, [""; 0]);
}

async fn mirrored_application(dice: &mut Dice) -> (Site, Site, Application) {
    let (eu, us) = tokio::join!(Site::start(), Site::start());
    let mut application = Application::create(&eu, "shop").await;
    us.link("eu", &eu).await;
    us.run("links mirror eu shop").await;
    us.until_output("queues list", "shop").await;
    application.fill(&eu, dice).await;
    (eu, us, application)
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn a_switch_loses_no_job() {
    let (eu, us, mut application) = mirrored_application(&mut Dice::announced()).await;
    eu.link("us", &us).await;
    // The switch waits for the transaction.
    let committing = application.with_open_transaction(&eu, us.until_state("shop", "switching"));
    let switching = async {
        us.until_output("links status", "open transaction").await;
        us.run("links switch shop").await
    };
    tokio::join!(committing, switching);
    assert_eq!(application.lost_in(&us).await, [""; 0]);
}

#[tokio::test]
#[ignore = "slow: `cargo xtask ci slow-tests` runs it"]
async fn after_a_takeover_each_job_runs_or_is_a_stray() {
    let mut dice = Dice::announced();
    let (eu, us, mut application) = mirrored_application(&mut dice).await;
    // Otherwise the copy still has the state of the empty queue.
    if dice.percent(50) {
        let copy = async || us.client.describe_queue("shop").await.ok()?.partitions.pop();
        until(copy, |copy| copy.as_ref().is_some_and(|it| it.waiting > 0)).await;
    }
    application.with_open_transaction(&eu, async { eu.proxy.cut(true) }).await;
    let (_, stray) = application.new_job(State::Delayed);
    application.publish(&eu, stray.delay(WAIT)).await;

    take_over_and_rejoin(&eu, &us).await;
    eu.until_state("shop", "copying").await;
    eu.run("links strays shop --publish").await;
    assert_eq!(application.lost_in(&us).await, [""; 0]);
}
