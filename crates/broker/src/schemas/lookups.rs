//! The answers of the registry for one request: those that the server keeps, and those that it has waited for.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use liftbridge_auth::Owner;
use liftbridge_boxed::boxed;
use liftbridge_schemas::{Code, LookupAnswer, PartRule, RegistryError, SchemaLookup};
use liftbridge_types::SchemaName;
use tokio::sync::watch;
use tokio::time::{Instant, timeout};

use super::resolving::{ASK_INTERVAL, LookupRequest};
use super::rights::UsableSchemas;
use crate::broker::Broker;

/// How long a request waits for the registry.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);
/// A registry that takes longer counts as stalled.
const STALL_TIME: Duration = Duration::from_millis(500);
/// After this time an answer of an outside registry is refreshed. It stays in use meanwhile, and if that fails.
const REFRESH_INTERVAL: Duration = Duration::from_secs(60);
/// The most names that are asked for at once, and the most answers of one request.
pub(super) const NAMES_MAX: usize = 64;
const ANSWERS_MAX: usize = 1024;

/// Which answers are new enough to find that a message does not fit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Freshness {
    /// Only those that this request has waited for. A cached one may lack a schema that was just registered.
    ThisRequest,
    /// Also cached ones that are younger than [`ASK_INTERVAL`].
    Recent,
}

/// Finds the schemas of one request, first among its own answers and then in the server's cache.
#[derive(Clone, Debug)]
pub(super) struct Lookups {
    pub(super) broker: Broker,
    /// The client of the request. `None` for the server's own.
    pub(super) owner: Option<Owner>,
    pub(super) usable: UsableSchemas,
    /// The answers that this request holds. Unlike those in the server's cache, they are not dropped meanwhile.
    own: BTreeMap<SchemaName, Result<LookupAnswer, RegistryError>>,
    pub(super) freshness: Freshness,
    /// Set while a lookup has taken longer than [`STALL_TIME`].
    pub(super) is_stalled: Option<watch::Sender<bool>>,
}

impl Lookups {
    pub(super) fn new(broker: &Broker, owner: Option<&Owner>, freshness: Freshness) -> Self {
        Self {
            broker: broker.clone(),
            owner: owner.cloned(),
            usable: UsableSchemas::Readable,
            own: BTreeMap::new(),
            freshness,
            is_stalled: None,
        }
    }

    /// Why there is no answer, if the registry was asked.
    pub(super) fn failure(&self, name: &SchemaName) -> Option<&str> {
        match self.own.get(name) {
            Some(Err(error)) => Some(&error.text),
            None if self.own.len() >= ANSWERS_MAX => Some("the request names too many schemas"),
            _ => None,
        }
    }

    /// Whether the registry is the cause of that failure, and not a limit that the client has reached.
    pub(super) fn is_outage(&self, name: &SchemaName) -> bool {
        matches!(self.own.get(name), Some(Err(error)) if matches!(error.code, Code::Unavailable | Code::Elsewhere))
    }

    /// The answer for a client that may read only some subjects. A hidden schema looks like a missing one.
    pub(super) fn find_readable(&self, name: &SchemaName, may_read: impl Fn(&str) -> bool) -> Option<LookupAnswer> {
        let missing = LookupAnswer { found: None, is_fresh: true };
        if name.subject().is_some_and(|subject| !may_read(subject)) {
            return Some(missing);
        }
        let answer = self.find(name)?;
        let is_hidden = answer.found.as_ref().is_some_and(|found| !found.subjects().any(may_read));
        // An old answer may lack the subject under which the client has just registered the schema.
        Some(if is_hidden { LookupAnswer { found: None, ..answer } } else { answer })
    }

    /// The answers that the client may use for a value or a key with this rule.
    #[inline]
    pub(super) fn for_publisher<'a>(&'a self, rule: Option<&'a PartRule>) -> impl SchemaLookup + 'a {
        ForPublisher { lookups: self, rule }
    }

    /// Holds the cached schema with this name until the request ends, even if the cache drops it.
    pub(super) fn keep(&mut self, name: SchemaName) {
        if !self.own.contains_key(&name)
            && self.own.len() < ANSWERS_MAX
            && let Some(answer) = self.find(&name)
            && answer.found.is_some()
        {
            self.own.insert(name, Ok(answer));
        }
    }

    /// Forgets the answers of this request if no further one fits.
    pub(super) fn make_room(&mut self) {
        if self.own.len() >= ANSWERS_MAX {
            self.own.clear();
        }
    }

    /// Why some answer is missing, if one is.
    pub(super) fn any_failure(&self) -> Option<&str> {
        self.own.values().find_map(|answer| answer.as_ref().err().map(|error| error.text.as_str()))
    }

    /// Asks the registry again, unless this request has done so, or the cached answer is younger than `age_max`.
    pub(super) async fn refresh(&mut self, name: SchemaName, age_max: Duration, deadline: Instant) {
        // The first answer about a name may be the one that is at hand. It serves if the registry then fails.
        for _ in 0..2 {
            let age = self.broker.node.schemas.cache.lock().get(&name).map(|entry| entry.asked_at.elapsed());
            let was_asked = match self.own.get(&name) {
                Some(Ok(answer)) => answer.is_fresh,
                Some(Err(_)) => true,
                None => false,
            };
            if was_asked || age.is_some_and(|age| age < age_max) {
                return;
            }
            self.look_up([name.clone()].into(), deadline).await;
        }
    }

    /// Waits for a better answer about each name, or for a [failure](Self::failure).
    #[boxed]
    pub(super) async fn look_up(&mut self, names: BTreeSet<SchemaName>, mut deadline: Instant) {
        // The time may have gone into waiting for a thread. A registry that has not failed yet must get its chance.
        if self.any_failure().is_none() && !self.broker.schemas().is_outside() {
            deadline = deadline.max(Instant::now() + STALL_TIME);
        }

        let ask = async |name: SchemaName| {
            let needs_fresh = self.find(&name).is_some();
            let request = LookupRequest { name: name.clone(), needs_fresh, owner: self.owner.clone(), deadline };
            (name, self.broker.schemas().answer(request).await)
        };
        let set_stalled = |is_stalled| {
            if let Some(sender) = &self.is_stalled {
                sender.send_replace(is_stalled);
            }
        };

        let answers = {
            let mut asking = std::pin::pin!(join_all(names.into_iter().map(ask)));
            match timeout(STALL_TIME, &mut asking).await {
                Ok(answers) => answers,
                Err(_) => {
                    set_stalled(true);
                    asking.await
                }
            }
        };
        set_stalled(false);
        self.own.extend(answers);
    }
}

impl SchemaLookup for Lookups {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        if let Some(Ok(answer)) = self.own.get(name) {
            return Some(answer.clone());
        }
        let mut cache = self.broker.node.schemas.cache.lock();
        let entry = cache.get(name)?;

        // An outside registry does not tell of its changes, so an old answer is refreshed in the background.
        let interval = if matches!(name, SchemaName::Latest(_)) { ASK_INTERVAL } else { REFRESH_INTERVAL };
        if self.broker.schemas().is_outside() && entry.refreshed_at.elapsed() >= interval {
            entry.refreshed_at = Instant::now();
            let broker = self.broker.clone();
            let deadline = Instant::now() + TIMEOUT;
            let request = LookupRequest { name: name.clone(), needs_fresh: true, owner: self.owner.clone(), deadline };
            self.broker.node.runtime.spawn(async move { broker.schemas().answer(request).await });
        }
        Some(LookupAnswer {
            found: entry.found.clone(),
            is_fresh: self.freshness == Freshness::Recent && entry.asked_at.elapsed() < ASK_INTERVAL,
        })
    }
}

/// Hides the schemas that a publisher may not read, where its messages choose their subject.
struct ForPublisher<'a> {
    lookups: &'a Lookups,
    rule: Option<&'a PartRule>,
}

impl SchemaLookup for ForPublisher<'_> {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        let Self { lookups, rule } = self;
        // A subject with `@` is chosen by the publisher, who would learn its schemas from refusals and from stored
        // defaults. `SchemaChecker::of` asks for the right to a fixed one.
        let needs_right = rule.is_some_and(PartRule::names_record) && lookups.usable == UsableSchemas::Readable;
        let client = match lookups.owner.as_ref().and_then(Owner::identity) {
            Some(client) if needs_right => client,
            _ => return lookups.find(name),
        };
        let gate = lookups.broker.node.access.follower();
        lookups.find_readable(name, |subject| gate.as_ref().is_some_and(|gate| gate.may_read_subject(client, subject)))
    }
}
