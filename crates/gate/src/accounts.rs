//! The use of quotas on this server: one account for each holder and limit.

use std::collections::{HashMap, HashSet};
use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use liftbridge_auth::{AccessState, Bucket, Holder, Identity, Limit, Network, Source, Ticket};
use metrics::counter;
use parking_lot::Mutex;

use crate::metrics::{QUOTA_DELAYED, QUOTA_DELAYED_SECONDS, QUOTA_REFUSED};
use crate::refusal::Refusal;

/// Beyond this many accounts, new clients under the default share one.
const ACCOUNTS_MAX: usize = 100_000;
/// How many holders have their name in metrics.
const LABELS_MAX: usize = 100;
/// The use of a rate is measured over one to two of these.
const WINDOW: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(crate) struct Accounts {
    burst: Duration,
    table: Mutex<HashMap<(Holder, Limit), Arc<Account>>>,
    labels: Mutex<HashSet<String>>,
}

#[derive(Debug)]
pub(crate) struct Account {
    holder: Holder,
    pub(crate) limit: Limit,
    pub(crate) usage: Mutex<Usage>,
}

#[derive(Debug)]
pub(crate) struct Usage {
    pub(crate) bucket: Bucket,
    /// How many connections or subscriptions are open.
    open: u64,
    /// The start and the amount of the window before, and of the present one.
    windows: [(Duration, u64); 2],
    used_at: Duration,
    /// The delays that the metric lacks, because it counts whole seconds.
    delayed: Duration,
}

/// A limit that applies to a client.
#[derive(Debug)]
pub(crate) struct Allowance {
    /// The quota that sets it.
    quota: Holder,
    pub(crate) value: u64,
    pub(crate) account: Arc<Account>,
}

/// The limits that apply to a client: that of its client id, and that of its user or address. Both hold.
#[derive(Debug, Default)]
pub(crate) struct Allowances([[Option<Allowance>; 2]; Limit::ALL.len()]);

/// A limit that applies to a client, and its use on this server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedLimit {
    /// What is limited.
    pub limit: Limit,
    /// The count, or the amount per second.
    pub value: u64,
    /// The quota that sets it.
    pub holder: Holder,
    /// How many are open, or the recent amount per second.
    pub used: u64,
    /// How long a request would wait now.
    pub delay: Duration,
}

/// An open connection or subscription in the count of a quota.
#[derive(Debug)]
pub struct Slot {
    account: Arc<Account>,
    /// Its place in a second quota.
    _other: Option<Box<Slot>>,
}

impl Accounts {
    pub(crate) fn new(burst: Duration) -> Self {
        Self { burst, table: Mutex::default(), labels: Mutex::default() }
    }

    fn account(&self, holder: Holder, limit: Limit, rate: u64, now: Duration) -> Arc<Account> {
        let mut table = self.table.lock();
        let account = table.entry((holder, limit)).or_insert_with_key(|(holder, _)| {
            let bucket = Bucket::new(rate, self.burst, now);
            let usage = Usage { bucket, open: 0, windows: [(now, 0); 2], used_at: now, delayed: Duration::ZERO };
            Arc::new(Account { holder: holder.clone(), limit, usage: Mutex::new(usage) })
        });
        account.usage.lock().bucket.set_rate(rate, now);
        Arc::clone(account)
    }

    /// Forgets the accounts that no client has and that would be like new ones.
    pub(crate) fn forget_idle(&self, now: Duration) {
        self.table.lock().retain(|_, account| {
            let usage = &mut *account.usage.lock();
            let is_recent = now < usage.used_at + self.burst.max(2 * WINDOW);
            Arc::strong_count(account) > 1 || is_recent || !usage.delay(now).is_zero()
        });
    }

    fn label(&self, holder: &Holder) -> String {
        let label = if let Holder::User(name) = holder { name.to_string() } else { holder.to_string() };
        let mut labels = self.labels.lock();
        if labels.len() < LABELS_MAX {
            labels.insert(label.clone());
        }
        if labels.contains(&label) { label } else { "other".to_owned() }
    }

    pub(crate) fn count_refusal(&self, account: &Account) {
        counter!(QUOTA_REFUSED, "limit" => account.limit.name(), "user" => self.label(&account.holder)).increment(1);
    }

    pub(crate) fn count_delay(&self, account: &Account, delay: Duration) {
        let labels = [("limit", account.limit.name().to_owned()), ("user", self.label(&account.holder))];
        let mut usage = account.usage.lock();
        let seconds = (usage.delayed + delay).as_secs();
        usage.delayed = usage.delayed + delay - Duration::from_secs(seconds);
        counter!(QUOTA_DELAYED, &labels).increment(1);
        counter!(QUOTA_DELAYED_SECONDS, &labels).increment(seconds);
    }
}

impl Usage {
    pub(crate) fn take(&mut self, amount: u64, now: Duration) -> Ticket {
        if now >= self.windows[1].0 + WINDOW {
            let is_recent = now < self.windows[1].0 + 2 * WINDOW;
            self.windows = [if is_recent { self.windows[1] } else { (now, 0) }, (now, 0)];
        }
        (self.windows[1].1, self.used_at) = (self.windows[1].1.saturating_add(amount), now);
        self.bucket.take(amount, now)
    }

    pub(crate) fn give_back(&mut self, ticket: Ticket, amount: u64) {
        if self.bucket.give_back(ticket, amount) {
            self.windows[1].1 = self.windows[1].1.saturating_sub(amount);
        }
    }

    /// How long a new request would wait.
    pub(crate) fn delay(&mut self, now: Duration) -> Duration {
        let ticket = self.bucket.take(0, now);
        self.bucket.delay(ticket, now)
    }

    fn per_second(&mut self, now: Duration) -> u64 {
        self.take(0, now);
        let [(since, earlier), (_, later)] = self.windows;
        let millis = now.saturating_sub(since).as_millis().max(1000);
        (u128::from(earlier.saturating_add(later)) * 1000 / millis).try_into().unwrap_or(u64::MAX)
    }
}

impl Allowances {
    /// The lowest comes first.
    pub(crate) fn of(&self, limit: Limit) -> impl Iterator<Item = &Allowance> {
        self.0[limit as usize].iter().flatten()
    }

    pub(crate) fn accounts(&self, limit: Limit) -> [Option<Arc<Account>>; 2] {
        self.0[limit as usize].each_ref().map(|allowance| allowance.as_ref().map(|it| Arc::clone(&it.account)))
    }

    /// Takes a place in each quota of a count.
    pub(crate) fn open(&self, limit: Limit, accounts: &Accounts) -> Result<Option<Slot>, Refusal> {
        self.of(limit).try_fold(None, |other: Option<Slot>, allowance| {
            let mut slot = allowance.open(accounts)?;
            slot._other = other.map(Box::new);
            Ok(Some(slot))
        })
    }

    pub(crate) fn applied(&self, now: Duration) -> Vec<AppliedLimit> {
        let applied = |Allowance { quota, value, account }: &Allowance| {
            let (limit, mut usage) = (account.limit, account.usage.lock());
            let used = if limit.is_rate() { usage.per_second(now) } else { usage.open };
            AppliedLimit { limit, value: *value, holder: quota.clone(), used, delay: usage.delay(now) }
        };
        self.0.iter().flatten().flatten().map(applied).collect()
    }
}

impl Allowance {
    pub(crate) fn open(&self, accounts: &Accounts) -> Result<Slot, Refusal> {
        let mut usage = self.account.usage.lock();
        if usage.open >= self.value {
            accounts.count_refusal(&self.account);
            return Err(Refusal::TooMany { limit: self.account.limit, count: self.value });
        }
        usage.open += 1;
        Ok(Slot { account: Arc::clone(&self.account), _other: None })
    }
}

impl Slot {
    pub(crate) fn is_of(&self, allowance: &Allowance) -> bool {
        Arc::ptr_eq(&self.account, &allowance.account)
    }
}

impl Drop for Slot {
    fn drop(&mut self) {
        self.account.usage.lock().open -= 1;
    }
}

impl Accounts {
    /// The limits of a client. The local socket has none, because a repair may need it.
    pub(crate) fn allowances(
        &self,
        state: &AccessState,
        identity: &Identity,
        client_id: Option<&str>,
        address: Option<IpAddr>,
        now: Duration,
    ) -> Allowances {
        if state.quotas.is_empty() || identity.source == Source::Local {
            return Allowances::default();
        }
        let own = match address.filter(|_| identity.is_anonymous()) {
            _ if self.table.lock().len() >= ACCOUNTS_MAX => Holder::Default,
            Some(address) => Holder::Network(Network::of_client(address)),
            None => Holder::User(Arc::clone(&identity.name)),
        };
        let mut quotas = state.quotas_of(identity, client_id, address);
        let allowance = |limit, (quota, value): (Holder, u64)| {
            let holder = match (&quota, &own) {
                (Holder::Default, _) => own.clone(),
                // Any client can send any id. With one account for the id, it could use up the quota of others.
                (Holder::Client(id), Holder::User(name)) => Holder::UserClient(Arc::clone(name), Arc::clone(id)),
                (Holder::Client(id), Holder::Network(it)) => Holder::UserClient(it.to_string().into(), Arc::clone(id)),
                _ => quota.clone(),
            };
            Allowance { quota, value, account: self.account(holder, limit, value, now) }
        };
        Allowances(Limit::ALL.map(|limit| {
            std::mem::take(&mut quotas[limit as usize]).map(|quota| quota.map(|quota| allowance(limit, quota)))
        }))
    }

    /// Counts a new connection if a quota names its address. That holds before any login, and for every user.
    pub(crate) fn place_of_address(
        &self,
        state: &AccessState,
        address: IpAddr,
        now: Duration,
    ) -> Result<Option<Slot>, Refusal> {
        let allowances = self.allowances(state, &Identity::anonymous(), None, Some(address), now);
        let allowance = allowances.of(Limit::Connections).find(|allowance| allowance.quota != Holder::Default);
        allowance.map(|allowance| allowance.open(self)).transpose()
    }
}
