//! Serves the pulls of one connection.

use std::collections::{HashMap, VecDeque};
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::Action;
use liftbridge_gate::{Caller, Need, Slot};
use liftbridge_nats::{ApiError, Receivers};
use liftbridge_pool::Claim;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio::time::{Instant, sleep_until, timeout};

use super::courier::Courier;
use super::feed::{Feed, Supply, TAKE_COUNT_MAX, Taken};
use crate::consumers::{Consumer, ConsumerId, PullPermit};
use crate::protocol::calls::ConsumerName;
use crate::protocol::pulls::{Pull, PullRequest, PullStep};
use crate::protocol::status::Status;
use crate::refusals::refused;
use crate::service::Service;

/// A task without pulls ends after this long.
const IDLE_TIME_MAX: Duration = Duration::from_secs(2);
/// One take serves at most this many pulls.
const PULLS_PER_TAKE: usize = 64;

/// The way from a connection to the tasks that serve its pulls. Each pull has a permit, so the channels have a bound.
#[derive(Default)]
pub(crate) struct Pulls {
    tasks: HashMap<ConsumerId, UnboundedSender<Incoming>>,
}

struct Incoming {
    request: PullRequest,
    inbox: Box<str>,
    permits: Permits,
}

struct Permits {
    _of_consumer: PullPermit,
    _of_server: Claim,
}

impl Pulls {
    /// Takes a pull, or returns the status that refuses it.
    pub(crate) fn take(
        &mut self,
        service: &Arc<Service>,
        caller: &Caller,
        name: ConsumerName<'_>,
        request: &[u8],
        inbox: &str,
    ) -> Result<(), Status> {
        let denied = |refusal| Status::of(&refused(refusal));
        caller.confirm(&Need::on(Action::Subscribe, name.stream)).map_err(denied)?;
        let consumer = service.consumers.get(&name.queue_name()).ok_or_else(Status::no_responders)?;
        if consumer.is_queue() {
            caller.confirm(&Need::on(Action::JoinConsumerGroup, &consumer.queue_name)).map_err(denied)?;
        }
        let request = PullRequest::parse(request)?;
        request.check(&consumer.config)?;
        let permits = Permits {
            _of_consumer: service.consumers.admit_pull(&consumer).ok_or_else(|| exceeded(""))?,
            _of_server: claim(service, caller)?,
        };
        let mut pull = Incoming { request, inbox: inbox.into(), permits };
        if let Some(task) = self.tasks.get(&consumer.id()) {
            let Err(returned) = task.send(pull) else { return Ok(()) };
            pull = returned.0;
        }
        self.start_task(service, caller, consumer, pull)
    }

    fn start_task(
        &mut self,
        service: &Arc<Service>,
        caller: &Caller,
        consumer: Arc<Consumer>,
        first: Incoming,
    ) -> Result<(), Status> {
        let subscribers = service.subscribers.as_ref().ok_or_else(Status::no_responders)?;
        let slot = caller.open_subscription().map_err(|refusal| exceeded(&format!(": {refusal}")))?;
        let (sender, incoming) = unbounded_channel();
        let mut waiting = WaitingPulls {
            incoming: Some(incoming),
            pulls: VecDeque::new(),
            courier: Courier::new(subscribers),
            puller: caller.clone(),
            began: Instant::now(),
            has_new: false,
            message_bytes: 1,
        };
        waiting.add(first);
        if self.tasks.len() == self.tasks.capacity() {
            self.tasks.retain(|_, task| !task.is_closed());
        }
        self.tasks.insert(consumer.id(), sender);
        let feed = Feed::new(Arc::clone(service), consumer);
        service.spawn(
            PullTask { feed, caller: caller.clone(), waiting, _claim: claim(service, caller)?, _slot: slot }.run(),
        );
        Ok(())
    }
}

/// The status of a pull that finds no room. Clients know it, and pull again later.
fn exceeded(reason: &str) -> Status {
    Status::new(409, &format!("Exceeded MaxWaiting{reason}"))
}

fn claim(service: &Service, caller: &Caller) -> Result<Claim, Status> {
    let pool = &service.waiting_pulls;
    let owner = Some(caller.owner());
    pool.try_take(owner, 1).ok_or_else(|| exceeded(&format!(": {}", pool.refuse(owner))))
}

/// Serves the pulls of one connection for one consumer, in their order.
struct PullTask {
    feed: Feed,
    caller: Caller,
    waiting: WaitingPulls,
    _claim: Claim,
    _slot: Option<Slot>,
}

impl PullTask {
    async fn run(mut self) {
        let mut knows_position = false;
        while self.waiting.until_any().await {
            if !self.feed.follow() {
                return self.waiting.end_all(&Status::new(409, "Consumer Deleted"));
            }
            if std::mem::take(&mut self.waiting.has_new) && self.feed.supply == Supply::Drained {
                self.feed.supply = Supply::Likely;
            }
            let Some(mut receivers) = self.waiting.first_receivers() else { continue };
            let ready = async {
                receivers.until_ready().await;
                self.feed.until_ready(&self.caller).await;
            };
            tokio::select! {
                biased;
                () = ready => {}
                () = self.waiting.next_event() => continue,
            }
            if let Err(error) = self.serve().await {
                return self.waiting.end_all(&Status::of(&error));
            }
            if self.feed.supply == Supply::Drained && !std::mem::replace(&mut knows_position, true) {
                let delivered = self.waiting.meanwhile(self.feed.delivered()).await;
                self.waiting.courier.last = delivered.unwrap_or(self.waiting.courier.last);
            }
            tokio::task::consume_budget().await;
        }
    }

    async fn serve(&mut self) -> Result<(), ApiError> {
        self.waiting.on_time();
        let count = self.waiting.wanted_count();
        if count == 0 || !self.feed.follow() {
            return Ok(());
        }
        self.waiting.has_new = false;
        let mut taken = self.waiting.meanwhile(self.feed.take(&self.caller, count)).await.map_err(refused)?;
        self.waiting.send(&self.feed.consumer, &mut taken);
        self.feed.finish(&self.caller, taken);
        // A pull that has come during the take must also see the messages that have come during it.
        match self.feed.supply {
            Supply::Drained if !self.waiting.has_new => self.waiting.step_all(|pull| pull.on_drained()),
            Supply::Unavailable => self.waiting.step_all(|pull| pull.on_unavailable()),
            _ => {}
        }
        Ok(())
    }
}

struct WaitingPulls {
    /// `None` when no more pulls can come.
    incoming: Option<UnboundedReceiver<Incoming>>,
    pulls: VecDeque<Waiting>,
    courier: Courier,
    puller: Caller,
    began: Instant,
    /// Whether a pull has come since the last take began.
    has_new: bool,
    /// The size of the last message, from which it guesses how many more fit into a pull.
    message_bytes: usize,
}

struct Waiting {
    pull: Pull,
    inbox: Box<str>,
    _permits: Permits,
}

impl WaitingPulls {
    fn add(&mut self, Incoming { request, inbox, permits }: Incoming) {
        self.pulls.push_back(Waiting { pull: Pull::new(request, self.began.elapsed()), inbox, _permits: permits });
        self.has_new = true;
    }

    /// Waits until there is a pull. Returns `false` if none will come.
    async fn until_any(&mut self) -> bool {
        while let Some(pull) = self.incoming.as_mut().and_then(|incoming| incoming.try_recv().ok()) {
            self.add(pull);
        }
        while self.pulls.is_empty() {
            let Some(incoming) = &mut self.incoming else { return false };
            match timeout(IDLE_TIME_MAX, incoming.recv()).await {
                Ok(Some(pull)) => self.add(pull),
                Ok(None) => return false,
                // The connection starts another task for its next pull. One that is on its way still arrives here.
                Err(_) => incoming.close(),
            }
        }
        true
    }

    /// Waits until a pull comes or has something to do, and does that. Cancel safe.
    async fn next_event(&mut self) {
        let due = self.pulls.iter().filter_map(|waiting| waiting.pull.next_time()).min();
        let due = due.and_then(|due| self.began.checked_add(due));
        let is_open = self.incoming.is_some();
        tokio::select! {
            () = sleep_until(due.unwrap_or(self.began)), if due.is_some() => self.on_time(),
            pull = async { self.incoming.as_mut()?.recv().await }, if is_open => match pull {
                Some(pull) => self.add(pull),
                None => self.incoming = None,
            },
            else => std::future::pending().await,
        }
    }

    /// Awaits a future, and meanwhile sends heartbeats and ends the pulls that expire.
    async fn meanwhile<T>(&mut self, future: impl Future<Output = T>) -> T {
        let mut future = pin!(future);
        loop {
            tokio::select! {
                biased;
                output = &mut future => return output,
                () = self.next_event() => {}
            }
        }
    }

    fn on_time(&mut self) {
        let now = self.began.elapsed();
        self.step_all(|pull| pull.on_time(now));
    }

    fn step_all(&mut self, step_of: impl Fn(&mut Pull) -> PullStep) {
        let courier = &mut self.courier;
        self.pulls.retain_mut(|waiting| {
            let step = step_of(&mut waiting.pull);
            match &step {
                PullStep::Heartbeat => {
                    let heartbeat = Status::heartbeat(courier.last);
                    send_status(courier, &self.puller, &waiting.inbox, &heartbeat);
                }
                PullStep::End(Some(status)) => send_status(courier, &self.puller, &waiting.inbox, status),
                PullStep::Wait | PullStep::End(None) => {}
            }
            !matches!(step, PullStep::End(_))
        });
    }

    /// Ends all pulls, also those that are on their way.
    fn end_all(mut self, status: &Status) {
        if let Some(mut incoming) = self.incoming.take() {
            incoming.close();
            while let Ok(pull) = incoming.try_recv() {
                self.add(pull);
            }
        }
        self.step_all(|_| PullStep::End(Some(status.clone())));
    }

    /// The subscribers of the first pull. Drops the pulls before it whose inboxes have none any more.
    fn first_receivers(&mut self) -> Option<Receivers> {
        loop {
            let receivers = self.courier.outlet.of_pull(&self.pulls.front()?.inbox, &self.puller);
            if receivers.first().is_some() {
                return Some(receivers);
            }
            self.pulls.pop_front();
        }
    }

    /// How many messages the first pulls want. Drops those of them whose inboxes have no subscriber any more.
    fn wanted_count(&mut self) -> u64 {
        let mut count: u64 = 0;
        let mut position = 0;
        while let Some(waiting) =
            self.pulls.get(position).filter(|_| position < PULLS_PER_TAKE && count < TAKE_COUNT_MAX)
        {
            if self.courier.outlet.of_pull(&waiting.inbox, &self.puller).first().is_some() {
                count = count.saturating_add(waiting.pull.wanted_count(self.message_bytes));
                position += 1;
            } else {
                self.pulls.remove(position);
            }
        }
        count
    }

    /// Sends as many of the messages as the pulls take.
    fn send(&mut self, consumer: &Consumer, taken: &mut Taken) {
        let now = self.began.elapsed();
        while taken.sent_count < taken.messages.len()
            && let Some(receivers) = self.first_receivers()
            && let Some(waiting) = self.pulls.front_mut()
        {
            let mut step = PullStep::Wait;
            while step == PullStep::Wait
                && let Some(message) = taken.messages.get(taken.sent_count)
            {
                let prepared = self.courier.prepare(consumer, message);
                self.message_bytes = prepared.bytes();
                step = match waiting.pull.admit(prepared.bytes(), now).map(|()| prepared.send(&receivers)) {
                    Ok(true) => {
                        taken.sent_count += 1;
                        waiting.pull.after_message()
                    }
                    Ok(false) => PullStep::End(None),
                    Err(status) => PullStep::End(Some(status)),
                };
            }
            if let PullStep::End(status) = step {
                status.iter().for_each(|status| send_status(&mut self.courier, &self.puller, &waiting.inbox, status));
                self.pulls.pop_front();
            }
        }
        self.courier.outlet.flush();
    }
}

fn send_status(courier: &mut Courier, puller: &Caller, inbox: &str, status: &Status) {
    let receivers = courier.outlet.of_pull(inbox, puller);
    courier.outlet.send(&receivers, &status.to(inbox));
    courier.outlet.flush();
}
