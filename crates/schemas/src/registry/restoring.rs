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

    /// Keeps new schemas from getting ids that another cluster may have given out, and that messages may name.
    pub(super) fn skip_ids(&self) -> Decision {
        self.reserve_ids(self.last_id.saturating_add(SKIPPED_IDS))
    }

    pub(super) fn reserve_ids(&self, last: i32) -> Decision {
        Decision::of((last > self.last_id).then_some(RecordContent::LastId(last)), Outcome::Done)
    }

    /// The next part of a restore. It has only what is missing, so a restore that was interrupted can be repeated.
    pub(super) fn restore(&self, old: &Self) -> Result<Decision, RegistryError> {
        if let Some(id) = self.differing_ids(old).first() {
            return Err(Code::IdTaken.because(format_args!("the id {id} stands for another schema here")));
        }
        let mut decision = Decision::default();
        let mut bytes = 0;
        let mut missing = old.schemas.values().filter(|it| !self.schemas.contains_key(&it.id)).peekable();
        if missing.peek().is_none() {
            return Ok(decision);
        }

        // A registry that has never had a schema gets the old settings, too.
        if self.last_id == 0 {
            let settings = self.missing_settings(old);
            if !settings.records.is_empty() {
                return Ok(Decision { has_more: true, ..settings });
            }
        }

        // The old ids are reserved in the first part. A client that registers between two parts cannot get one of them.
        decision
            .records
            .push(RecordContent::LastId(old.last_id.saturating_add(SKIPPED_IDS).max(self.last_id)).encode());
        while bytes < BYTES_TARGET
            && decision.records.len() < RECORDS_TARGET
            && let Some(stored) = missing.next()
        {
            bytes += stored.definition.text.len();
            decision.records.push(RecordContent::Schema(Arc::clone(stored)).encode());
            for entry in old.uses_of(stored.id) {
                let version = Version { id: stored.id, is_deleted: entry.is_deleted };
                decision.records.push(RecordContent::Version(entry.at, Some(version)).encode());
            }
        }
        Ok(Decision { has_more: missing.peek().is_some(), ..decision })
    }

    /// The next records for the settings and modes that only `old` has.
    fn missing_settings(&self, old: &Self) -> Decision {
        let configs = old.configs.iter().filter(|(subject, _)| !self.configs.contains_key(subject));
        let configs = configs.map(|(subject, config)| RecordContent::Config(subject.clone(), Some(config.clone())));
        let modes = old.modes.iter().filter(|(subject, _)| !self.modes.contains_key(subject));
        let modes = modes.map(|(subject, mode)| RecordContent::Mode(subject.clone(), Some(*mode)));
        Decision::of(configs.chain(modes).take(RECORDS_TARGET), Outcome::Done)
    }
}
