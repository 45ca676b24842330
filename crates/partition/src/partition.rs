//! One partition on this server: its mailbox, its state, and what it shows to readers.
//!
//! A partition has no task, timer or thread of its own. Events go to its [`Mailbox`]. The first event queues a turn
//! at the server's workers. The worker that takes the turn owns the partition's [`Core`] until the turn ends.
//! Events that arrive meanwhile are the batch of the next turn, and share its sync. Readers need no turn: they look
//! at the `PublishedState`.
//!
//! The broker decides which streams exist and which clients may publish, and it sends the answers.

use std::sync::Arc;
use std::time::Duration;

use liftbridge_commitlog::ClientTimes;
use parking_lot::{Condvar, Mutex, RwLock};

use crate::context::PartitionContext;
use crate::host::PartitionHost;
use crate::state::Core;
use crate::turn::{Activity, Duty, Event, Lingering, Mailbox, OnDuty, Wake, queue_turn};
use crate::write::StreamPolicy;

/// One partition on this server. What the broker can ask of it is in `handle`. A `Turn` does its work.
#[derive(Debug)]
pub struct Partition {
    pub(crate) host: Arc<PartitionHost>,
    pub(crate) context: Arc<PartitionContext>,
    /// What the stream accepts. Publishers read it without waiting for a turn.
    pub(crate) policy: RwLock<StreamPolicy>,
    pub(crate) mailbox: Mutex<Mailbox>,
    /// Wakes the turn that waits for more publishers, see `Wake::Gathered`.
    pub(crate) more_came: Condvar,
    /// Locked by the worker that has the partition's turn, for the whole turn. Only a compactor that failed locks
    /// it too, for a moment.
    pub(crate) core: Mutex<Core>,
    pub(crate) activity: Activity,
    pub(crate) time_notes: Mutex<Option<TimeNotes>>,
}

/// The notes for lookups by time, with the log and the leadership that they are about.
#[derive(Debug)]
pub(crate) struct TimeNotes {
    pub(crate) generation: u64,
    pub(crate) leadership: u64,
    pub(crate) times: Arc<Mutex<ClientTimes>>,
}

impl Partition {
    /// Adds an event to the mailbox, and sees to it that a turn comes.
    pub(crate) fn post(self: &Arc<Self>, event: Event) {
        self.post_events([event]);
    }

    /// Like [`Self::post`], for a job of the log workers. Its own thread can take the turn, so no other is woken.
    pub(crate) fn post_from_job(self: &Arc<Self>, event: Event) {
        let wake = self.mailbox.lock().push(event, self.lingering());
        if wake == Wake::Queue { self.host.workers.queue_from_job(Arc::clone(self) as _) } else { self.wake(wake) }
    }

    pub(crate) fn lingering(&self) -> Lingering {
        let limits = &self.context.server.limits;
        Lingering { enabled: !limits.batch_time_max.is_zero(), messages_max: limits.batch_messages_max }
    }

    /// Adds events to the mailbox. Returns whether publishes are held until the partition is resumed. Only publishes
    /// are ever held.
    pub(crate) fn post_events(self: &Arc<Self>, events: impl IntoIterator<Item = Event>) -> bool {
        let lingering = self.lingering();
        let mut mailbox = self.mailbox.lock();
        let Some(wake) = events.into_iter().map(|event| mailbox.push(event, lingering)).max() else {
            return false;
        };
        let holds_publishes = mailbox.holds_publishes();
        drop(mailbox);
        self.wake(wake);
        holds_publishes
    }

    /// Does what a push to the mailbox asks for.
    pub(crate) fn wake(self: &Arc<Self>, wake: Wake) {
        match wake {
            Wake::Nothing => {}
            Wake::Gathered => {
                self.more_came.notify_one();
            }
            Wake::Queue => queue_turn(&self.host.workers, Arc::clone(self) as _),
            Wake::Linger => self.remind(self.context.server.limits.batch_time_max, Duty::Append),
        }
    }

    /// Has the partition reminded of `duty` after `wait`.
    pub(crate) fn remind(self: &Arc<Self>, wait: Duration, duty: Duty) {
        self.host.upkeep.schedule(wait, duty, Arc::downgrade(self));
    }

    /// Notes that the partition's files or caches are in use. They are closed when they have not been used for a
    /// while.
    pub(crate) fn touch(self: &Arc<Self>) {
        self.activity.note_use(self.context.server.clock.elapsed());
        self.plan_parking();
    }

    /// Schedules a reminder to park the partition, unless there is one.
    pub(crate) fn plan_parking(self: &Arc<Self>) {
        if self.activity.begin_wait() {
            self.remind(self.context.server.limits.park_after, Duty::Park);
        }
    }

    /// When to look again whether the partition may be parked; `None` = it may be parked now.
    pub(crate) fn park_wait(&self) -> Option<Duration> {
        let idle = self.activity.idle_time(self.context.server.clock.elapsed());
        let wait = self.host.active.idle_time_max().saturating_sub(idle);
        Some(wait.min(self.context.server.limits.park_after)).filter(|wait| !wait.is_zero())
    }
}

impl OnDuty for Partition {
    fn on_duty(self: Arc<Self>, duty: Duty) {
        match duty {
            Duty::Append => {
                let wake = self.mailbox.lock().linger_over();
                self.wake(wake);
            }
            Duty::Park => self.on_park_due(),
            Duty::Clean => self.queue_chore(duty),
            Duty::Sync | Duty::Note | Duty::CleanAtOnce | Duty::Tick | Duty::Pause | Duty::MendKeys => {
                self.post(Event::Duty(duty))
            }
        }
    }
}

impl Partition {
    /// Parks the partition, unless it was used in the meantime.
    fn on_park_due(self: &Arc<Self>) {
        match self.park_wait() {
            None => self.queue_chore(Duty::Park),
            Some(wait) => self.remind(wait, Duty::Park),
        }
    }
}
