//! The state of the registry. It follows from the records of `__schemas` alone, also after their compaction.
//!
//! A change is decided on a state, and gives records. They must be stored right behind the last record of that state.

mod candidate;
mod contracts;
mod deleting;
mod error;
mod matching;
mod record;
mod registering;
mod restoring;
mod settings;
mod strays;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_types::{SCHEMA_SUBJECT_BYTES_MAX, SchemaDefinition, SubjectVersion};

pub use self::contracts::ContractSettings;
use self::deleting::Deletion;
pub use self::error::{Code, RegistryError};
pub use self::record::Record;
use self::record::RecordContent;
pub use self::registering::{Imported, Registration, WantedVersion};
pub use self::settings::{Config, Level, Mode};
pub use self::strays::StrayVersion;
pub use self::view::{TextFormat, View};
use crate::hashes::{CachedHashes, Hash};

/// What an id stands for.
#[derive(Debug, PartialEq, Eq)]
pub struct Stored {
    /// The id.
    pub id: i32,
    /// The id for headers.
    pub guid: u128,
    /// The schema.
    pub definition: SchemaDefinition,
    /// The hash of its canonical form, with references, metadata and rules. Equal for two spellings of one schema.
    same: Hash,
    /// The hash of its normalized form, in which the order of fields, imports and keys does not count either.
    normal: Hash,
    text_hashes: CachedHashes,
}

/// One version of a subject.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Entry {
    /// Which one.
    pub at: SubjectVersion,
    /// A deleted version is still served by its id, until it is deleted permanently.
    pub is_deleted: bool,
    /// Its schema.
    pub schema: Arc<Stored>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Version {
    id: i32,
    is_deleted: bool,
}

/// Whether a search finds the versions that are deleted, but not yet permanently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Deleted {
    /// It finds them like other versions.
    Included,
    /// It skips them.
    Excluded,
}

impl Deleted {
    fn shows(self, is_deleted: bool) -> bool {
        self == Self::Included || !is_deleted
    }
}

/// Subjects, versions and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    schemas: BTreeMap<i32, Arc<Stored>>,
    /// The ids that are deleted permanently, with the hashes of their schemas. Stored messages may still name such an
    /// id, so an import must not give it to another schema.
    retired: BTreeMap<i32, Hash>,
    /// No id up to this one is given to a new schema. It never falls, because stored messages may name any of them.
    last_id: i32,
    versions: BTreeMap<SubjectVersion, Version>,
    /// By subject. `None` has the defaults.
    configs: BTreeMap<Option<String>, Config>,
    modes: BTreeMap<Option<String>, Mode>,
    /// The ids by the hash `same` of their schemas. An import can give one schema several ids.
    by_hash: BTreeSet<(Hash, i32)>,
    by_guid: BTreeSet<(u128, i32)>,
    /// The versions of each id, and the ids that refer to each version.
    uses: BTreeSet<(i32, SubjectVersion)>,
    referrers: BTreeSet<(SubjectVersion, i32)>,
    /// Why records are missing. Then an id could be given twice.
    damage: Option<String>,
}

/// What a client asks for.
#[derive(Clone, Debug)]
pub enum Change {
    /// Adds a version, unless the subject has the schema.
    Register(Box<Registration>),
    /// Deletes one version, or all.
    Delete {
        /// The subject.
        subject: String,
        /// `None` = all.
        version: Option<u32>,
        /// Only for what is deleted already.
        is_permanent: bool,
    },
    /// Changes the settings that `config` has.
    Configure {
        /// `None` = the defaults.
        subject: Option<String>,
        /// `None` removes all own settings.
        config: Option<Config>,
    },
    /// Sets a mode.
    SetMode {
        /// `None` = the default.
        subject: Option<String>,
        /// `None` removes the own mode.
        mode: Option<Mode>,
        /// Whether `IMPORT` may begin although there are versions.
        is_forced: bool,
    },
    /// Adds the schemas that an earlier registry had.
    Restore(Arc<Registry>),
    /// Skips the ids that the source of a mirrored registry may have given out last.
    SkipIds,
    /// Gives new schemas only ids above this one.
    ReserveIds(i32),
    /// Adds a version that only the former source of this registry has.
    AddStray(Box<StrayVersion>),
}

/// What a change has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Outcome {
    /// The version that has the schema.
    Registered(Entry),
    /// These versions are deleted.
    Deleted(Vec<u32>),
    /// Anything else.
    #[default]
    Done,
}

/// The records for a change. They are stored all or none.
#[derive(Debug, Default)]
pub struct Decision {
    /// Empty if the state is as it should be.
    pub records: Vec<Record>,
    /// What holds once they are committed.
    pub outcome: Outcome,
    /// Whether this is a part of a large change, which is then decided again.
    pub has_more: bool,
}

impl Registry {
    /// Takes in the next record. One that cannot be read counts as [damage](Self::on_damage).
    pub fn apply(&mut self, key: &[u8], value: &[u8]) {
        match RecordContent::decode(key, value) {
            Some(content) => self.apply_content(content),
            None => self.on_damage("a record cannot be read"),
        }
    }

    /// Records are missing. The registry takes no changes any more.
    pub fn on_damage(&mut self, reason: &str) {
        self.damage.get_or_insert_with(|| format!("`__schemas` is damaged, so it is read-only: {reason}"));
    }

    /// See [`Self::on_damage`].
    pub fn damage(&self) -> Option<&str> {
        self.damage.as_deref()
    }

    /// How many ids it has.
    pub fn schema_count(&self) -> usize {
        self.schemas.len()
    }

    fn apply_content(&mut self, content: RecordContent) {
        match content {
            RecordContent::Schema(stored) => {
                self.forget_schema(stored.id);
                self.by_hash.insert((stored.same, stored.id));
                self.by_guid.insert((stored.guid, stored.id));
                self.referrers.extend(stored.definition.references.iter().map(|it| (it.target.clone(), stored.id)));
                self.schemas.insert(stored.id, stored);
            }
            RecordContent::Retired { id, same } => {
                self.forget_schema(id);
                self.retired.insert(id, same);
            }
            RecordContent::Version(at, version) => {
                if let Some(before) = self.versions.remove(&at) {
                    self.uses.remove(&(before.id, at.clone()));
                }
                if let Some(version) = version {
                    self.uses.insert((version.id, at.clone()));
                    self.versions.insert(at, version);
                }
            }
            RecordContent::Config(subject, config) => set(&mut self.configs, subject, config),
            RecordContent::Mode(subject, mode) => set(&mut self.modes, subject, mode),
            RecordContent::LastId(id) => self.last_id = self.last_id.max(id),
        }
    }

    /// Removes a schema from the indexes before a newer record about its id is applied. The id stays used.
    fn forget_schema(&mut self, id: i32) {
        self.last_id = self.last_id.max(id);
        self.retired.remove(&id);
        let Some(stored) = self.schemas.remove(&id) else { return };
        self.by_hash.remove(&(stored.same, id));
        self.by_guid.remove(&(stored.guid, id));
        for reference in &stored.definition.references {
            self.referrers.remove(&(reference.target.clone(), id));
        }
    }

    /// Checks a change against this state, and returns the records that make it. This can take long.
    ///
    /// # Errors
    /// When the change is refused.
    pub fn decide(&self, change: &Change) -> Result<Decision, RegistryError> {
        if let Some(subject) = change.subject() {
            check_subject(subject)?;
        }

        let decision = match change {
            Change::Register(registration) => self.register(registration),
            Change::Delete { subject, version, is_permanent } => {
                let deletion = if *is_permanent { Deletion::Permanent } else { Deletion::Soft };
                self.delete(subject, *version, deletion)
            }
            Change::Configure { subject, config } => self.configure(subject, config.clone()),
            Change::SetMode { subject, mode, is_forced } => {
                if *mode == Some(Mode::Import) && !is_forced {
                    self.check_import_may_begin(subject)?;
                }
                Ok(self.set_mode(subject, *mode))
            }
            Change::Restore(old) => self.restore(old),
            Change::SkipIds => Ok(self.skip_ids()),
            Change::ReserveIds(last) => Ok(self.reserve_ids(*last)),
            Change::AddStray(stray) => self.add_stray(stray),
        }?;

        // A lost record may have given out an id. Going on could give that id to a second schema.
        match &self.damage {
            Some(damage) if !decision.records.is_empty() => Err(Code::Damaged.because(damage)),
            _ => Ok(decision),
        }
    }

    fn entry(&self, at: &SubjectVersion) -> Option<Entry> {
        let Version { id, is_deleted } = *self.versions.get(at)?;
        Some(Entry { at: at.clone(), is_deleted, schema: Arc::clone(self.schemas.get(&id)?) })
    }

    /// The versions of a subject, oldest first.
    fn entries(&self, subject: &str, deleted: Deleted) -> impl DoubleEndedIterator<Item = Entry> + use<'_> {
        let all = self.versions.range(SubjectVersion::new(subject, 0)..=SubjectVersion::new(subject, u32::MAX));
        all.filter(move |(_, version)| deleted.shows(version.is_deleted)).filter_map(|(at, _)| self.entry(at))
    }

    fn uses_of(&self, id: i32) -> impl Iterator<Item = Entry> {
        let later = self.uses.range((id, SubjectVersion::new("", 0))..);
        later.take_while(move |(other, _)| *other == id).filter_map(|(_, at)| self.entry(at))
    }

    /// The versions whose schemas refer to this one.
    fn referring_to(&self, at: &SubjectVersion) -> impl Iterator<Item = Entry> + use<'_> {
        self.referrers.range((at.clone(), i32::MIN)..=(at.clone(), i32::MAX)).flat_map(|(_, id)| self.uses_of(*id))
    }
}

impl Change {
    /// `None` if it concerns all subjects.
    pub fn subject(&self) -> Option<&str> {
        match self {
            Self::Register(registration) => Some(&registration.subject),
            Self::AddStray(stray) => Some(&stray.registration().subject),
            Self::Delete { subject, .. } => Some(subject),
            Self::Configure { subject, .. } | Self::SetMode { subject, .. } => subject.as_deref(),
            Self::Restore(_) | Self::SkipIds | Self::ReserveIds(_) => None,
        }
    }

    /// Whether it stores settings of contracts or the mode `READONLY_OVERRIDE`, which older servers do not know.
    pub fn has_newer_settings(&self) -> bool {
        let is_newer_config = |config: &Config| config.contract.is_used();
        let is_newer_mode = |mode: &Mode| *mode == Mode::ReadOnlyOverride;
        match self {
            Self::Configure { config, .. } => config.iter().any(is_newer_config),
            Self::SetMode { mode, .. } => mode.iter().any(is_newer_mode),
            Self::Restore(old) => old.configs.values().any(is_newer_config) || old.modes.values().any(is_newer_mode),
            _ => false,
        }
    }
}

impl Decision {
    fn of(contents: impl IntoIterator<Item = RecordContent>, outcome: Outcome) -> Self {
        Self { records: contents.into_iter().map(|content| content.encode()).collect(), outcome, has_more: false }
    }
}

fn set<T>(table: &mut BTreeMap<Option<String>, T>, subject: Option<String>, value: Option<T>) {
    match value {
        Some(value) => table.insert(subject, value),
        None => table.remove(&subject),
    };
}

/// The ids that an index has for a hash or a guid.
fn ids_in(index: &BTreeSet<(u128, i32)>, key: u128) -> impl Iterator<Item = i32> {
    index.range((key, i32::MIN)..=(key, i32::MAX)).map(|(_, id)| *id)
}

fn check_subject(subject: &str) -> Result<(), RegistryError> {
    if subject.starts_with(":.") {
        return Err(Code::BadSubject.because("this registry has no contexts: a subject cannot begin with `:.`"));
    }
    let is_valid = (1..=SCHEMA_SUBJECT_BYTES_MAX).contains(&subject.len()) && !subject.contains(char::is_control);
    if !is_valid {
        return Err(Code::BadSubject.because("a subject has 1 to 255 bytes, and no control character"));
    }
    Ok(())
}
