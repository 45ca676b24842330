//! Turns a flood of denials, logins or failed changes into a few records a minute. The counts stay exact.
//!
//! Equal events share a record after the tenth. A client that causes many different events has a number of records for
//! each class. Its further events are counted by call, without their details. So no client's records depend on what
//! another user does. Clients without a name can have any number of addresses, so they also have a limit together.

use std::collections::HashMap;

use liftbridge_auth::{Identity, Owner};

use crate::config::Class;
use crate::event::{Actor, Event};
use crate::queue::{Entry, count_merged};

/// How many equal events of a minute get a record of their own.
pub(crate) const SINGLE_RECORDS_MAX: u64 = 10;
/// How many events of one client and class get a record of their own in a minute.
pub const CLIENT_RECORDS_MAX: u64 = 200;
/// The same for all clients without a name together.
pub(crate) const NAMELESS_RECORDS_MAX: u64 = 1000;
/// How many addresses are told apart in a minute, once those records are used up.
pub(crate) const ADDRESSES_MAX: usize = 256;
/// How many different events are remembered in a minute. Further ones are merged only by their client.
const KINDS_MAX: usize = 4096;
/// How many users are remembered in a minute. The events of further ones are merged only if they are equal.
const CLIENTS_MAX: usize = 65_536;
/// How many clients that flood the log are named to operators.
const FLOODERS_MAX: usize = 10;

/// Equal events.
#[derive(Debug, Default)]
struct Kind {
    recorded_count: u64,
    merged_count: u64,
}

/// Events that differ only in their details. The owner is `None` for addresses that are not told apart.
#[derive(Debug, PartialEq, Eq, Hash)]
struct Flood {
    owner: Option<Owner>,
    class: &'static str,
    call: &'static str,
    outcome: &'static str,
    protocol: &'static str,
}

/// What has happened in this minute.
#[derive(Debug, Default)]
pub(crate) struct Merging {
    kinds: HashMap<String, Kind>,
    /// The number of records, by client and name of the class.
    recorded: HashMap<(Owner, &'static str), u64>,
    nameless_count: u64,
    /// The fields and the count of each flood.
    floods: HashMap<Flood, (String, u64)>,
    nameless_flood_count: usize,
    flooders: Vec<Owner>,
    /// Those of the minute before.
    former_flooders: Vec<Owner>,
}

impl Merging {
    /// Whether a client can cause such events at will. A change that may have happened always has its own record.
    pub(crate) fn applies_to(event: &Event<'_>) -> bool {
        matches!(event.class, Class::Denied | Class::Login) || event.class == Class::Change && event.outcome == "failed"
    }

    /// Counts an event, whose fields without the port these are. Returns whether it needs no record of its own.
    pub(crate) fn merges(&mut self, event: &Event<'_>, fields: String) -> bool {
        let client = event.actor.and_then(|actor| Some((actor, Owner::of(&actor.identity, actor.from?.ip()))));
        let has_room = client.as_ref().is_none_or(|(_, owner)| self.has_room(owner, event.class));
        let can_be_added = has_room && self.kinds.len() < KINDS_MAX;
        let kind = if can_be_added { Some(self.kinds.entry(fields).or_default()) } else { self.kinds.get_mut(&fields) };
        match (kind, client) {
            (Some(kind), _) if !has_room || kind.recorded_count >= SINGLE_RECORDS_MAX => kind.merged_count += 1,
            (None, Some((actor, owner))) if !has_room => self.add_to_flood(event, actor, owner),
            (kind, client) => {
                kind.into_iter().for_each(|kind| kind.recorded_count += 1);
                client.into_iter().for_each(|(_, owner)| self.count_record(owner, event.class));
                return false;
            }
        }
        true
    }

    /// Some clients whose events have lost their details in this minute or the one before.
    pub(crate) fn flooders(&self) -> Vec<Owner> {
        self.flooders.iter().chain(&self.former_flooders).cloned().collect()
    }

    /// The records for the events that were merged. A new minute begins.
    pub(crate) fn take(&mut self) -> Vec<Entry> {
        let Self { kinds, floods, flooders, .. } = std::mem::take(self);
        if let Some(flooder) = flooders.first() {
            tracing::warn!("{flooder} has caused too many audit records in a minute: the rest are only counted");
        }
        self.former_flooders = flooders;
        count_merged(floods.values().map(|(_, count)| count).sum());
        let equal = kinds.into_iter().map(|(fields, kind)| (fields, kind.merged_count)).filter(|(_, count)| *count > 0);
        equal.chain(floods.into_values()).map(|(fields, count)| Entry::new(fields, count)).collect()
    }

    fn has_room(&self, owner: &Owner, class: Class) -> bool {
        let count = self.recorded.get(&(owner.clone(), class.name())).copied().unwrap_or(0);
        count < CLIENT_RECORDS_MAX && (owner.user_name().is_some() || self.nameless_count < NAMELESS_RECORDS_MAX)
    }

    fn count_record(&mut self, owner: Owner, class: Class) {
        self.nameless_count += u64::from(owner.user_name().is_none());
        let key = (owner, class.name());
        if self.recorded.len() < CLIENTS_MAX || self.recorded.contains_key(&key) {
            *self.recorded.entry(key).or_default() += 1;
        }
    }

    fn add_to_flood(&mut self, event: &Event<'_>, actor: &Actor, owner: Owner) {
        if self.flooders.len() < FLOODERS_MAX && !self.flooders.contains(&owner) {
            self.flooders.push(owner.clone());
        }
        let (is_named, Event { class, call, outcome, .. }) = (owner.user_name().is_some(), *event);
        let mut flood = Flood { owner: Some(owner), class: class.name(), call, outcome, protocol: actor.protocol };
        if !is_named && !self.floods.contains_key(&flood) {
            flood.owner = flood.owner.filter(|_| self.nameless_flood_count < ADDRESSES_MAX);
            self.nameless_flood_count += 1;
        }
        let (_, count) = self.floods.entry(flood).or_insert_with_key(|flood| {
            // The name of a failed login is a detail: a client can try another one each time.
            let identity = if is_named { actor.identity.clone() } else { Identity::default() };
            let from = actor.from.filter(|_| !is_named && flood.owner.is_some()).map(|from| from.ip().to_string());
            let (actor, reason) = (Actor { identity, ..actor.clone() }, Some("too many in a minute: only counted"));
            let merged = Event { actor: Some(&actor), outcome, reason, ..Event::new(class, call) };
            (merged.fields_without_tls(from.as_deref()), 0)
        });
        *count += 1;
    }
}
