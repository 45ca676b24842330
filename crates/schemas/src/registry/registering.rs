//! Compares a schema with the versions of a subject, and adds it.

use std::sync::Arc;

use liftbridge_types::{SchemaDefinition, SubjectVersion};

use super::candidate::Candidate;
use super::{
    Code, Decision, Deleted, Entry, Hash, Mode, Outcome, RecordContent, Registry, RegistryError, Stored, Version,
    ids_in,
};
use crate::budget::Budget;
use crate::comparison::Policy;
use crate::limits::VERSIONS_STEPS_MAX;
use crate::message_indexes::have_same_indexes;
use crate::protobuf::ClientLibrary;
use crate::protobuf::outline::{has_own_order, is_foreign};
use crate::schema::Schema;

/// The most conflicts that an answer names.
const CONFLICTS_MAX: usize = 8;
/// The most bytes of versions that one change is compared with.
const COMPARED_BYTES_MAX: usize = 256 * 1024 * 1024;
/// Versions are numbers of 32 bits with a sign for clients.
pub(super) const VERSION_MAX: u32 = i32::MAX.unsigned_abs();

/// A schema for a subject.
#[derive(Clone, Debug)]
pub struct Registration {
    /// The subject.
    pub subject: String,
    /// The schema. A reference with the version 0 means the latest one.
    pub definition: SchemaDefinition,
    /// Whether the subject has it already if only the order of fields, imports or keys differs.
    pub normalizes: bool,
    /// What it has in the registry that it comes from.
    pub imported: Option<Imported>,
    /// Which version it has to be, unless it is imported.
    pub version: WantedVersion,
    /// What has sent it.
    pub library: ClientLibrary,
}

impl Registration {
    pub(super) fn is_for_an_imported_file(&self) -> bool {
        self.subject.rsplit_once('.').is_some_and(|(_, ending)| ending == "proto")
    }

    /// A request without any options.
    pub fn new(subject: impl Into<String>, definition: SchemaDefinition) -> Self {
        Self {
            subject: subject.into(),
            definition,
            normalizes: false,
            imported: None,
            version: WantedVersion::Any,
            library: ClientLibrary::Other,
        }
    }
}

/// Which version of its subject a schema has to be.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WantedVersion {
    /// Any.
    Any,
    /// The latest one, even if an earlier one has the same schema.
    Latest,
    /// This one. Of two writers who both want the next number, one is refused.
    Number(u32),
}

/// The numbers of an imported version. It is not compared with others.
#[derive(Clone, Copy, Debug)]
pub struct Imported {
    /// Its id.
    pub id: i32,
    /// `None` = the next one.
    pub version: Option<u32>,
    /// `None` = that of its text.
    pub guid: Option<u128>,
    /// Whether the subject must be in the mode `IMPORT`. Otherwise it must only be writable.
    pub needs_mode: bool,
}

impl Registry {
    /// Why a schema breaks the subject's level. `only` is the one version to compare it with.
    pub(super) fn conflicts(
        &self,
        subject: &str,
        candidate: &Candidate,
        only: Option<Entry>,
    ) -> Result<Vec<String>, RegistryError> {
        let config = self.config_of(Some(subject));
        let level = config.level.unwrap_or_default();
        let policy = if config.is_lenient == Some(true) { Policy::Lenient } else { Policy::Strict };
        let count = if level.is_transitive { usize::MAX } else { usize::from(level.backward || level.forward) };
        let new = &candidate.schema;
        let group = config.contract.group_of(&candidate.stored.definition);
        let is_in_group = |entry: &Entry| config.contract.group_of(&entry.schema.definition) == group;
        let earlier = match only {
            Some(entry) => Vec::from_iter(Some(entry).filter(is_in_group)),
            None => self.entries(subject, Deleted::Excluded).rev().filter(is_in_group).take(count).collect(),
        };

        let own = self.next_version(subject);
        let mut conflicts = Vec::new();
        let mut bytes = 0;
        let total = Budget::new(VERSIONS_STEPS_MAX);
        for Entry { at, schema, .. } in earlier {
            total.check().map_err(|_| too_many_versions(format_args!("{VERSIONS_STEPS_MAX} steps")))?;
            let old = Schema::compile(&self.bundle(schema.definition.clone())?)?;
            total.count(old.compile_steps);
            bytes += old.memory_bytes() + new.memory_bytes();
            if bytes > COMPARED_BYTES_MAX {
                return Err(too_many_versions(format_args!("{COMPARED_BYTES_MAX} bytes")));
            }
            if level.backward
                && let Err(mismatch) = new.compare(&old, policy, &total)?
            {
                conflicts.push(format!("{subject} version {own} cannot read version {}: {mismatch}", at.version));
            }
            if level.forward
                && let Err(mismatch) = old.compare(new, policy, &total)?
            {
                conflicts.push(format!("{at} cannot read version {own}: {mismatch}"));
            }
            if conflicts.len() >= CONFLICTS_MAX {
                break;
            }
        }
        Ok(conflicts)
    }

    /// A deleted version keeps its number until it is deleted permanently.
    pub(super) fn next_version(&self, subject: &str) -> u32 {
        self.entries(subject, Deleted::Included).next_back().map_or(1, |last| last.at.version.saturating_add(1))
    }

    /// Decides on the records for a new version. The schema gets a record only if the registry lacks it under that id.
    pub(super) fn register(&self, asked: &Registration) -> Result<Decision, RegistryError> {
        self.add_version(asked, self.candidate(asked)?).or_else(|refusal| {
            // A producer keeps its ambiguous id if it cannot get a better one. Otherwise an upgrade would stop it.
            let may_keep = asked.imported.is_none()
                && matches!(refusal.code, Code::ReadOnly | Code::Importing | Code::Incompatible | Code::BadSchema);
            let present = may_keep.then(|| self.ambiguous_version_with(asked, Deleted::Excluded)).flatten();
            Ok(Decision::of([], Outcome::Registered(present.ok_or(refusal)?)))
        })
    }

    pub(super) fn add_version(&self, asked: &Registration, candidate: Candidate) -> Result<Decision, RegistryError> {
        let subject = asked.subject.as_str();

        // A repeated request gets the same answer and writes nothing, also in a read-only registry.
        let present = match asked.imported {
            Some(Imported { version: Some(version), .. }) => self.entry(&SubjectVersion::new(subject, version)),
            _ => self.version_to_reuse(asked, &candidate),
        };
        let is_wanted = |entry: &Entry| {
            asked.imported.is_none_or(|own| (own.id, candidate.stored.same) == (entry.schema.id, entry.schema.same))
        };
        if let Some(present) = present.filter(is_wanted) {
            return Ok(Decision::of([], Outcome::Registered(present)));
        }
        self.check_writable(Some(subject))?;
        let is_importing = self.mode_of(Some(subject)) == Mode::Import;
        let id = match asked.imported {
            None if is_importing => {
                return Err(Code::Importing.because("the mode is IMPORT, so a version must bring its id"));
            }
            Some(imported) if imported.needs_mode && !is_importing => {
                return Err(Code::NotImporting.because("a version can bring its id only in the mode IMPORT"));
            }
            Some(imported) => self.check_imported(subject, imported, &candidate.stored)?,
            None => self.check_new(asked, &candidate)?,
        };

        let version = asked.imported.and_then(|imported| imported.version);
        let at = SubjectVersion::new(subject, version.unwrap_or_else(|| self.next_version(subject)));
        if !(1..=VERSION_MAX).contains(&at.version) {
            return Err(Code::BadVersion.because(format_args!("a version is from 1 to {VERSION_MAX}")));
        }

        let known = self.schemas.get(&id);
        let guid = asked.imported.and_then(|it| it.guid);
        let new = || Arc::new(Stored { id, guid: guid.unwrap_or(candidate.stored.guid), ..candidate.stored });
        let schema = known.cloned().unwrap_or_else(new);
        let added = known.is_none().then(|| RecordContent::Schema(Arc::clone(&schema)));
        let version = RecordContent::Version(at.clone(), Some(Version { id, is_deleted: false }));
        Ok(Decision::of(
            added.into_iter().chain([version]),
            Outcome::Registered(Entry { at, is_deleted: false, schema }),
        ))
    }

    pub(super) fn check_valid_as_new(&self, candidate: &Candidate) -> Result<(), RegistryError> {
        candidate.schema.check_as_new()?;
        let mut targets = candidate.stored.definition.references.iter().filter_map(|it| self.entry(&it.target));
        if let Some(Entry { at, .. }) = targets.find(|it| it.is_deleted) {
            return Err(Code::BadSchema.because(format_args!("the reference {at} is deleted")));
        }
        Ok(())
    }

    /// Checks the references and the compatibility of a new version, and returns its id.
    fn check_new(&self, asked: &Registration, candidate: &Candidate) -> Result<i32, RegistryError> {
        let stored = &candidate.stored;
        self.check_valid_as_new(candidate)?;
        let conflicts = self.conflicts(&asked.subject, candidate, None)?;
        if !conflicts.is_empty() {
            return Err(Code::Incompatible.because(conflicts.join("; ")));
        }

        let next = self.next_version(&asked.subject);
        if let WantedVersion::Number(wanted) = asked.version
            && wanted != next
        {
            return Err(
                Code::BadSchema.because(format_args!("the next version of the subject is {next}, not {wanted}"))
            );
        }
        // One schema has one id in all subjects.
        let is_same = |id: &i32| {
            self.schemas.get(id).is_some_and(|it| {
                have_same_indexes(&it.definition, &stored.definition)
                    && has_own_order(&it.definition.text) == has_own_order(&stored.definition.text)
                    && !is_foreign(&it.definition.text)
            })
        };
        let id = ids_in(&self.by_hash, stored.same).find(is_same).or(self.last_id.checked_add(1));
        id.ok_or_else(|| Code::NoIdsLeft.because("all ids are used"))
    }

    /// Returns the id of an imported version, unless its id, guid or version number stands for another schema here.
    /// Stored messages that name the id or the guid would otherwise be decoded with the wrong schema.
    fn check_imported(&self, subject: &str, imported: Imported, stored: &Stored) -> Result<i32, RegistryError> {
        let Imported { id, version, guid, .. } = imported;
        let taken = |what: String| Err(Code::IdTaken.because(format_args!("{what} stands for another schema here")));
        if id < 1 || self.hash_of(id).is_some_and(|same| same != stored.same) {
            return taken(format!("the id {id}"));
        }
        if guid.is_some_and(|guid| ids_in(&self.by_guid, guid).any(|other| self.hash_of(other) != Some(stored.same))) {
            return taken(format!("the guid of schema {id}"));
        }
        match version.and_then(|version| self.entry(&SubjectVersion::new(subject, version))) {
            Some(other) => taken(other.at.to_string()),
            None => Ok(id),
        }
    }

    /// The hash of the schema that has this id, or had it until it was deleted permanently.
    pub(super) fn hash_of(&self, id: i32) -> Option<Hash> {
        self.schemas.get(&id).map(|stored| stored.same).or(self.retired.get(&id).copied())
    }
}

fn too_many_versions(limit: impl std::fmt::Display) -> RegistryError {
    Code::BadSchema.because(format_args!("it is too complex to compare with all versions in {limit}: delete old ones"))
}
