//! Waits until moves have reached their goal, and says meanwhile what is missing.

use std::collections::BTreeMap;
use std::time::Duration;

use liftbridge_client::{
    Client, ClusterStatus, Code, DrainProgress, Member, MemberState, MovesReport, PartitionId, PlannedMove,
    ReplicaMove, TroubledPage,
};
use tokio::time::{Instant, sleep};

use super::goal::{Arrival, Goal};
use super::view::progress_text;
use crate::failure::Failure;
use crate::output::note;

const LOOK_INTERVAL: Duration = Duration::from_millis(500);
/// The figures of a move change all the time. They are printed no more often than this.
const NOTE_INTERVAL: Duration = Duration::from_secs(2);
/// A failure counts once it has lasted this long. The server that answers may not have heard of the moves yet.
const FAILURE_DELAY: Duration = Duration::from_secs(2);
/// How long a step that copies nothing may stay without progress.
const STALL_TIMEOUT: Duration = Duration::from_secs(60);
/// The most streams that one request for metadata names.
const STREAMS_PER_REQUEST: usize = 100;

/// The state of the cluster's moves at one moment.
pub(super) struct Snapshot {
    status: ClusterStatus,
    /// `None` if no server knows the call.
    report: Option<MovesReport>,
}

/// Why a goal is not reached.
enum Obstacle {
    /// Something that may take any time.
    Work(String),
    /// Something that takes a moment in a healthy cluster.
    Step(String),
    /// A wait of hours must outlast a short outage.
    Unanswered(Failure),
    Failed(Failure),
}

/// The moves on which a goal depends, by stream and partition.
#[derive(Default)]
struct Awaited(BTreeMap<String, BTreeMap<PartitionId, ReplicaMove>>);

pub(crate) async fn wait_for(goal: &Goal, planned: Vec<PlannedMove>, client: &Client) -> Result<(), Failure> {
    let mut awaited = Awaited::default();
    if let Goal::Assignment(own) = goal {
        awaited.add(own.clone());
    }
    for planned in planned {
        awaited.add(planned.replicas);
    }
    let mut text = String::new();
    let mut changed_at = Instant::now();
    let mut noted = String::new();
    let mut next_note = Instant::now();
    loop {
        let obstacle = match look(goal, &mut awaited, client).await {
            Ok(None) => return Ok(()),
            Ok(Some(obstacle)) => obstacle,
            Err(failure) if failure.is_denied() || failure.is_callers_fault() => return Err(failure),
            Err(failure) => Obstacle::Unanswered(failure),
        };
        if obstacle.text() != text {
            text = obstacle.text();
            changed_at = Instant::now();
        }
        match obstacle {
            Obstacle::Failed(failure) if changed_at.elapsed() >= FAILURE_DELAY => return Err(failure),
            Obstacle::Step(step) if changed_at.elapsed() >= STALL_TIMEOUT => {
                let reason = format!("waited in vain for {step}, see `liftbridge-admin cluster health`");
                return Err(Failure::GoalMissed { reason });
            }
            Obstacle::Unanswered(failure) if changed_at.elapsed() >= STALL_TIMEOUT => return Err(failure),
            Obstacle::Work(_) | Obstacle::Step(_) | Obstacle::Unanswered(_)
                if text != noted && Instant::now() >= next_note =>
            {
                note!("waiting for {text}");
                noted.clone_from(&text);
                next_note = Instant::now() + NOTE_INTERVAL;
            }
            _ => {}
        }
        sleep(LOOK_INTERVAL).await;
    }
}

/// `None` when the goal is reached.
async fn look(goal: &Goal, awaited: &mut Awaited, client: &Client) -> Result<Option<Obstacle>, Failure> {
    let snapshot = Snapshot::take(client).await?;
    for moved in snapshot.listed().filter(|moved| goal.depends_on(moved)) {
        awaited.add(moved.clone());
    }
    if let Some(work) = snapshot.work(goal) {
        return Ok(Some(Obstacle::Work(work)));
    }
    Ok(awaited.check(goal, &snapshot, client).await?.or_else(|| match goal {
        Goal::Drain { server } => snapshot.rest_of_drain(server),
        Goal::Balance | Goal::AllMoves => snapshot.leaderships(),
        Goal::Assignment(_) | Goal::Undrain => None,
    }))
}

impl Obstacle {
    fn text(&self) -> String {
        match self {
            Self::Work(what) | Self::Step(what) => what.clone(),
            Self::Unanswered(_) => "an answer of the cluster".to_owned(),
            Self::Failed(failure) => failure.to_string(),
        }
    }
}

impl Awaited {
    fn add(&mut self, moved: ReplicaMove) {
        self.0.entry(moved.stream.clone()).or_default().insert(moved.partition, moved);
    }

    /// Compares the ended moves with the metadata, which all releases have. A deleted stream needs no move any more.
    async fn check(&self, goal: &Goal, snapshot: &Snapshot, client: &Client) -> Result<Option<Obstacle>, Failure> {
        let names: Vec<&str> = self.0.keys().map(String::as_str).collect();
        let mut streams = Vec::new();
        for names in names.chunks(STREAMS_PER_REQUEST) {
            streams.extend(client.fetch_metadata(names).await?.streams);
        }
        for stream in &streams {
            for now in &stream.partitions {
                let Some(moved) = self.0.get(&stream.name).and_then(|moves| moves.get(&now.id)) else { continue };
                let name = format!("partition {} of `{}`", now.id, stream.name);
                return Ok(Some(match goal.arrival(moved, now) {
                    Arrival::Complete => continue,
                    Arrival::Behind { server } if snapshot.is_live(server) => {
                        Obstacle::Work(format!("new replicas to be in sync, such as {name} on `{server}`"))
                    }
                    Arrival::Behind { server } => Obstacle::Step(format!("`{server}` to come back and copy {name}")),
                    Arrival::Missed => Obstacle::Failed(Failure::GoalMissed {
                        reason: format!(
                            "{name} is on `{}`. Its move was cancelled or replaced, or its new server failed or is full",
                            now.replicas.join(",")
                        ),
                    }),
                }));
            }
        }
        Ok(None)
    }
}

impl Snapshot {
    pub(super) async fn take(client: &Client) -> Result<Self, Failure> {
        let status = client.cluster_status(TroubledPage { skipped: 0, max: 1 }).await?;
        let report = match client.list_moves().await {
            Err(error) if error.code == Code::Unimplemented => None,
            outcome => Some(outcome?),
        };
        Ok(Self { status, report })
    }

    /// The number of moves on which the goal depends.
    pub(super) fn under_way_count(&self, goal: &Goal) -> u64 {
        match goal {
            Goal::Drain { server } if self.report.is_some() => {
                self.drain(server).map_or(0, |drain| drain.kept_count.saturating_sub(drain.staying_count).into())
            }
            Goal::Assignment(_) => self.listed().filter(|moved| goal.depends_on(moved)).count() as u64,
            _ => self.status.counts.moving.into(),
        }
    }

    /// Fails if the drained server keeps partitions that no move takes away.
    pub(super) fn check_nothing_stays(&self, server: &str) -> Result<(), Failure> {
        let staying = match self.report {
            Some(_) => self.drain(server).map(|drain| drain.staying_count),
            // Earlier releases do not count the replicas that are moving away.
            None => self.member(server).filter(|member| member.drained).map(|member| member.partitions_hosted),
        };
        match staying {
            None | Some(0) => Ok(()),
            Some(partitions) => Err(Failure::NotDrained { server: server.to_owned(), partitions }),
        }
    }

    fn work(&self, goal: &Goal) -> Option<String> {
        if self.status.cut_off {
            return Some(format!("`{}` to hear from the controller", self.status.answered_by));
        }
        let Some(report) = self.report.as_ref().filter(|it| it.running_count > 0 || it.queued_count > 0) else {
            // Moves that have begun below feature level 21 are only counted.
            let count = self.status.counts.moving;
            return (count > 0).then(|| format!("the new replicas of {count} partitions to catch up"));
        };
        let first = report.moves.iter().find(|listed| goal.depends_on(&listed.plan.replicas));
        let count = report.running_count.saturating_add(report.queued_count).max(self.status.counts.moving.into());
        // Other moves can take hours. But the goal may depend on any move that is not listed.
        if first.is_none() && count == report.moves.len() as u64 {
            return None;
        }
        let first = first.map(|first| {
            let ReplicaMove { stream, partition, .. } = &first.plan.replicas;
            format!(" (partition {partition} of `{stream}` waits for {})", first.waits_for)
        });
        Some(progress_text(report) + first.as_deref().unwrap_or_default())
    }

    fn rest_of_drain(&self, server: &str) -> Option<Obstacle> {
        if !self.member(server)?.drained {
            return Some(Obstacle::Failed(Failure::GoalMissed { reason: format!("`{server}` is no longer drained") }));
        }
        match self.drain(server) {
            Some(drain) if drain.kept_count > drain.staying_count => {
                Some(Obstacle::Work(format!("partitions to leave `{server}`")))
            }
            Some(drain) if drain.gives_up_vote => Some(Obstacle::Step(format!("`{server}` to give up its vote"))),
            _ => self.check_nothing_stays(server).err().map(Obstacle::Failed),
        }
    }

    fn leaderships(&self) -> Option<Obstacle> {
        let count = self.report.as_ref()?.leaderships_to_move;
        (count > 0).then(|| Obstacle::Step(format!("{count} leaderships to go to their preferred leaders")))
    }

    fn listed(&self) -> impl Iterator<Item = &ReplicaMove> {
        self.report.iter().flat_map(|report| &report.moves).map(|listed| &listed.plan.replicas)
    }

    fn drain(&self, server: &str) -> Option<&DrainProgress> {
        self.report.as_ref()?.drains.iter().find(|drain| drain.server == server)
    }

    fn member(&self, server: &str) -> Option<&Member> {
        self.status.members.iter().find(|member| member.id == server && member.state != MemberState::Leaving)
    }

    fn is_live(&self, server: &str) -> bool {
        self.member(server).is_some_and(|member| member.state == MemberState::Live)
    }
}
