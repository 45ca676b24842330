//! Gets the schemas that encoding and decoding need from the cluster, compiles them, and keeps them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use liftbridge_client::{
    CallError, Client, Code, LinkedStream, RegisteredSchema, SchemaDefinition, SchemaError, SchemaName, SchemaSettings,
};
use liftbridge_schemas::{Bundle, LookupAnswer, NamedTypes, ResolvedSchema, Schema, SchemaLookup, ValidateError};
use liftbridge_types::internal_streams::SCHEMAS;

/// At this number all answers are dropped. Values of any bytes can name endless ids.
const NAMES_MAX: usize = 1024;
/// For how long an answer counts that can change: a miss, a failure, or the latest version.
const CHANGING_ANSWER_AGE_MAX: Duration = Duration::from_secs(5);

/// What the registry has answered.
#[derive(Debug)]
pub(crate) struct KnownSchemas {
    client: Client,
    answers: BTreeMap<SchemaName, Known>,
    /// When the current work began. No answer expires during it, so it ends.
    began: Instant,
    obstacle: Option<SchemaError>,
    /// It holds for the schemas that are compiled later.
    pub(crate) named_types: NamedTypes,
}

#[derive(Debug)]
struct Known {
    found: Result<Option<Arc<ResolvedSchema>>, SchemaError>,
    expires: Option<Instant>,
}

/// The checks of a stream. `None` if the server does not tell them, as an older one. The command then goes on without
/// them, and reports a missing stream or right in its own way.
pub(crate) async fn checks_of(client: &Client, stream: &str) -> Result<Option<SchemaSettings>, SchemaError> {
    match client.stream_checks(stream).await {
        Err(SchemaError::Call(error)) if !error.retryable() => Ok(None),
        checks => checks.map(Some),
    }
}

impl KnownSchemas {
    pub(crate) fn new(client: &Client) -> Self {
        Self {
            client: client.clone(),
            answers: BTreeMap::new(),
            began: Instant::now(),
            obstacle: None,
            named_types: NamedTypes::Decoded,
        }
    }

    /// Repeats `work` until it has all schemas that it needs. The error says why there is no result.
    pub(crate) async fn give_to<T>(
        &mut self,
        work: impl Fn(&dyn SchemaLookup) -> Result<T, ValidateError>,
    ) -> Result<T, String> {
        self.began = Instant::now();
        if self.answers.len() >= NAMES_MAX {
            self.answers.clear();
        }
        loop {
            let name = match work(self) {
                Ok(result) => return Ok(result),
                Err(ValidateError::Mismatch(reason)) => return Err(reason),
                Err(ValidateError::NeedsLookup(name)) => name,
            };
            if let Some(Known { found: Err(error), .. }) = self.current(&name) {
                let reason = format!("cannot get {name}: {error}");
                if matches!(error, SchemaError::Call(call) if call.retryable() || is_denial(call.code)) {
                    self.obstacle = Some(error.clone());
                }
                return Err(reason);
            }
            let found = self.load(&name).await;
            let is_fixed = matches!(found, Ok(Some(_))) && !matches!(name, SchemaName::Latest(_));
            let expires = (!is_fixed).then(|| Instant::now() + CHANGING_ANSWER_AGE_MAX);
            self.answers.insert(name, Known { found, expires });
        }
    }

    pub(crate) fn note_obstacle(&mut self, error: SchemaError) {
        self.obstacle = Some(error);
    }

    pub(crate) fn forget_obstacle(&mut self) {
        self.obstacle = None;
    }

    /// The outage or the missing right that has withheld a schema since [`Self::forget_obstacle`]. Unlike a bad value,
    /// it can be mended.
    pub(crate) fn obstacle(&self) -> Option<&SchemaError> {
        self.obstacle.as_ref()
    }

    fn current(&self, name: &SchemaName) -> Option<&Known> {
        self.answers.get(name).filter(|known| known.expires.is_none_or(|expires| expires > self.began))
    }

    async fn load(&self, name: &SchemaName) -> Result<Option<Arc<ResolvedSchema>>, SchemaError> {
        let mut found = unless_missing(self.client.schema_or_denial(name).await)?;
        // The schema may have arrived between the two questions.
        if found.is_none() && name.subject().is_none() && self.has_current_mirror_of_registry().await? {
            found = unless_missing(self.client.schema_or_denial(name).await)?;
        }
        let Some(RegisteredSchema { id, definition, mut versions, .. }) = found else { return Ok(None) };
        versions.sort();
        Ok(Some(Arc::new(ResolvedSchema {
            id,
            versions,
            deleted_in: Vec::new(),
            schema: self.compile(definition).await?,
        })))
    }

    /// Fails for a mirror that is behind its source. It may get a missing id later, so that is no bad value. A user who
    /// may not see the links cannot tell.
    async fn has_current_mirror_of_registry(&self) -> Result<bool, SchemaError> {
        let rows = match self.client.links().status().await {
            Ok(rows) => rows,
            Err(error) if is_denial(error.code) || error.code == Code::Unimplemented => return Ok(false),
            Err(error) => return Err(SchemaError::Call(CallError { code: Code::Unavailable, ..error })),
        };
        let Some(mirror) = rows.iter().find(|row| row.stream == SCHEMAS.name && row.kind == "mirror") else {
            return Ok(false);
        };
        let LinkedStream { link, state, lag_messages, .. } = mirror;
        if state == "copying" && *lag_messages == 0 {
            return Ok(true);
        }
        Err(SchemaError::Call(CallError {
            address: link.clone(),
            code: Code::Unavailable,
            message: format!("the mirror of its registry may lack schemas, and is `{state}`: see `links status`"),
            never_sent: false,
            not_in_group: false,
        }))
    }

    /// The inner error says why the schema cannot be used.
    async fn compile(&self, definition: SchemaDefinition) -> Result<Result<Arc<Schema>, String>, SchemaError> {
        let mut bundle = Bundle::new(definition);
        while let Some(target) = bundle.missing() {
            let found = find_schema(&self.client, &SchemaName::Version(target.clone())).await?;
            if let Err(invalid) = bundle.add(target, found.map(|it| it.definition)) {
                return Ok(Err(invalid.to_string()));
            }
        }
        Ok(Schema::compile(&bundle)
            .map(|schema| Arc::new(schema.with_named_types(self.named_types)))
            .map_err(|invalid| invalid.to_string()))
    }
}

impl SchemaLookup for KnownSchemas {
    fn find(&self, name: &SchemaName) -> Option<LookupAnswer> {
        Some(LookupAnswer { found: self.current(name)?.found.as_ref().ok()?.clone(), is_fresh: true })
    }
}

/// `None` if the registry does not have it.
pub(crate) async fn find_schema(client: &Client, name: &SchemaName) -> Result<Option<RegisteredSchema>, SchemaError> {
    unless_missing(client.schema(name).await)
}

fn unless_missing(answer: Result<RegisteredSchema, SchemaError>) -> Result<Option<RegisteredSchema>, SchemaError> {
    match answer {
        Err(SchemaError::Call(error)) if error.code == Code::NotFound => Ok(None),
        schema => schema.map(Some),
    }
}

fn is_denial(code: Code) -> bool {
    matches!(code, Code::PermissionDenied | Code::Unauthenticated)
}
