//! What one server holds of schemas: its copy of the cluster's registry, and the schemas that it has compiled.

mod cache;
mod compiled;
mod registry_copy;

use std::collections::BTreeMap;
use std::fmt::Debug;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use futures_util::future::BoxFuture;
use liftbridge_pool::{Claim, Pool, Purpose};
use liftbridge_schemas::ResolvedSchema;
use liftbridge_types::{RegisteredSchema, SchemaName};
use parking_lot::Mutex;
use tokio::time::Instant;

pub(crate) use self::cache::LookupCache;
use self::compiled::CompiledSchemas;
pub(crate) use self::compiled::ScopedId;
pub(crate) use self::registry_copy::{AppliedRecords, CopyVersion, MEMORY, ReadRound, RegistryCopy};

/// How many requests an outside registry gets at a time for one user, and how many more for the others.
const REQUESTS_MAX: usize = 12;
const RESERVED_REQUESTS: usize = 4;

/// The most names about which it is asked within a second.
const LOOKUPS_MAX: usize = 1024;
const LOOKUPS: Purpose = Purpose { label: "schema_lookups", refusal: "too many schemas are being looked up" };

const WRITING: Purpose = Purpose { label: "schema_changes", refusal: "other changes of the registry came first" };

/// A registry of another product. Its errors are texts for operators.
pub trait OutsideRegistry: Debug + Send + Sync {
    /// Its address, without a secret.
    fn url(&self) -> &str;

    /// The schema with this name, if it has one.
    fn schema<'a>(&'a self, name: &'a SchemaName) -> BoxFuture<'a, Result<Option<RegisteredSchema>, String>>;

    /// All subjects, sorted.
    fn subjects(&self) -> BoxFuture<'_, Result<Vec<String>, String>>;

    /// The numbers of a subject's versions.
    fn versions<'a>(&'a self, subject: &'a str, with_deleted: bool) -> BoxFuture<'a, Result<Vec<u32>, String>>;
}

/// The registry that a server uses.
#[derive(Clone, Debug, Default)]
pub enum RegistrySource {
    /// The cluster's own.
    #[default]
    Internal,
    /// None.
    Off,
    /// Another one.
    Outside(Arc<dyn OutsideRegistry>),
}

impl RegistrySource {
    /// As the setting `schemas.registry` has it.
    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Internal => "internal",
            Self::Off => "off",
            Self::Outside(registry) => registry.url(),
        }
    }
}

/// The settings `schemas.*`.
#[derive(Clone, Debug)]
pub struct SchemasConfig {
    /// See [`RegistrySource`].
    pub source: RegistrySource,
    /// The most memory of the own registry.
    pub bytes_max: u64,
    /// Whether a message is stored unchecked while the registry does not answer.
    pub accepts_unchecked: bool,
    /// Whether registering needs the right to alter the stream. Otherwise publishers may.
    pub only_managers_register: bool,
}

impl Default for SchemasConfig {
    fn default() -> Self {
        let source = RegistrySource::default();
        Self { source, bytes_max: 128 * 1024 * 1024, accepts_unchecked: false, only_managers_register: false }
    }
}

/// One request to an outside registry.
#[derive(Clone, Debug)]
pub(crate) struct Attempt {
    pub(crate) began: Instant,
    pub(crate) result: Result<Option<Arc<ResolvedSchema>>, String>,
}

/// The last request about a name. It is locked during the next one.
pub(crate) type LastAttempt = Arc<tokio::sync::Mutex<Option<Attempt>>>;

/// A name that an outside registry was asked about a moment ago.
#[derive(Debug)]
pub(crate) struct Lookup {
    pub(crate) last: LastAttempt,
    /// It counts for the user who has asked first.
    pub(crate) _permit: Claim,
}

#[derive(Debug)]
pub(crate) struct SchemaState {
    pub(crate) config: SchemasConfig,
    pub(crate) copy: RegistryCopy,
    pub(crate) cache: Mutex<LookupCache>,
    pub(crate) compiled: Mutex<CompiledSchemas>,
    pub(crate) lookups: Mutex<BTreeMap<SchemaName, Lookup>>,
    pub(crate) lookup_permits: Pool,
    pub(crate) requests: Pool,
    /// It has one permit, so that this server's changes do not spoil each other's offsets. Users take turns at it.
    pub(crate) writing: Pool,
    /// Whether a request to an outside registry has failed. A client may have caused that with a name.
    pub(crate) may_have_outage: AtomicBool,
    /// Why the server's own request after that has failed, too.
    pub(crate) outage: Mutex<Option<String>>,
    /// Which server uses another registry.
    pub(crate) disagreement: Mutex<Option<String>>,
}

impl SchemaState {
    pub(crate) fn new(config: SchemasConfig) -> Self {
        Self {
            config,
            copy: RegistryCopy::default(),
            cache: Mutex::default(),
            compiled: Mutex::default(),
            lookups: Mutex::default(),
            lookup_permits: Pool::of_places(LOOKUPS, LOOKUPS_MAX),
            requests: Pool::new(LOOKUPS, REQUESTS_MAX, RESERVED_REQUESTS),
            writing: Pool::new(WRITING, 1, 0),
            may_have_outage: AtomicBool::new(false),
            outage: Mutex::default(),
            disagreement: Mutex::default(),
        }
    }
}
