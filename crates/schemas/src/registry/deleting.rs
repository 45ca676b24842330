//! Deletes versions: first softly, so that their ids are still served, and then permanently.

use std::collections::BTreeSet;

use super::{Code, Decision, Deleted, Entry, Outcome, RecordContent, Registry, RegistryError, Version};

/// The most versions that one decision deletes.
const VERSIONS_AT_ONCE_MAX: usize = 1000;

/// The step of a deletion.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Deletion {
    /// New messages may not name the version, but stored ones can still be decoded.
    Soft,
    /// The version is removed, and so is its schema unless another version has it.
    Permanent,
}

impl Registry {
    /// Deletes one version of a subject, or all of them if `version` is `None`.
    pub(super) fn delete(
        &self,
        subject: &str,
        version: Option<u32>,
        deletion: Deletion,
    ) -> Result<Decision, RegistryError> {
        let is_permanent = deletion == Deletion::Permanent;
        let mut selected = Vec::from_iter(self.entries(subject, Deleted::Included));
        if selected.is_empty() {
            return Err(RegistryError::no_subject(subject));
        }
        selected.retain(|entry| version.is_none_or(|version| entry.at.version == version));
        let what = version.map_or_else(|| format!("`{subject}`"), |version| format!("{subject} version {version}"));
        if let Some(version) = version
            && selected.is_empty()
        {
            return Err(RegistryError::no_version(subject, version));
        }

        // Messages cannot be decoded once their schema is gone. So that takes two requests, and repeating the first one
        // does not count as the second.
        let are_all_deleted = selected.iter().all(|entry| entry.is_deleted);
        if is_permanent && !are_all_deleted {
            let code = if version.is_some() { Code::VersionNotDeleted } else { Code::SubjectNotDeleted };
            return Err(code.because(format_args!("delete {what} first, and then permanently")));
        }
        if !is_permanent && are_all_deleted {
            let code = if version.is_some() { Code::VersionDeleted } else { Code::SubjectDeleted };
            return Err(code.because(format_args!("{what} is deleted, but not permanently")));
        }
        selected.retain(|entry| entry.is_deleted == is_permanent);
        self.check_writable(Some(subject))?;

        // A schema cannot be compiled without its references. One that is deleted softly still decodes messages, so it
        // too prevents a permanent deletion.
        for Entry { at, .. } in &selected {
            let stays = |referrer: &Entry| {
                (is_permanent || !referrer.is_deleted) && (version.is_some() || referrer.at.subject != subject)
            };
            if let Some(other) = self.referring_to(at).find(stays) {
                return Err(Code::Referenced.because(format_args!("schema {} refers to {at}", other.schema.id)));
            }
        }

        // The newest ones go first, because they may refer to older ones.
        let now = selected.split_off(selected.len().saturating_sub(VERSIONS_AT_ONCE_MAX));
        let mut contents = Vec::new();
        for entry in &now {
            let after = match deletion {
                Deletion::Soft => Some(Version { id: entry.schema.id, is_deleted: true }),
                Deletion::Permanent => None,
            };
            contents.push(RecordContent::Version(entry.at.clone(), after));
        }
        if is_permanent {
            contents.extend(self.left_without_use(&now));
        }
        if is_permanent && self.entries(subject, Deleted::Included).count() == now.len() {
            let own = Some(subject.to_owned());
            if self.configs.contains_key(&own) {
                contents.push(RecordContent::Config(own.clone(), None));
            }
            if self.modes.contains_key(&own) {
                contents.push(RecordContent::Mode(own, None));
            }
        }
        let outcome = Outcome::Deleted(now.iter().map(|entry| entry.at.version).collect());
        Ok(Decision { has_more: !selected.is_empty(), ..Decision::of(contents, outcome) })
    }

    /// Retires the ids that only these versions have.
    fn left_without_use(&self, removed: &[Entry]) -> Vec<RecordContent> {
        let versions = BTreeSet::from_iter(removed.iter().map(|entry| &entry.at));
        let ids = BTreeSet::from_iter(removed.iter().map(|entry| (entry.schema.id, entry.schema.same)));
        let unused = ids.into_iter().filter(|(id, _)| self.uses_of(*id).all(|entry| versions.contains(&entry.at)));
        unused.map(|(id, same)| RecordContent::Retired { id, same }).collect()
    }
}
