//! Brings back the schemas of a backup. Its messages name them by id, so they keep their ids, or none is restored.

use std::sync::Arc;

use super::{Code, Decision, Outcome, RecordContent, Registry, RegistryError, Version};

/// So many ids are skipped. The old cluster may have given them out after its last upload.
const SKIPPED_IDS: i32 = 1000;
/// A decision ends when it has so many bytes or records.
const BYTES_TARGET: usize = 256 * 1024;
const RECORDS_TARGET: usize = 1000;

impl Registry {
    /// The ids of `old` that stand for something else here, or are deleted, or whose versions are taken.
    pub fn differing_ids(&self, old: &Self) -> Vec<i32> {
        let differs = |id: &i32| match self.schemas.get(id) {
            Some(own) => Some(own.same) != old.hash_of(*id),
            None => self.retired.contains_key(id) || old.uses_of(*id).any(|it| self.versions.contains_key(&it.at)),
        };
        old.schemas.keys().copied().filter(differs).collect()
    }

    pub(super) fn skip_ids(&self) -> Decision {
        Decision::of([RecordContent::LastId(self.last_id.saturating_add(SKIPPED_IDS))], Outcome::Done)
    }

    pub(super) fn restore(&self, old: &Self) -> Result<Decision, RegistryError> {
        if let Some(id) = self.differing_ids(old).first() {
            return Err(Code::NotPermitted.because(format_args!("the id {id} stands for another schema here")));
        }
        let (mut decision, mut bytes) = (Decision::default(), 0);
        let mut missing = old.schemas.values().filter(|it| !self.schemas.contains_key(&it.id)).peekable();
        if missing.peek().is_none() {
            return Ok(decision);
        }
        // A registry that has never had a schema gets the old settings, too.
        let configs = old.configs.iter().filter(|(subject, _)| !self.configs.contains_key(subject));
        let modes = old.modes.iter().filter(|(subject, _)| !self.modes.contains_key(subject));
        let settings = (configs.map(|(subject, it)| RecordContent::Config(subject.clone(), Some(*it))))
            .chain(modes.map(|(subject, it)| RecordContent::Mode(subject.clone(), Some(*it))));
        let settings = Decision::of(settings.take(if self.last_id == 0 { RECORDS_TARGET } else { 0 }), Outcome::Done);
        if !settings.records.is_empty() {
            return Ok(Decision { has_more: true, ..settings });
        }
        decision
            .records
            .push(RecordContent::LastId(old.last_id.saturating_add(SKIPPED_IDS).max(self.last_id)).encode());
        while let Some(stored) = missing.next_if(|_| bytes < BYTES_TARGET && decision.records.len() < RECORDS_TARGET) {
            bytes += stored.definition.text.len();
            decision.records.push(RecordContent::Schema(Arc::clone(stored)).encode());
            for entry in old.uses_of(stored.id) {
                let version = Version { id: stored.id, is_deleted: entry.is_deleted };
                decision.records.push(RecordContent::Version(entry.at, Some(version)).encode());
            }
        }
        Ok(Decision { has_more: missing.peek().is_some(), ..decision })
    }
}
