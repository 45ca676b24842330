//! Holds a client to its quotas: delays it when it is over a rate, and counts its subscriptions.

use std::fmt;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use liftbridge_auth::{Limit, Ticket};

use crate::accounts::{Account, AppliedLimit, Slot};
use crate::caller::Caller;
use crate::refusal::Refusal;

/// A call settles with its account each time it has used this part of a second's rate. So most messages need no lock
/// and no clock.
const SETTLEMENTS_PER_SECOND: u64 = 200;
/// The longest pause before a refusal. Some clients try again at once.
const REFUSAL_PAUSE_MAX: Duration = Duration::from_secs(1);

/// Counts what a call with many messages uses of one rate. A message passes first and is paid for afterwards.
#[derive(Debug)]
pub struct Meter {
    caller: Caller,
    limit: Limit,
    /// The generation of the view that `step` is from.
    generation: u64,
    /// How much the call may owe. `None` = no quota applies.
    step: Option<u64>,
    owed: u64,
}

/// The time that a client has to wait. It gets shorter when the quota is raised.
#[must_use = "the client is not slowed down unless the call waits"]
pub struct Delay {
    until_over: Pin<Box<dyn Future<Output = ()> + Send + Sync>>,
    expected: Duration,
}

impl Caller {
    /// The limits that apply to the client, and their use on this server.
    pub fn quotas(&self) -> Vec<AppliedLimit> {
        self.permissions().allowances.applied(self.gate().uptime())
    }

    /// Counts a subscription for as long as the result is kept.
    ///
    /// # Errors
    /// When the client has as many as its quota allows.
    pub fn open_subscription(&self) -> Result<Option<Slot>, Refusal> {
        self.permissions().allowances.open(Limit::Subscriptions, &self.gate().accounts).map_err(|it| self.noted(it))
    }

    /// The client's lowest quota of this kind, if it has one.
    pub fn quota(&self, limit: Limit) -> Option<u64> {
        self.permissions().allowances.of(limit).next().map(|allowance| allowance.value)
    }

    /// A meter for one call.
    pub fn meter(&self, limit: Limit) -> Meter {
        Meter { caller: self.clone(), limit, generation: 0, step: None, owed: 0 }
    }

    /// Waits until a request may use this amount. Returns how long it has waited.
    ///
    /// # Errors
    /// When the wait would be longer than `timeout`. Then the request is not counted.
    pub async fn wait_for_turn(
        &self,
        limit: Limit,
        amount: u64,
        timeout: Option<Duration>,
    ) -> Result<Duration, Refusal> {
        let accounts = self.accounts(limit);
        if accounts.iter().all(Option::is_none) {
            return Ok(Duration::ZERO);
        }
        let (began, mut turns) = (self.gate().uptime(), [None, None]);
        for (index, account) in accounts.iter().flatten().enumerate() {
            match Turn::take(account, amount, began, timeout) {
                Ok(turn) => turns[index] = Some(turn),
                Err(wait) => {
                    drop(turns);
                    let pause = timeout.unwrap_or_default().min(REFUSAL_PAUSE_MAX);
                    self.gate().accounts.count_refusal(account);
                    Box::pin(tokio::time::sleep(pause)).await;
                    return Err(self.noted(Refusal::Throttled { limit, wait: wait - pause }));
                }
            }
        }
        let mut waited = Duration::ZERO;
        for turn in turns.iter().flatten().filter(|turn| !turn.is_due) {
            self.clone().delay(Arc::clone(turn.account), turn.ticket).await;
            waited = self.gate().uptime() - began;
        }
        turns.iter_mut().flatten().for_each(|turn| turn.is_used = true);
        Ok(waited)
    }

    fn accounts(&self, limit: Limit) -> [Option<Arc<Account>>; 2] {
        self.permissions().allowances.accounts(limit)
    }

    fn delay(self, account: Arc<Account>, ticket: Ticket) -> Delay {
        let expected = account.usage.lock().bucket.delay(ticket, self.gate().uptime());
        let until_over = Box::pin(async move {
            let _counted = Counted { caller: &self, account: &account, began: self.gate().uptime() };
            let mut changes = self.gate().changes.subscribe();
            // Asking for the account gives it the newest rate. If another quota applies now, the old debt is over.
            while self.accounts(account.limit).iter().flatten().any(|present| Arc::ptr_eq(present, &account)) {
                let wait = account.usage.lock().bucket.delay(ticket, self.gate().uptime());
                if wait.is_zero() {
                    break;
                }
                let _ = tokio::time::timeout(wait, changes.changed()).await;
            }
        });
        Delay { until_over, expected }
    }
}

/// Adds a delay to the metrics when it is dropped. So a delay also counts if a listener ends it early.
struct Counted<'a> {
    caller: &'a Caller,
    account: &'a Account,
    began: Duration,
}

impl Drop for Counted<'_> {
    fn drop(&mut self) {
        let gate = self.caller.gate();
        gate.accounts.count_delay(self.account, gate.uptime() - self.began);
    }
}

/// A place in the queue of an account. It gives its amount back if it is dropped unused.
struct Turn<'a> {
    account: &'a Arc<Account>,
    ticket: Ticket,
    amount: u64,
    /// Whether it was due when it was taken.
    is_due: bool,
    is_used: bool,
}

impl<'a> Turn<'a> {
    /// Fails with the time to wait, if that is longer than `timeout`.
    fn take(
        account: &'a Arc<Account>,
        amount: u64,
        now: Duration,
        timeout: Option<Duration>,
    ) -> Result<Self, Duration> {
        let mut usage = account.usage.lock();
        match usage.delay(now) {
            wait if timeout.is_some_and(|timeout| wait > timeout) => Err(wait),
            wait => {
                Ok(Self { account, ticket: usage.take(amount, now), amount, is_due: wait.is_zero(), is_used: false })
            }
        }
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        if !self.is_used {
            self.account.usage.lock().give_back(self.ticket, self.amount);
        }
    }
}

impl Meter {
    /// Counts an amount that has passed. Nothing more may pass until the delay is over.
    #[inline]
    pub fn spend(&mut self, amount: u64) -> Option<Delay> {
        if self.generation < self.caller.gate().generation() {
            self.follow_quotas();
        }
        let step = self.step?;
        self.owed += amount;
        if self.owed < step { None } else { self.settle() }
    }

    /// Counts an amount without a delay. The next [`Self::settle`] has the delay, or the client's next call.
    pub fn owe(&mut self, amount: u64) {
        self.owed += amount;
    }

    /// Pays what the call owes. Returns the delay if the client is in debt, by this call or by others.
    pub fn settle(&mut self) -> Option<Delay> {
        self.take_turn(0)
    }

    /// Counts an amount that may pass only after the delay. So large amounts that come together pass one by one.
    pub fn take_turn(&mut self, amount: u64) -> Option<Delay> {
        let owed = std::mem::take(&mut self.owed);
        let [one, other] = self.caller.accounts(self.limit).map(|account| {
            let (account, now) = (account?, self.caller.gate().uptime());
            let ticket = {
                let mut usage = account.usage.lock();
                usage.take(owed, now);
                let ticket = usage.take(amount, now);
                (!usage.bucket.delay(ticket, now).is_zero()).then_some(ticket)?
            };
            Some(self.caller.clone().delay(account, ticket))
        });
        Delay::both(one, other)
    }

    fn follow_quotas(&mut self) {
        let permissions = self.caller.permissions();
        self.generation = permissions.view.generation;
        self.step =
            permissions.allowances.of(self.limit).next().map(|allowance| allowance.value / SETTLEMENTS_PER_SECOND);
    }
}

impl Drop for Meter {
    fn drop(&mut self) {
        if self.owed > 0 {
            // The client's next call waits for it.
            drop(self.settle());
        }
    }
}

impl Delay {
    /// How long it lasts, unless the quota changes.
    pub fn expected(&self) -> Duration {
        self.expected
    }

    #[inline]
    pub(crate) fn both(one: Option<Self>, other: Option<Self>) -> Option<Self> {
        match (one, other) {
            (Some(one), Some(other)) => {
                let expected = one.expected.max(other.expected);
                Some(Self { until_over: Box::pin(async move { _ = tokio::join!(one, other) }), expected })
            }
            (one, other) => one.or(other),
        }
    }
}

impl Future for Delay {
    type Output = ();

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<()> {
        self.until_over.as_mut().poll(context)
    }
}

impl fmt::Debug for Delay {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Delay")
    }
}
