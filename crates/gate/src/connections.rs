//! All connections of clients to this server.

use std::cmp::Reverse;
use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::net::SocketAddr;

use liftbridge_broker::{ClientConnections, ClientQuery, FoundClients};
use parking_lot::Mutex;
use tokio::time::Instant;

use crate::activity::Activity;
use crate::connection_info::Protocol;

/// An id has 12 hexadecimal digits.
const ID_BITS: u32 = 48;

#[derive(Debug)]
pub(crate) struct Connections {
    by_id: Mutex<HashMap<u64, Activity>>,
    began: Instant,
}

impl Connections {
    pub(crate) fn new() -> Self {
        Self { by_id: Mutex::default(), began: Instant::now() }
    }

    pub(crate) fn add(&self, protocol: Protocol, from: Option<SocketAddr>) -> Activity {
        loop {
            let id = rand::random::<u64>() >> (u64::BITS - ID_BITS);
            let activity = Activity::new(id, protocol, from, self.began.elapsed());
            if let Entry::Vacant(free) = self.by_id.lock().entry(id) {
                return free.insert(activity).clone();
            }
        }
    }

    pub(crate) fn remove(&self, activity: &Activity) {
        self.by_id.lock().remove(&activity.id());
    }

    pub(crate) fn advance_rates(&self) {
        let uptime = self.began.elapsed();
        self.all().iter().for_each(|activity| activity.advance_rates(uptime));
    }

    /// A copy, so that new connections do not wait for the caller.
    fn all(&self) -> Vec<Activity> {
        self.by_id.lock().values().cloned().collect()
    }
}

impl ClientConnections for Connections {
    fn list(&self, ClientQuery { find, owner }: &ClientQuery) -> FoundClients {
        let wanted = find.to_lowercase();
        let uptime = self.began.elapsed();
        let found = self.all().into_iter().filter(|activity| activity.matches(&wanted, owner.as_deref()));
        let mut found = Vec::from_iter(found.map(|activity| (activity.rates(uptime), activity)));
        found.sort_unstable_by_key(|(rates, activity)| (Reverse(rates.bytes_in + rates.bytes_out), activity.id()));
        let clients = found.iter().take(FoundClients::LISTED_MAX).map(|(rates, activity)| activity.describe(*rates));
        FoundClients { clients: clients.collect(), count: found.len() as u64, missing_servers: Vec::new() }
    }

    fn close(&self, id: &str) -> bool {
        let found = u64::from_str_radix(id, 16).ok().and_then(|id| self.by_id.lock().get(&id).cloned());
        found.is_some_and(|activity| activity.close())
    }
}
