//! The state of the registry. It follows from the records of `__schemas` alone, also after their compaction.
//!
//! A change is decided on a state, and gives records. They must be stored right behind the last record of that state.

mod deleting;
mod error;
mod record;
mod registering;
mod restoring;
mod settings;
#[cfg(test)]
mod tests;
mod view;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_types::{SCHEMA_SUBJECT_BYTES_MAX, SchemaDefinition, SubjectVersion};

pub use self::error::{Code, RegistryError};
pub use self::record::Record;
use self::record::RecordContent;
pub use self::registering::{Imported, Registration};
pub use self::settings::{Config, Level, Mode};
pub use self::view::View;

/// A hash of a definition.
type Hash = u128;

/// What an id stands for.
#[derive(Debug, PartialEq, Eq)]
pub struct Stored {
    /// The id.
    pub id: i32,
    /// The id for headers.
    pub guid: u128,
    /// The schema.
    pub definition: SchemaDefinition,
    /// Of its canonical and its normalized form, each with references, metadata and rules.
    same: Hash,
    normal: Hash,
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

/// Subjects, versions and ids.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Registry {
    schemas: BTreeMap<i32, Arc<Stored>>,
    /// The ids that are deleted permanently, each with what it was.
    retired: BTreeMap<i32, Hash>,
    /// No id up to this one is given to a new schema.
    last_id: i32,
    versions: BTreeMap<SubjectVersion, Version>,
    /// By subject. `None` has the defaults.
    configs: BTreeMap<Option<String>, Config>,
    modes: BTreeMap<Option<String>, Mode>,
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
            Some(fact) => self.learn(fact),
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

    fn learn(&mut self, fact: RecordContent) {
        match fact {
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
                self.versions.remove(&at).map(|before| self.uses.remove(&(before.id, at.clone())));
                self.uses.extend(version.map(|it| (it.id, at.clone())));
                self.versions.extend(version.map(|it| (at, it)));
            }
            RecordContent::Config(subject, config) => set(&mut self.configs, subject, config),
            RecordContent::Mode(subject, mode) => set(&mut self.modes, subject, mode),
            RecordContent::LastId(id) => self.last_id = self.last_id.max(id),
        }
    }

    /// Prepares for another record about this id.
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

    /// Validates a change. This can take long.
    ///
    /// # Errors
    /// When the change is refused.
    pub fn decide(&self, change: &Change) -> Result<Decision, RegistryError> {
        change.subject().map(check_subject).transpose()?;
        let decision = match change {
            Change::Register(registration) => self.register(registration),
            Change::Delete { subject, version, is_permanent } => self.delete(subject, *version, *is_permanent),
            Change::Configure { subject, config } => self.configure(subject, *config),
            Change::SetMode { subject, mode, is_forced } => self.set_mode(subject, *mode, *is_forced),
            Change::Restore(old) => self.restore(old),
            Change::SkipIds => Ok(self.skip_ids()),
        }?;
        match &self.damage {
            Some(damage) if !decision.records.is_empty() => Err(Code::NotPermitted.because(damage)),
            _ => Ok(decision),
        }
    }

    fn entry(&self, at: &SubjectVersion) -> Option<Entry> {
        let Version { id, is_deleted } = *self.versions.get(at)?;
        Some(Entry { at: at.clone(), is_deleted, schema: Arc::clone(self.schemas.get(&id)?) })
    }

    /// The versions of a subject, oldest first.
    fn entries(&self, subject: &str, with_deleted: bool) -> impl DoubleEndedIterator<Item = Entry> + use<'_> {
        let all = self.versions.range(SubjectVersion::new(subject, 0)..=SubjectVersion::new(subject, u32::MAX));
        all.filter(move |(_, it)| with_deleted || !it.is_deleted).filter_map(|(at, _)| self.entry(at))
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
            Self::Delete { subject, .. } => Some(subject),
            Self::Configure { subject, .. } | Self::SetMode { subject, .. } => subject.as_deref(),
            Self::Restore(_) | Self::SkipIds => None,
        }
    }
}

impl Decision {
    fn of(facts: impl IntoIterator<Item = RecordContent>, outcome: Outcome) -> Self {
        Self { records: facts.into_iter().map(|fact| fact.encode()).collect(), outcome, has_more: false }
    }
}

fn set<T>(table: &mut BTreeMap<Option<String>, T>, subject: Option<String>, value: Option<T>) {
    table.remove(&subject);
    table.extend(value.map(|value| (subject, value)));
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
    is_valid
        .then_some(())
        .ok_or_else(|| Code::BadSubject.because("a subject has 1 to 255 bytes, and no control character"))
}
