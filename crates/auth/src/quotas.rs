//! Quotas: the limits, their holders, and the bucket that turns a rate into a delay.

mod bucket;
mod holder;

pub use bucket::{Bucket, Ticket};
pub use holder::{Holder, InvalidHolder, Network};

use std::fmt;

/// What a quota limits, on each server.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Limit {
    /// Published bytes per second.
    Produce,
    /// Delivered bytes per second.
    Fetch,
    /// Calls and pipelined messages per second.
    Requests,
    /// Changes of streams per second.
    Changes,
    /// Open connections.
    Connections,
    /// Open subscriptions.
    Subscriptions,
}

impl Limit {
    /// Every limit.
    pub const ALL: [Self; 6] =
        [Self::Produce, Self::Fetch, Self::Requests, Self::Changes, Self::Connections, Self::Subscriptions];

    /// Its name in commands and metrics.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Produce => "produce",
            Self::Fetch => "fetch",
            Self::Requests => "requests",
            Self::Changes => "changes",
            Self::Connections => "connections",
            Self::Subscriptions => "subscriptions",
        }
    }

    /// The limit with this name.
    pub fn named(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|limit| limit.name() == name)
    }

    /// Whether it is a rate, which delays a client. Otherwise it is a count, which refuses.
    pub const fn is_rate(self) -> bool {
        !matches!(self, Self::Connections | Self::Subscriptions)
    }
}

/// The limits of one holder.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Quota([Option<u64>; Limit::ALL.len()]);

impl Quota {
    /// The value of a limit, if the quota has one.
    pub const fn get(&self, limit: Limit) -> Option<u64> {
        self.0[limit as usize]
    }

    /// Sets or removes a limit.
    pub const fn set(&mut self, limit: Limit, value: Option<u64>) {
        self.0[limit as usize] = value;
    }

    /// The limits that have a value.
    pub fn limits(self) -> impl Iterator<Item = (Limit, u64)> {
        Limit::ALL.into_iter().filter_map(move |limit| Some((limit, self.get(limit)?)))
    }
}

impl FromIterator<(Limit, u64)> for Quota {
    fn from_iter<I: IntoIterator<Item = (Limit, u64)>>(limits: I) -> Self {
        let mut quota = Self::default();
        limits.into_iter().for_each(|(limit, value)| quota.set(limit, Some(value)));
        quota
    }
}

impl fmt::Display for Quota {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let limits: Vec<String> = self.limits().map(|(limit, value)| format!("{}={value}", limit.name())).collect();
        f.write_str(&limits.join(" "))
    }
}
