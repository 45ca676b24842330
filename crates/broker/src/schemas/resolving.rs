//! Gets one schema from the registry that this server uses, and compiles it.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use liftbridge_auth::{Authorized, Owner};
use liftbridge_boxed::boxed;
use liftbridge_schemas::confluent::{context_of, context_of_subject};
use liftbridge_schemas::{
    Bundle, Code, Deleted, LookupAnswer, RegistryError, ResolvedSchema, Schema, View, adopt_message_indexes,
};
use liftbridge_types::{RegisteredSchema, SchemaDefinition, SchemaName};
use metrics::Unit;
use tokio::time::{Instant, sleep_until, timeout_at};

use crate::broker::{Broker, SchemaCalls};
use crate::schema_state::{
    Attempt, CopyVersion, LastAttempt, Lookup, OutsideRegistry, RegistrySource, SchemaState, ScopedId,
};

/// An outside registry is asked about one name at most once in this time.
pub(super) const ASK_INTERVAL: Duration = Duration::from_secs(1);

/// The most subjects of one page.
const LISTED_MAX: usize = 200;

const REGISTRY_SECONDS: &str = "liftbridge_schema_registry_seconds";

/// The versions of one subject.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct SubjectVersions {
    /// The subject.
    pub subject: String,
    /// Ascending.
    pub versions: Vec<u32>,
    /// Those that are deleted, but not permanently.
    pub deleted_versions: Vec<u32>,
}

/// What a check wants to know of the registry.
pub(super) struct LookupRequest {
    pub(super) name: SchemaName,
    /// Whether the registry must be asked although the server has an earlier answer.
    pub(super) needs_fresh: bool,
    pub(super) owner: Option<Owner>,
    /// Ends the wait for the registry, but not the wait for a thread. Otherwise a user who keeps the compute pool busy
    /// could fake an outage, during which messages may be stored unchecked.
    pub(super) deadline: Instant,
}

/// This server's copy of the registry at one moment, with all subjects.
struct Snapshot {
    view: View,
    version: CopyVersion,
    /// Whether this server has read `__schemas` to its end at least once.
    is_loaded: bool,
}

/// Records how long a request to an outside registry has taken.
fn time_registry(elapsed: Duration) {
    metrics::describe_histogram!(REGISTRY_SECONDS, Unit::Seconds, "Requests to an outside registry of schemas.");
    metrics::histogram!(REGISTRY_SECONDS).record(elapsed);
}

fn late() -> RegistryError {
    Code::Unavailable.because("the registry does not answer in time")
}

impl<'a> SchemaCalls<'a> {
    fn outside(self) -> Option<&'a dyn OutsideRegistry> {
        if let RegistrySource::Outside(registry) = &self.config().source { Some(&**registry) } else { None }
    }

    /// Whether another product has the schemas.
    pub fn is_outside(self) -> bool {
        self.outside().is_some()
    }

    /// Asks the outside registry for a schema.
    ///
    /// # Errors
    /// When it does not have it, or does not answer.
    #[boxed]
    pub async fn outside_schema(
        self,
        request: &Authorized<()>,
        name: &SchemaName,
    ) -> Result<RegisteredSchema, RegistryError> {
        self.ask_outside(name, request.owner())
            .await
            .map_err(|it| Code::Unavailable.because(it))?
            .ok_or_else(|| RegistryError::missing(name))
    }

    /// The next subjects of either registry for which `is_shown` holds.
    ///
    /// # Errors
    /// When the registry does not answer.
    pub async fn subjects(
        self,
        request: &Authorized<()>,
        after: &str,
        is_shown: impl Fn(&str) -> bool + Send + Sync + 'static,
    ) -> Result<Vec<SubjectVersions>, RegistryError> {
        let Some(outside) = self.outside() else {
            let view = View::new(self.registry(request).await?, is_shown);
            let after = after.to_owned();
            return self.compute(request.owner(), move || Ok(subjects_after(&view, &after))).await;
        };

        let describe = async |subject: String| {
            let versions = self.request(request.owner(), outside.versions(&subject, false)).await?;
            let mut deleted_versions = self.request(request.owner(), outside.versions(&subject, true)).await?;
            deleted_versions.retain(|version| versions.binary_search(version).is_err());
            Ok::<_, String>(SubjectVersions { subject, versions, deleted_versions })
        };
        let all =
            self.request(request.owner(), outside.subjects()).await.map_err(|it| Code::Unavailable.because(it))?;
        let page =
            Vec::from_iter(all.into_iter().filter(|it| it.as_str() > after && is_shown(it)).take(LISTED_MAX / 8));
        try_join_all(page.into_iter().map(describe)).await.map_err(|it| Code::Unavailable.because(it))
    }

    pub(super) async fn ask_outside(
        self,
        name: &SchemaName,
        owner: Option<&Owner>,
    ) -> Result<Option<RegisteredSchema>, String> {
        let mut found = self.request(owner, self.outside().ok_or("there is no outside registry")?.schema(name)).await?;
        found.iter_mut().for_each(adopt_message_indexes);
        Ok(found)
    }

    /// Makes one request to the outside registry when it is the user's turn, and notes whether it has failed.
    async fn request<T>(self, owner: Option<&Owner>, request: BoxFuture<'_, Result<T, String>>) -> Result<T, String> {
        let mut turn = self.node.schemas.requests.claim(owner);
        turn.resize(1).await;
        let began = Instant::now();
        let answer = request.await;
        time_registry(began.elapsed());
        match answer {
            Ok(_) => *self.node.schemas.outage.lock() = None,
            Err(_) => self.node.schemas.may_have_outage.store(true, Ordering::Relaxed),
        }
        answer
    }

    /// The answer for a check. The error is [`Code::OverLimit`] if the client is over a limit.
    pub(super) async fn answer(self, request: LookupRequest) -> Result<LookupAnswer, RegistryError> {
        if !self.is_outside() {
            return self.own_answer(request).await;
        }
        let broker = Broker::of(Arc::clone(self.node));
        let last = self.last_attempt(&request)?;
        let deadline = request.deadline;
        // A task, because other requests wait for its turns, and its caller may not be polled.
        let asking = tokio::spawn(async move { broker.schemas().outside_answer(request, last).await });
        let answer = timeout_at(deadline, asking).await.map_err(|_| late())?;
        answer.unwrap_or_else(|error| Err(error.to_string())).map_err(|reason| Code::Unavailable.because(reason))
    }

    /// Answers from this server's copy of the cluster's registry, and caches the answer.
    async fn own_answer(
        self,
        LookupRequest { name, needs_fresh, owner, deadline }: LookupRequest,
    ) -> Result<LookupAnswer, RegistryError> {
        self.check_internal()?;

        // The copy may lack a schema that was just registered at another server, so "not found" needs a fresh read.
        let asked_at = Instant::now();
        let Snapshot { view, is_loaded, .. } = self.node.schemas.snapshot();
        let is_fresh = needs_fresh || !is_loaded || view.schema(&name).is_err();
        if is_fresh {
            timeout_at(deadline, self.catch_up()).await.map_err(|_| late())??;
        }

        let Snapshot { view, version, .. } = self.node.schemas.snapshot();
        // Holding a compiled schema makes sure that it need not be compiled again on this thread.
        let compiled = view.schema(&name).map(|stored| self.node.schemas.compiled.lock().get(&stored.id.into()));
        let node = Arc::clone(self.node);
        let compiler = owner.clone();

        // The job itself keeps the answer. So a client that has timed out finds it at its next try.
        let find = move || {
            let found = node.schemas.find_in(&view, &name, compiler.as_ref())?;
            node.schemas.cache.lock().insert(name, found.clone(), asked_at, version);
            Ok(LookupAnswer { found, is_fresh })
        };
        match &compiled {
            Ok(None) => self.compute(owner.as_ref(), find).await,
            Ok(Some(_)) | Err(_) => find(),
        }
    }

    /// The entry through which all requests for one name share their calls to an outside registry. A new name takes a
    /// permit, so that messages with made-up ids cannot flood that registry.
    fn last_attempt(self, LookupRequest { name, owner, .. }: &LookupRequest) -> Result<LastAttempt, RegistryError> {
        let mut lookups = self.node.schemas.lookups.lock();
        let is_recent = |last: &Option<Attempt>| last.as_ref().is_some_and(|it| it.began.elapsed() < ASK_INTERVAL);
        lookups.retain(|_, Lookup { last, .. }| {
            Arc::strong_count(last) > 1 || last.try_lock().is_ok_and(|it| is_recent(&it))
        });
        if let Some(lookup) = lookups.get(name) {
            return Ok(Arc::clone(&lookup.last));
        }

        let mut permit = self.node.schemas.lookup_permits.claim(owner.as_ref());
        if !permit.try_resize(1) {
            return Err(Code::OverLimit.because(permit.refuse()));
        }
        let last = LastAttempt::default();
        lookups.insert(name.clone(), Lookup { last: Arc::clone(&last), _permit: permit });
        Ok(last)
    }

    /// Uses the last attempt if it is new enough, or else asks when [`ASK_INTERVAL`] has passed since.
    async fn outside_answer(
        self,
        LookupRequest { name, needs_fresh, owner, .. }: LookupRequest,
        last: LastAttempt,
    ) -> Result<LookupAnswer, String> {
        let asked_at = Instant::now();
        let mut last = last.lock().await;
        match last.clone() {
            Some(Attempt { began, result }) if began >= asked_at || !needs_fresh && matches!(result, Ok(Some(_))) => {
                return result.map(|found| LookupAnswer { found, is_fresh: began >= asked_at });
            }
            Some(Attempt { result: Err(reason), .. }) => return Err(reason),
            Some(Attempt { began, .. }) => sleep_until(began + ASK_INTERVAL).await,
            None => {}
        }

        let began = Instant::now();
        let result = self.load_outside(&name, owner).await;
        if let Ok(found) = &result {
            self.node.schemas.cache.lock().insert(name, found.clone(), began, CopyVersion::default());
        }
        // After a failure, the next try waits from its end.
        *last = Some(Attempt { began: if result.is_ok() { began } else { Instant::now() }, result: result.clone() });
        result.map(|found| LookupAnswer { found, is_fresh: true })
    }

    /// Fetches a schema and its references from the outside registry, and compiles it.
    async fn load_outside(
        self,
        name: &SchemaName,
        owner: Option<Owner>,
    ) -> Result<Option<Arc<ResolvedSchema>>, String> {
        let Some(registered) = self.ask_outside(name, owner.as_ref()).await? else { return Ok(None) };
        let context = context_of(name).or_else(|| context_of_subject(&registered.versions.first()?.subject));
        let scoped = ScopedId { id: registered.id, context: context.map(str::to_owned) };
        let compiled = self.node.schemas.compiled.lock().get(&scoped);
        let mut bundle = Ok(Bundle::new(registered.definition.clone()));
        while compiled.is_none()
            && let Ok(open) = &mut bundle
            && let Some(target) = open.missing()
        {
            let found = self.ask_outside(&SchemaName::Version(target.clone()), owner.as_ref()).await?;
            if let Err(invalid) = open.add(target, found.map(|it| it.definition)) {
                bundle = Err(invalid.to_string());
            }
        }

        let node = Arc::clone(self.node);
        let compile = move || node.schemas.with_compiled(scoped, registered, |_| bundle, owner.as_ref());
        // Other users may wait for the same answer, so this job must not wait behind those of one user.
        let found = if compiled.is_some() { compile() } else { self.compute(None, compile).await };
        Ok(Some(Arc::new(found.map_err(|error| error.text)?)))
    }
}

impl SchemaState {
    fn snapshot(&self) -> Snapshot {
        let followed = self.copy.followed.lock();
        let view = View::new(Arc::clone(&followed.registry), |_| true);
        Snapshot { view, version: followed.version(), is_loaded: followed.is_loaded }
    }

    /// A schema of the cluster's own registry. This takes long unless it is compiled already.
    fn find_in(
        &self,
        view: &View,
        name: &SchemaName,
        owner: Option<&Owner>,
    ) -> Result<Option<Arc<ResolvedSchema>>, RegistryError> {
        let registered = match view.registered(name) {
            Ok(registered) => registered,
            // A damaged registry cannot know that a schema does not exist, so the message must not be refused for good.
            Err(error) if error.code == Code::Unavailable => return Err(error),
            Err(_) => return Ok(None),
        };

        let deleted_in =
            view.uses(registered.id, Deleted::Included).filter(|it| it.is_deleted).map(|it| it.at.subject).collect();
        let found = self.with_compiled(
            registered.id.into(),
            registered,
            |definition| view.bundle(definition).map_err(|error| error.text),
            owner,
        )?;
        Ok(Some(Arc::new(ResolvedSchema { deleted_in, ..found })))
    }

    /// Compiles the schema, unless that was done before. Fails if its user has no memory for it.
    fn with_compiled(
        &self,
        scoped: ScopedId,
        RegisteredSchema { id, mut versions, definition, .. }: RegisteredSchema,
        bundle_of: impl FnOnce(&SchemaDefinition) -> Result<Bundle, String>,
        owner: Option<&Owner>,
    ) -> Result<ResolvedSchema, RegistryError> {
        let compile = || Schema::compile(&bundle_of(&definition)?).map_err(|invalid| RegistryError::from(invalid).text);
        let known = self.compiled.lock().get(&scoped);
        let mut schema = known.map_or_else(|| compile().map(Arc::new), Ok);
        if let Ok(schema) = &mut schema {
            *schema =
                self.compiled.lock().insert(scoped, schema, owner).map_err(|full| Code::OverLimit.because(full))?;
        }
        versions.sort();
        Ok(ResolvedSchema { id, versions, deleted_in: Vec::new(), schema })
    }
}

fn subjects_after(view: &View, after: &str) -> Vec<SubjectVersions> {
    let mut page = Vec::<SubjectVersions>::new();
    for entry in view.all_after(after, true) {
        if page.last().is_none_or(|last| last.subject != entry.at.subject) {
            if page.len() == LISTED_MAX {
                break;
            }
            page.push(SubjectVersions { subject: entry.at.subject, ..SubjectVersions::default() });
        }
        let own = page.last_mut().expect("one was pushed if there was none");
        if entry.is_deleted {
            own.deleted_versions.push(entry.at.version);
        } else {
            own.versions.push(entry.at.version);
        }
    }
    page
}
