//! Deletes versions: first softly, so that their ids are still served, and then permanently.

use std::collections::BTreeSet;

use super::{Code, Decision, Entry, Outcome, RecordContent, Registry, RegistryError, Version};

/// The most versions that one decision deletes.
const VERSIONS_AT_ONCE_MAX: usize = 1000;

impl Registry {
    pub(super) fn delete(
        &self,
        subject: &str,
        version: Option<u32>,
        is_permanent: bool,
    ) -> Result<Decision, RegistryError> {
        let mut meant = Vec::from_iter(self.entries(subject, true));
        if meant.is_empty() {
            return Err(RegistryError::no_subject(subject));
        }
        meant.retain(|entry| version.is_none_or(|version| entry.at.version == version));
        let what = version.map_or_else(|| format!("`{subject}`"), |version| format!("{subject} version {version}"));
        let (deleted, not_deleted) = match version {
            Some(version) if meant.is_empty() => return Err(RegistryError::no_version(subject, version)),
            Some(_) => (Code::VersionDeleted, Code::VersionNotDeleted),
            None => (Code::SubjectDeleted, Code::SubjectNotDeleted),
        };
        match (is_permanent, meant.iter().all(|entry| entry.is_deleted)) {
            (true, false) => return Err(not_deleted.because(format_args!("delete {what} first, and then permanently"))),
            (false, true) => return Err(deleted.because(format_args!("{what} is deleted, but not permanently"))),
            _ => meant.retain(|entry| entry.is_deleted == is_permanent),
        }
        self.check_writable(Some(subject))?;
        for Entry { at, .. } in &meant {
            let stays =
                |it: &Entry| (is_permanent || !it.is_deleted) && (version.is_some() || it.at.subject != subject);
            if let Some(other) = self.referring_to(at).find(stays) {
                return Err(Code::Referenced.because(format_args!("schema {} refers to {at}", other.schema.id)));
            }
        }
        // The newest ones go first, because they may refer to older ones.
        let now = meant.split_off(meant.len().saturating_sub(VERSIONS_AT_ONCE_MAX));
        let softly = |entry: &Entry| (!is_permanent).then_some(Version { id: entry.schema.id, is_deleted: true });
        let mut facts = Vec::from_iter(now.iter().map(|entry| RecordContent::Version(entry.at.clone(), softly(entry))));
        if is_permanent {
            facts.extend(self.left_without_use(&now));
        }
        if is_permanent && version.is_none() && meant.is_empty() {
            let own = Some(subject.to_owned());
            facts.extend(self.configs.contains_key(&own).then(|| RecordContent::Config(own.clone(), None)));
            facts.extend(self.modes.contains_key(&own).then(|| RecordContent::Mode(own.clone(), None)));
        }
        let outcome = Outcome::Deleted(now.iter().map(|entry| entry.at.version).collect());
        Ok(Decision { has_more: !meant.is_empty(), ..Decision::of(facts, outcome) })
    }

    /// Retires the ids that only these versions have.
    fn left_without_use(&self, removed: &[Entry]) -> Vec<RecordContent> {
        let places = BTreeSet::from_iter(removed.iter().map(|entry| &entry.at));
        let ids = BTreeSet::from_iter(removed.iter().map(|entry| (entry.schema.id, entry.schema.same)));
        let unused = ids.into_iter().filter(|(id, _)| self.uses_of(*id).all(|entry| places.contains(&entry.at)));
        unused.map(|(id, same)| RecordContent::Retired { id, same }).collect()
    }
}
