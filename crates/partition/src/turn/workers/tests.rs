use std::collections::VecDeque;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::time::Duration;

use super::*;

/// A job that reports each turn, and ends it when the test says so.
struct Scripted {
    name: &'static str,
    turns: Mutex<VecDeque<Script>>,
    started: SyncSender<(&'static str, String)>,
    go_on: Mutex<Receiver<()>>,
    abandoned: Mutex<Option<Abandoned>>,
    panics_when_abandoned: bool,
}

#[derive(Clone, Copy)]
enum Script {
    Rest,
    Again,
    Panic,
}

impl Job for Scripted {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        let thread = std::thread::current().name().unwrap_or_default().to_owned();
        self.started.send((self.name, thread)).unwrap();
        self.go_on.lock().recv().unwrap();
        match self.turns.lock().pop_front().unwrap() {
            Script::Rest => AfterTurn::Rest,
            Script::Again => AfterTurn::Again,
            Script::Panic => panic!("on purpose"),
        }
    }

    fn abandon(self: Arc<Self>, cause: Abandoned) {
        *self.abandoned.lock() = Some(cause);
        assert!(!self.panics_when_abandoned, "on purpose, once more");
    }
}

struct Fixture {
    workers: Workers<Scripted>,
    started: Receiver<(&'static str, String)>,
    report: SyncSender<(&'static str, String)>,
}

impl Fixture {
    fn new(threads: usize) -> Self {
        Self::of(Workers::new(threads, 1))
    }

    fn of(workers: Workers<Scripted>) -> Self {
        let (report, started) = sync_channel(100);
        Self { workers, started, report }
    }

    fn queue(&self, name: &'static str, turns: &[Script]) -> (Arc<Scripted>, SyncSender<()>) {
        self.queue_one(name, turns, false)
    }

    /// Queues a job that also panics when it is abandoned.
    fn queue_hopeless(&self, name: &'static str, turns: &[Script]) -> (Arc<Scripted>, SyncSender<()>) {
        self.queue_one(name, turns, true)
    }

    fn queue_one(
        &self,
        name: &'static str,
        turns: &[Script],
        panics_when_abandoned: bool,
    ) -> (Arc<Scripted>, SyncSender<()>) {
        let (go_on, waits) = sync_channel(100);
        let turns = Mutex::new(turns.iter().copied().collect());
        let (started, go_on_receiver, abandoned) = (self.report.clone(), Mutex::new(waits), Mutex::new(None));
        let job = Arc::new(Scripted { name, turns, started, go_on: go_on_receiver, abandoned, panics_when_abandoned });
        self.workers.queue(Arc::clone(&job));
        (job, go_on)
    }

    fn next_started(&self) -> &'static str {
        self.started.recv().unwrap().0
    }
}

#[test]
fn a_job_that_wants_more_goes_behind_the_waiting_jobs() {
    let fixture = Fixture::new(1);
    let (_a, a_go) = fixture.queue("a", &[Script::Again, Script::Rest]);
    let (_b, b_go) = fixture.queue("b", &[Script::Rest]);
    a_go.send(()).unwrap();
    a_go.send(()).unwrap();
    b_go.send(()).unwrap();
    assert_eq!([fixture.next_started(), fixture.next_started(), fixture.next_started()], ["a", "b", "a"]);
    fixture.workers.stop(true);
}

#[test]
fn there_are_never_more_threads_than_the_bound_and_they_have_names() {
    let fixture = Fixture::new(2);
    let jobs: Vec<_> = (0..4).map(|_| fixture.queue("a", &[Script::Rest])).collect();
    let mut threads: Vec<String> = (0..2).map(|_| fixture.started.recv().unwrap().1).collect();
    threads.sort();
    assert_eq!(threads, ["log-worker-0", "log-worker-1"]);
    assert!(fixture.started.try_recv().is_err(), "a third thread took a job");
    jobs.iter().for_each(|(_, go_on)| go_on.send(()).unwrap());
    fixture.workers.stop(true);
}

#[test]
fn turns_that_stall_do_not_hold_up_the_others() {
    let fixture = Fixture::new(4);
    // The second time, the threads are idle and have to be woken.
    for _ in 0..2 {
        let stalled = ["a", "b", "c", "d"].map(|name| fixture.queue(name, &[Script::Rest]));
        let mut started = stalled.each_ref().map(|_| fixture.next_started());
        started.sort_unstable();
        assert_eq!(started, ["a", "b", "c", "d"]);
        stalled.iter().for_each(|(_, go_on)| go_on.send(()).unwrap());
    }
    fixture.workers.stop(true);
}

/// Counts itself, and sometimes waits for a while.
struct Counted(SyncSender<()>, u32);

impl Job for Counted {
    type Scratch = ();

    fn run(self: Arc<Self>, (): &mut ()) -> AfterTurn {
        (0..self.1).for_each(|_| std::thread::yield_now());
        self.0.send(()).unwrap();
        AfterTurn::Rest
    }

    fn abandon(self: Arc<Self>, _: Abandoned) {}
}

#[test]
fn no_job_is_left_in_the_queue_whenever_it_comes() {
    for workers in [Workers::new(1, 1), Workers::new(3, 1), Workers::new(4, 4), Workers::named("all", 3)] {
        let (done, count) = sync_channel(100);
        for round in 0..500 {
            let burst = 1 + round % 7;
            (0..burst).for_each(|_| workers.queue(Arc::new(Counted(done.clone(), round % 3))));
            workers.blocking(|| (0..burst).for_each(|_| count.recv_timeout(Duration::from_secs(60)).unwrap()));
        }
    }
}

#[test]
fn a_panic_costs_one_turn_and_no_thread() {
    let fixture = Fixture::new(1);
    let (bad, bad_go) = fixture.queue("bad", &[Script::Panic]);
    let (_good, good_go) = fixture.queue("good", &[Script::Rest]);
    bad_go.send(()).unwrap();
    good_go.send(()).unwrap();
    assert_eq!([fixture.next_started(), fixture.next_started()], ["bad", "good"]);
    fixture.workers.stop(true);
    assert_eq!(*bad.abandoned.lock(), Some(Abandoned::Panicked));
}

#[test]
fn a_second_panic_costs_no_thread_either() {
    let fixture = Fixture::new(1);
    let (bad, bad_go) = fixture.queue_hopeless("bad", &[Script::Panic]);
    let (_good, good_go) = fixture.queue("good", &[Script::Rest]);
    good_go.send(()).unwrap();
    bad_go.send(()).unwrap();
    let started = [(); 2].map(|()| fixture.started.recv_timeout(Duration::from_secs(20)).map(|(name, _)| name));
    assert_eq!(started, [Ok("bad"), Ok("good")]);
    fixture.workers.stop(true);
    assert_eq!(*bad.abandoned.lock(), Some(Abandoned::Panicked));
}

#[test]
fn a_job_that_panics_when_it_is_abandoned_does_not_keep_the_others_from_being_told() {
    let fixture = Fixture::new(1);
    let (_running, go_on) = fixture.queue("running", &[Script::Rest]);
    assert_eq!(fixture.next_started(), "running");
    let (_bad, _bad_go) = fixture.queue_hopeless("bad", &[]);
    let (good, _good_go) = fixture.queue("good", &[]);
    std::thread::scope(|scope| {
        let stopping = scope.spawn(|| fixture.workers.stop(false));
        while good.abandoned.lock().is_none() && !stopping.is_finished() {
            std::thread::yield_now();
        }
        go_on.send(()).unwrap();
    });
    assert_eq!(*good.abandoned.lock(), Some(Abandoned::Stopped));
}

#[test]
fn a_finishing_stop_runs_the_queued_jobs_and_takes_no_new_ones() {
    let fixture = Fixture::new(1);
    let (_a, a_go) = fixture.queue("a", &[Script::Again, Script::Rest]);
    let (b, b_go) = fixture.queue("b", &[Script::Rest]);
    [&a_go, &a_go, &b_go].iter().for_each(|go_on| go_on.send(()).unwrap());
    fixture.workers.stop(true);
    assert_eq!(fixture.started.try_iter().count(), 3);
    let (late, _late_go) = fixture.queue("late", &[]);
    assert_eq!((*b.abandoned.lock(), *late.abandoned.lock()), (None, Some(Abandoned::Stopped)));
}

#[test]
fn a_fast_stop_abandons_the_jobs_that_have_not_begun() {
    let fixture = Fixture::new(1);
    let (_a, a_go) = fixture.queue("a", &[Script::Rest]);
    assert_eq!(fixture.next_started(), "a");
    let (b, _b_go) = fixture.queue("b", &[]);
    std::thread::scope(|scope| {
        scope.spawn(|| fixture.workers.stop(false));
        while b.abandoned.lock().is_none() {
            std::thread::yield_now();
        }
        a_go.send(()).unwrap();
    });
    assert_eq!(*b.abandoned.lock(), Some(Abandoned::Stopped));
}

#[test]
fn without_threads_turns_are_taken_when_the_caller_says_so_and_by_its_thread() {
    let fixture = Fixture::of(Workers::without_threads());
    let (_a, a_go) = fixture.queue("a", &[Script::Again, Script::Rest]);
    let (_b, b_go) = fixture.queue("b", &[Script::Rest]);
    [&a_go, &a_go, &b_go].iter().for_each(|go_on| go_on.send(()).unwrap());
    assert!(fixture.started.try_recv().is_err(), "the caller has not said so yet");
    fixture.workers.run_queued();
    let this_thread = std::thread::current().name().unwrap_or_default().to_owned();
    let turns = ["a", "b", "a"].map(|name| (name, this_thread.clone()));
    assert_eq!(fixture.started.try_iter().collect::<Vec<_>>(), turns);
    let (late, _late_go) = fixture.queue("late", &[]);
    fixture.workers.stop(false);
    assert_eq!(*late.abandoned.lock(), Some(Abandoned::Stopped));
}
