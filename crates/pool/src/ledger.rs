//! Who holds how much of one pool, who waits for more, and who is served next.

use std::collections::{BTreeMap, HashMap, VecDeque};
use std::task::Waker;

use liftbridge_auth::{Owner, Share};

/// How many users can overdraw at the same time. With one, a single stalled request would keep all others from it.
const OVERDRAFTS_MAX: usize = 4;

/// A user, or `None` for the server itself.
pub(crate) type Holder = Option<Owner>;
/// Names one wait.
pub(crate) type Ticket = u64;

/// What a waiter gets.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Grant {
    /// The amount that it has asked for.
    Amount(usize),
    /// The right to grow without any room. Requests that have arrived in part would otherwise wait for each other.
    Overdraft,
}

#[derive(Debug)]
pub(crate) struct Waiter {
    pub(crate) amount: usize,
    pub(crate) may_overdraw: bool,
    pub(crate) waker: Waker,
}

#[derive(Debug, Default)]
struct Account {
    held: usize,
    /// The part of `held` that it has forced beyond the common part.
    excess: usize,
    has_overdraft: bool,
    line: BTreeMap<Ticket, Waiter>,
}

#[derive(Debug, Default)]
pub(crate) struct Ledger {
    common: usize,
    size: usize,
    used: usize,
    /// The sum of the accounts' excesses. It is a part of `used`.
    excess: usize,
    overdrafts: usize,
    /// Mostly there are few, and then comparing names is cheaper than hashing one.
    accounts: BTreeMap<Holder, Account>,
    /// The holders with a line. They are served in turns.
    waiting: VecDeque<Holder>,
    /// What waiters have got and not collected yet.
    granted: HashMap<Ticket, Grant>,
    next_ticket: Ticket,
    /// The waiters that have got something. The caller wakes them once it has left the lock.
    pub(crate) served: Vec<Waker>,
}

impl Ledger {
    pub(crate) fn new(common: usize, reserve: usize) -> Self {
        Self { common, size: common.saturating_add(reserve), ..Self::default() }
    }

    pub(crate) fn used(&self) -> usize {
        self.used
    }

    /// The pool as a holder sees it. The excess of others is their own problem, so it cannot take the reserve.
    /// Addresses cost a client little, so together they leave a quarter of the reserve to users with a name.
    fn share_of(&self, holder: &Holder, account: Option<&Account>) -> Share {
        let (held, own_excess) = account.map_or((0, 0), |account| (account.held, account.excess));
        let is_address = holder.as_ref().is_some_and(|owner| owner.user_name().is_none());
        let size = if is_address { self.size - (self.size - self.common) / 4 } else { self.size };
        Share { size: size as u64, used: (self.used - self.excess + own_excess) as u64, held: held as u64 }
    }

    fn fits(&self, share: Share, amount: usize) -> bool {
        let (amount, common) = (amount as u64, self.common as u64);
        let used_then = share.used.saturating_add(amount);
        let is_modest = share.allows(amount) || (share.held == 0 && used_then <= share.size);
        used_then <= common || (is_modest && share.held.saturating_add(amount) <= common)
    }

    /// Takes an amount if it fits, and no earlier request of the holder waits.
    pub(crate) fn try_take(&mut self, holder: &Holder, amount: usize) -> bool {
        // The usual case needs no look at the account.
        let fits = (self.waiting.is_empty() && self.used.saturating_add(amount) <= self.common) || {
            let account = self.accounts.get(holder);
            account.is_none_or(|it| it.line.is_empty()) && self.fits(self.share_of(holder, account), amount)
        };
        if fits {
            self.take(holder, amount);
        }
        fits
    }

    /// Takes an amount whether it fits or not.
    pub(crate) fn force(&mut self, holder: &Holder, amount: usize) {
        let excess = amount.saturating_sub(self.common.saturating_sub(self.used - self.excess));
        self.take(holder, amount);
        self.excess += excess;
        self.accounts.entry(holder.clone()).or_default().excess += excess;
    }

    fn take(&mut self, holder: &Holder, amount: usize) {
        self.used += amount;
        self.accounts.entry(holder.clone()).or_default().held += amount;
    }

    pub(crate) fn give_back(&mut self, holder: &Holder, grant: Grant) {
        let Some(account) = self.accounts.get_mut(holder) else { return };
        match grant {
            Grant::Amount(amount) => {
                let excess = amount.min(account.excess);
                account.excess -= excess;
                self.excess -= excess;
                account.held -= amount;
                self.used -= amount;
            }
            Grant::Overdraft => {
                account.has_overdraft = false;
                self.overdrafts -= 1;
            }
        }
        if account.is_empty() {
            self.accounts.remove(holder);
        }
        self.serve();
    }

    /// Puts a waiter at the end of its holder's line.
    pub(crate) fn join(&mut self, holder: &Holder, waiter: Waiter) -> Ticket {
        self.next_ticket += 1;
        let line = &mut self.accounts.entry(holder.clone()).or_default().line;
        line.insert(self.next_ticket, waiter);
        if line.len() == 1 {
            self.waiting.push_back(holder.clone());
            self.serve();
        }
        self.next_ticket
    }

    /// What a waiter has got. Until it has got anything, `waker` replaces its earlier one.
    pub(crate) fn collect(&mut self, holder: &Holder, ticket: Ticket, waker: &Waker) -> Option<Grant> {
        if let Some(waiter) = self.accounts.get_mut(holder).and_then(|account| account.line.get_mut(&ticket)) {
            waiter.waker.clone_from(waker);
        }
        self.granted.remove(&ticket)
    }

    /// Ends a wait. What the waiter has got meanwhile goes back.
    pub(crate) fn leave(&mut self, holder: &Holder, ticket: Ticket) {
        if let Some(grant) = self.granted.remove(&ticket) {
            return self.give_back(holder, grant);
        }
        let Some(account) = self.accounts.get_mut(holder) else { return };
        account.line.remove(&ticket);
        if account.line.is_empty() {
            self.waiting.retain(|other| other != holder);
        }
        if account.is_empty() {
            self.accounts.remove(holder);
        }
        self.serve();
    }

    /// Goes round the lines until none can be served.
    fn serve(&mut self) {
        let mut unserved = 0;
        while unserved < self.waiting.len() {
            let Some(holder) = self.waiting.pop_front() else { return };
            unserved = if self.serve_first(&holder) { 0 } else { unserved + 1 };
            if self.accounts.get(&holder).is_some_and(|account| !account.line.is_empty()) {
                self.waiting.push_back(holder);
            }
        }
    }

    fn serve_first(&mut self, holder: &Holder) -> bool {
        let Some(grant) = self.grant_for(holder) else { return false };
        let Some(account) = self.accounts.get_mut(holder) else { return false };
        let Some((ticket, waiter)) = account.line.pop_first() else { return false };
        match grant {
            Grant::Amount(amount) => self.take(holder, amount),
            Grant::Overdraft => {
                account.has_overdraft = true;
                self.overdrafts += 1;
            }
        }
        self.granted.insert(ticket, grant);
        self.served.push(waiter.waker);
        true
    }

    fn grant_for(&self, holder: &Holder) -> Option<Grant> {
        let account = self.accounts.get(holder)?;
        let share = self.share_of(holder, Some(account));
        let (_, Waiter { amount, may_overdraw, .. }) = account.line.first_key_value()?;
        // An amount that can never fit gets through alone, and other users' small ones cannot starve it.
        let goes_alone = !may_overdraw && share.held == 0 && share.used < share.size;
        if goes_alone || self.fits(share, *amount) {
            return Some(Grant::Amount(*amount));
        }
        (*may_overdraw && !account.has_overdraft && self.overdrafts < OVERDRAFTS_MAX).then_some(Grant::Overdraft)
    }
}

impl Account {
    fn is_empty(&self) -> bool {
        self.held == 0 && !self.has_overdraft && self.line.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn user(number: usize) -> Holder {
        Some(Owner::user(&number.to_string()))
    }

    fn wait(ledger: &mut Ledger, holder: usize, amount: usize, may_overdraw: bool) -> Ticket {
        ledger.join(&user(holder), Waiter { amount, may_overdraw, waker: Waker::noop().clone() })
    }

    fn got(ledger: &mut Ledger, holder: usize, ticket: Ticket) -> Option<Grant> {
        ledger.collect(&user(holder), ticket, Waker::noop())
    }

    fn fill(ledger: &mut Ledger, holder: usize) -> usize {
        (0..).take_while(|_| ledger.try_take(&user(holder), 1)).count()
    }

    #[test]
    fn the_first_user_gets_the_common_part_and_each_later_one_half_of_the_rest() {
        let ledger = &mut Ledger::new(96, 32);
        assert_eq!([0, 1, 2, 3].map(|holder| fill(ledger, holder)), [96, 16, 8, 4]);
        assert_eq!([4, 5, 6, 7].map(|holder| fill(ledger, holder)), [2, 1, 1, 0]);
    }

    #[test]
    fn what_a_user_forces_holds_back_only_that_user() {
        let ledger = &mut Ledger::new(96, 32);
        ledger.force(&user(0), 1000);
        assert_eq!([0, 1].map(|holder| fill(ledger, holder)), [0, 16]);
        ledger.give_back(&user(0), Grant::Amount(1000 - 96));
        assert_eq!((ledger.used(), ledger.excess, fill(ledger, 0)), (96 + 16, 0, 0));
    }

    #[test]
    fn addresses_leave_a_part_of_the_reserve_to_users() {
        let ledger = &mut Ledger::new(96, 32);
        for address in (0..=255).map(|last| Some(Owner::at([10, 0, 0, last].into()))) {
            while ledger.try_take(&address, 1) {}
        }
        assert_eq!(fill(ledger, 0), 4);
    }

    #[test]
    fn no_user_gets_more_than_the_common_part_however_large_the_reserve_is() {
        assert_eq!(fill(&mut Ledger::new(2, 100), 0), 2);
    }

    #[test]
    fn a_user_waits_behind_its_own_requests_only_and_users_take_turns() {
        let ledger = &mut Ledger::new(10, 0);
        fill(ledger, 0);
        let tickets = [0, 0, 0, 1].map(|holder| (holder, wait(ledger, holder, 2, false)));
        ledger.give_back(&user(0), Grant::Amount(4));
        let room = Some(Grant::Amount(2));
        assert_eq!(tickets.map(|(holder, ticket)| got(ledger, holder, ticket)), [room, None, None, room]);
        ledger.give_back(&user(0), Grant::Amount(1));
        assert!(!ledger.try_take(&user(0), 1) && ledger.try_take(&user(2), 1));
    }

    #[test]
    fn a_few_users_overdraw_with_one_request_each() {
        let ledger = &mut Ledger::new(0, 0);
        let tickets = [0, 0, 1, 2, 3, 4].map(|holder| (holder, wait(ledger, holder, 1, true)));
        let has_got = tickets.map(|(holder, ticket)| got(ledger, holder, ticket).is_some());
        assert_eq!(has_got, [true, false, true, true, true, false]);
        ledger.give_back(&user(1), Grant::Overdraft);
        assert_eq!(got(ledger, 4, tickets[5].1), Some(Grant::Overdraft));
    }

    proptest! {
        #[test]
        fn whatever_happens_the_books_balance_and_the_last_waiter_is_served(
            steps in prop::collection::vec((0..4_u8, 0..6_usize, 1..40_usize), 0..200),
        ) {
            let (ledger, mut grants, mut tickets) = (&mut Ledger::new(60, 20), VecDeque::new(), VecDeque::new());
            for (step, holder, amount) in steps {
                match step {
                    0 if ledger.try_take(&user(holder), amount) => grants.push_back((holder, Grant::Amount(amount))),
                    1 => tickets.push_back((holder, wait(ledger, holder, amount, amount % 2 == 0))),
                    2 => grants.pop_front().into_iter().for_each(|(of, grant)| ledger.give_back(&user(of), grant)),
                    _ => tickets.pop_back().into_iter().for_each(|(of, ticket)| ledger.leave(&user(of), ticket)),
                }
                prop_assert!(ledger.used() < 80 + 40, "at most one amount goes beyond the size");
            }
            while !grants.is_empty() || !tickets.is_empty() {
                grants.drain(..).for_each(|(holder, grant)| ledger.give_back(&user(holder), grant));
                tickets.retain(|&(of, ticket)| got(ledger, of, ticket).map(|it| grants.push_back((of, it))).is_none());
                prop_assert!(tickets.is_empty() || !grants.is_empty(), "waiters are stuck at an empty pool");
            }
            prop_assert_eq!((ledger.used, ledger.overdrafts), (0, 0));
            prop_assert!(ledger.accounts.is_empty() && ledger.waiting.is_empty() && ledger.granted.is_empty());
        }
    }
}
