//! Gets one schema from the registry that this server uses, and compiles it.

use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{BoxFuture, try_join_all};
use liftbridge_auth::{Authorized, Owner};
use liftbridge_schemas::{Answer, Bundle, Code, Found, RegistryError, Schema, View};
use liftbridge_types::{Offset, RegisteredSchema, SchemaDefinition, SchemaName};
use tokio::time::{Instant, sleep_until};

use crate::admin::time_registry;
use crate::broker::{Broker, SchemaCalls};
use crate::schema_state::{Attempt, OutsideRegistry, RegistrySource, SchemaState};

/// An outside registry is asked about one name at most once in this time.
pub(super) const ASK_INTERVAL: Duration = Duration::from_secs(1);
/// The most names about which it is asked within that time.
const ATTEMPTS_MAX: usize = 1024;
/// The most subjects of one page.
const LISTED_MAX: usize = 200;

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
    pub async fn outside_schema(
        self,
        _request: &Authorized<()>,
        name: &SchemaName,
    ) -> Result<RegisteredSchema, RegistryError> {
        self.ask_outside(name)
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
            let versions = self.request(outside.versions(&subject, false)).await?;
            let mut deleted_versions = self.request(outside.versions(&subject, true)).await?;
            deleted_versions.retain(|version| versions.binary_search(version).is_err());
            Ok::<_, String>(SubjectVersions { subject, versions, deleted_versions })
        };
        let all = self.request(outside.subjects()).await.map_err(|it| Code::Unavailable.because(it))?;
        let page =
            Vec::from_iter(all.into_iter().filter(|it| it.as_str() > after && is_shown(it)).take(LISTED_MAX / 8));
        try_join_all(page.into_iter().map(describe)).await.map_err(|it| Code::Unavailable.because(it))
    }

    pub(super) async fn ask_outside(self, name: &SchemaName) -> Result<Option<RegisteredSchema>, String> {
        self.request(self.outside().ok_or("there is no outside registry")?.schema(name)).await
    }

    async fn request<T>(self, request: BoxFuture<'_, Result<T, String>>) -> Result<T, String> {
        let (_turn, began) = (self.node.schemas.requests.acquire().await, Instant::now());
        let answer = request.await;
        time_registry(began.elapsed());
        *self.node.schemas.outage.lock() = answer.as_ref().err().cloned();
        answer
    }

    /// The answer for a check. Unless `needs_fresh`, a schema that is at hand is enough.
    pub(super) async fn answer(
        self,
        name: SchemaName,
        needs_fresh: bool,
        owner: Option<Owner>,
    ) -> Result<Answer, String> {
        if !self.is_outside() {
            return self.own_answer(name, needs_fresh, owner).await.map_err(|error| error.text);
        }
        let broker = Broker::of(Arc::clone(self.node));
        // A task, because other requests wait for its turns, and its caller may not be polled.
        let asking = tokio::spawn(async move { broker.schemas().outside_answer(name, needs_fresh, owner).await });
        asking.await.map_err(|error| error.to_string())?
    }

    async fn own_answer(
        self,
        name: SchemaName,
        needs_fresh: bool,
        owner: Option<Owner>,
    ) -> Result<Answer, RegistryError> {
        self.check_internal()?;
        let at_hand = || {
            let followed = self.node.schemas.copy.followed.lock();
            (View::new(Arc::clone(&followed.registry), |_| true), followed.end, followed.is_loaded)
        };
        let (asked_at, (view, _, is_loaded)) = (Instant::now(), at_hand());
        let is_fresh = needs_fresh || !is_loaded || view.schema(&name).is_err();
        if is_fresh {
            self.catch_up().await?;
        }
        let (view, end, _) = at_hand();
        // Holding a compiled schema makes sure that it need not be compiled again on this thread.
        let compiled = view.schema(&name).map(|stored| self.node.schemas.compiled.lock().get(stored.id));
        let node = Arc::clone(self.node);
        let compiler = owner.clone();
        // The job itself keeps the answer. So a client that has timed out finds it at its next try.
        let find = move || {
            let found = node.schemas.find_in(&view, &name, compiler.as_ref())?;
            node.schemas.known.lock().insert(name, found.clone(), asked_at, end);
            Ok(Answer { found, is_fresh })
        };
        match &compiled {
            Ok(None) => self.compute(owner.as_ref(), find).await,
            Ok(Some(_)) | Err(_) => find(),
        }
    }

    async fn outside_answer(self, name: SchemaName, needs_fresh: bool, owner: Option<Owner>) -> Result<Answer, String> {
        let asked_at = Instant::now();
        let last = {
            let mut attempts = self.node.schemas.attempts.lock();
            let is_recent = |last: &Option<Attempt>| last.as_ref().is_some_and(|it| it.began.elapsed() < ASK_INTERVAL);
            attempts.retain(|_, last| Arc::strong_count(last) > 1 || last.try_lock().is_ok_and(|it| is_recent(&it)));
            if attempts.len() >= ATTEMPTS_MAX && !attempts.contains_key(&name) {
                return Err("too many schemas are being looked up".to_owned());
            }
            Arc::clone(attempts.entry(name.clone()).or_default())
        };
        let mut last = last.lock().await;
        match last.clone() {
            Some(Attempt { began, result }) if began >= asked_at || !needs_fresh && matches!(result, Ok(Some(_))) => {
                return result.map(|found| Answer { found, is_fresh: began >= asked_at });
            }
            Some(Attempt { result: Err(reason), .. }) => return Err(reason),
            Some(Attempt { began, .. }) => sleep_until(began + ASK_INTERVAL).await,
            None => {}
        }
        let began = Instant::now();
        let result = self.load_outside(&name, owner).await;
        if let Ok(found) = &result {
            self.node.schemas.known.lock().insert(name, found.clone(), began, Offset::ZERO);
        }
        // After a failure, the next try waits from its end.
        *last = Some(Attempt { began: if result.is_ok() { began } else { Instant::now() }, result: result.clone() });
        result.map(|found| Answer { found, is_fresh: true })
    }

    async fn load_outside(self, name: &SchemaName, owner: Option<Owner>) -> Result<Option<Arc<Found>>, String> {
        let Some(registered) = self.ask_outside(name).await? else { return Ok(None) };
        let is_compiled = self.node.schemas.compiled.lock().get(registered.id);
        let mut bundle = Ok(Bundle::new(registered.definition.clone()));
        while let Some(open) = bundle.as_mut().ok().filter(|_| is_compiled.is_none())
            && let Some(target) = open.missing()
        {
            let found = self.ask_outside(&SchemaName::Version(target.clone())).await?;
            if let Err(invalid) = open.add(target, found.map(|it| it.definition)) {
                bundle = Err(invalid.to_string());
            }
        }
        let node = Arc::clone(self.node);
        let compiler = owner.clone();
        let compile = move || node.schemas.with_compiled(registered, |_| bundle, compiler.as_ref());
        let found = if is_compiled.is_some() { compile() } else { self.compute(owner.as_ref(), compile).await };
        Ok(Some(Arc::new(found.map_err(|error| error.text)?)))
    }
}

impl SchemaState {
    /// A schema of the cluster's own registry. This takes long unless it is compiled already.
    fn find_in(
        &self,
        view: &View,
        name: &SchemaName,
        owner: Option<&Owner>,
    ) -> Result<Option<Arc<Found>>, RegistryError> {
        let registered = match view.registered(name) {
            Ok(registered) => registered,
            Err(error) if error.code == Code::Unavailable => return Err(error),
            Err(_) => return Ok(None),
        };
        let deleted_in = view.uses(registered.id, true).filter(|it| it.is_deleted).map(|it| it.at.subject).collect();
        let found =
            self.with_compiled(registered, |definition| view.bundle(definition).map_err(|error| error.text), owner)?;
        Ok(Some(Arc::new(Found { deleted_in, ..found })))
    }

    /// Compiles the schema, unless that was done before. Fails if its user has no memory for it.
    fn with_compiled(
        &self,
        RegisteredSchema { id, mut versions, definition, .. }: RegisteredSchema,
        bundle_of: impl FnOnce(&SchemaDefinition) -> Result<Bundle, String>,
        owner: Option<&Owner>,
    ) -> Result<Found, RegistryError> {
        let compile = || Schema::compile(&bundle_of(&definition)?).map_err(|invalid| RegistryError::from(invalid).text);
        let known = self.compiled.lock().get(id);
        let mut schema = known.map_or_else(|| compile().map(Arc::new), Ok);
        if let Ok(schema) = &mut schema {
            *schema = self.compiled.lock().insert(id, schema, owner).map_err(|full| Code::Unavailable.because(full))?;
        }
        versions.sort();
        Ok(Found { id, versions, deleted_in: Vec::new(), schema })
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
        if entry.is_deleted { &mut own.deleted_versions } else { &mut own.versions }.push(entry.at.version);
    }
    page
}
