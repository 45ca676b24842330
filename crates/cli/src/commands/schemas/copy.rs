//! `schemas import` and `schemas export`: copies one registry into another, and keeps each id.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;

use liftbridge_client::{Code, RegisteredSchema, SubjectVersion};
use liftbridge_schemas::ambiguous_messages;
use liftbridge_schemas::confluent::{ConfigJson, context_of_subject};
use serde::Serialize;

use super::registry::{Registry, VersionState};
use crate::failure::{Failure, warn};
use crate::output::{Output, printable};

#[derive(Debug, Default, Serialize)]
struct CopiedView {
    subjects: usize,
    copied_versions: usize,
    /// Those that the target had before.
    present_versions: usize,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    skipped: Vec<SkippedView>,
}

#[derive(Debug, Serialize)]
struct SkippedView {
    what: String,
    reason: String,
}

struct Copying<'a> {
    source: Registry<'a>,
    target: Registry<'a>,
    view: CopiedView,
    skipped_versions: BTreeSet<SubjectVersion>,
    /// The highest id of the source.
    last_id: i32,
    /// How many versions have another guid in the target, or none.
    lost_guid_count: usize,
}

/// A version of the source.
#[derive(Debug)]
struct Version {
    at: SubjectVersion,
    schema: RegisteredSchema,
    version_state: VersionState,
}

pub(super) async fn run(source: Registry<'_>, target: Registry<'_>, output: &mut Output) -> Result<(), Failure> {
    let mut copy = Copying {
        source,
        target,
        view: CopiedView::default(),
        skipped_versions: BTreeSet::new(),
        last_id: 0,
        lost_guid_count: 0,
    };
    let versions = in_order_of_references(copy.read().await?);
    if copy.last_id == 0 {
        warn("the source has no schemas");
    }
    // The messages of a version that is not copied would be decoded with the schema that gets its id.
    let reserved = target.reserve_ids(copy.last_id).await;
    copy.write(&versions).await?;
    if !copy.skipped_versions.is_empty() {
        reserved.or_else(|failure| copy.skip("the highest id", failure))?;
    }
    let copied = versions.iter().filter(|it| !copy.skipped_versions.contains(&it.at));
    let subjects = BTreeSet::from_iter(copied.map(|it| it.at.subject.as_str()));
    copy.view.subjects = subjects.len();
    copy.copy_configs(&subjects).await?;
    copy.copy_modes(&subjects).await?;
    if let count @ 1.. = copy.lost_guid_count {
        warn(&format!(
            "the target has not kept the guids of {count} versions: its clients cannot read messages that name their \
             schema in a header"
        ));
    }
    let CopiedView { subjects, copied_versions, present_versions, skipped } = &copy.view;
    output.result(&copy.view, || {
        format!("subjects: {subjects}, versions copied: {copied_versions}, there before: {present_versions}")
    })?;
    if skipped.is_empty() { Ok(()) } else { Err(Failure::PartlyCopied { count: skipped.len() }) }
}

impl Copying<'_> {
    async fn read(&mut self) -> Result<Vec<Version>, Failure> {
        let mut versions = Vec::new();
        for (at, version_state) in self.source.versions().await? {
            let found = self.source.schema(&at).await;
            let id = match &found {
                Ok(Some(schema)) => Some(schema.id),
                Err(Failure::OtherRegistry(failure)) => failure.schema_id,
                _ => None,
            };
            self.last_id = self.last_id.max(id.unwrap_or(0));
            match found.and_then(|it| it.ok_or_else(|| Failure::usage("the source lists it, but does not give it"))) {
                Ok(schema) => versions.push(Version { at, schema, version_state }),
                Err(failure) => self.skip_version(&at, failure)?,
            }
        }
        Ok(versions)
    }

    async fn write(&mut self, versions: &[Version]) -> Result<(), Failure> {
        let present = self.target.versions().await?;
        for version in versions {
            let is_present = present.contains_key(&version.at);
            match self.write_version(version, is_present).await {
                Ok(()) if is_present => self.view.present_versions += 1,
                Ok(()) => self.view.copied_versions += 1,
                Err(failure) => self.skip_version(&version.at, failure)?,
            }
        }
        // A version can be deleted only after those that refer to it.
        for Version { at, version_state, .. } in versions.iter().rev() {
            if *version_state == VersionState::Deleted
                && present.get(at) != Some(&VersionState::Deleted)
                && !self.skipped_versions.contains(at)
            {
                self.target
                    .delete(at)
                    .await
                    .or_else(|failure| self.skip(format_args!("the deletion of {at}"), failure))?;
            }
        }
        Ok(())
    }

    async fn write_version(&mut self, Version { at, schema, .. }: &Version, is_present: bool) -> Result<(), Failure> {
        if let Some(context) = context_of_subject(&at.subject) {
            return Err(Failure::Usage(format!(
                "a context has ids of its own: import `URL/contexts/{context}` into a cluster of its own"
            )));
        }
        // The target may have another schema under that number.
        if let Some(reference) =
            schema.definition.references.iter().find(|it| self.skipped_versions.contains(&it.target))
        {
            return Err(Failure::Usage(format!("it refers to {}, which was skipped", reference.target)));
        }
        let guid = match if is_present { self.target.schema(at).await? } else { None } {
            Some(there) if there.id != schema.id => {
                return Err(Failure::Usage(format!(
                    "its id is {} in the source, and {} in the target",
                    schema.id, there.id
                )));
            }
            Some(there) if there.definition == schema.definition => there.guid,
            // A registry may print a schema in its own way. So only the target can say whether it has the same one.
            _ => self.target.add(at, schema).await?,
        };
        if !is_present && let Some(name) = ambiguous_messages(&schema.definition).first() {
            warn(&printable(&format!(
                "clients give the nested message `{name}` of {at} different indexes: see `schemas ambiguous`"
            )));
        }
        self.lost_guid_count += usize::from(schema.guid.is_some() && guid != schema.guid);
        Ok(())
    }

    async fn copy_configs(&mut self, subjects: &BTreeSet<&str>) -> Result<(), Failure> {
        let mut defaults = ConfigJson::default();
        let is_import = matches!(self.source, Registry::Other(_));
        for subject in [None].into_iter().chain(subjects.iter().copied().map(Some)) {
            let owner = printable(subject.unwrap_or("the registry"));
            let mut config = self.source.config(subject).await?;
            if subject.is_none() {
                defaults.clone_from(&config);
            } else if !is_import && config != ConfigJson::default() {
                // In Confluent's registry, a subject with any setting no longer goes by the default level.
                config.compatibility_level =
                    config.compatibility_level.or_else(|| defaults.compatibility_level.clone());
            }
            for name in config.take_unsupported() {
                self.skip(
                    format_args!("`{name}` of {owner}"),
                    Failure::usage("the target does not have this setting"),
                )?;
            }
            if config == ConfigJson::default() || config == self.target.config(subject).await? {
                continue;
            }
            if is_import && !defaults.checks_nothing() && config.checks_nothing() {
                warn(&format!(
                    "`{owner}` gets the level NONE, so any schema will pass. Apicurio 2 also reports that for a subject \
                     that goes by the default: if so, run `schemas config {owner} --unset`"
                ));
            }
            // The level goes alone, because a target may refuse the other settings.
            let level = ConfigJson { compatibility_level: config.compatibility_level.take(), ..ConfigJson::default() };
            for part in [level, config].into_iter().filter(|part| *part != ConfigJson::default()) {
                let what = format!("{:.200} of {owner}", part.text());
                self.target.configure(subject, part).await.or_else(|failure| self.skip(what, failure))?;
            }
        }
        Ok(())
    }

    /// A whole registry is usually read-only just for its move, so the default is not copied.
    async fn copy_modes(&mut self, subjects: &BTreeSet<&str>) -> Result<(), Failure> {
        let is_read_only = |mode: &String| mode.starts_with("READONLY");
        if let Some(mode) = self.source.mode(None).await?.filter(is_read_only) {
            warn(&format!("the source has the default mode {}, which is not copied", printable(&mode)));
        }
        for subject in subjects {
            if let Some(mode) = self.source.mode(Some(subject)).await?.filter(is_read_only) {
                self.target
                    .set_mode(subject, &mode)
                    .await
                    .or_else(|failure| self.skip(format_args!("the mode of {subject}"), failure))?;
            }
        }
        Ok(())
    }

    fn skip_version(&mut self, at: &SubjectVersion, cause: Failure) -> Result<(), Failure> {
        self.skipped_versions.insert(at.clone());
        self.skip(at, cause)
    }

    /// Lists what a registry has refused. Any other failure, such as a lost connection, ends the copy.
    fn skip(&mut self, what: impl Display, cause: Failure) -> Result<(), Failure> {
        let is_refusal = match &cause {
            Failure::Usage(_) => true,
            Failure::Call(call) => {
                matches!(call.code, Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange)
            }
            Failure::OtherRegistry(failure) => failure.concerns_content(),
            _ => false,
        };
        if !is_refusal {
            return Err(Failure::NotCopied { version: what.to_string(), cause: Box::new(cause) });
        }
        warn(&printable(&format!("cannot copy {what}: {cause}")));
        self.view.skipped.push(SkippedView { what: what.to_string(), reason: cause.to_string() });
        Ok(())
    }
}

/// Each version comes after those that it refers to, and after the earlier ones of its subject. Those in a circle come
/// last, and the target judges them.
fn in_order_of_references(mut waiting: Vec<Version>) -> Vec<Version> {
    let mut is_placed = BTreeMap::from_iter(waiting.iter().map(|it| (it.at.clone(), false)));
    let mut ordered = Vec::with_capacity(waiting.len());
    loop {
        let (count, mut later) = (ordered.len(), Vec::<Version>::new());
        for version in waiting {
            let mut references = version.schema.definition.references.iter();
            let lacks_reference = references.any(|it| is_placed.get(&it.target) == Some(&false));
            if lacks_reference || later.last().is_some_and(|it| it.at.subject == version.at.subject) {
                later.push(version);
            } else {
                is_placed.insert(version.at.clone(), true);
                ordered.push(version);
            }
        }
        if ordered.len() == count {
            ordered.extend(later);
            return ordered;
        }
        waiting = later;
    }
}

#[cfg(test)]
mod tests {
    use liftbridge_client::{SchemaDefinition, SchemaReference};

    use super::*;

    fn version(subject: &str, number: u32, uses: Option<&str>) -> Version {
        let mut definition = SchemaDefinition::default();
        definition.references.extend(uses.map(|it| SchemaReference::new(it, SubjectVersion::new(it, 1))));
        let schema = RegisteredSchema::new(1, None, definition);
        Version { at: SubjectVersion::new(subject, number), schema, version_state: VersionState::InUse }
    }

    #[test]
    fn a_version_follows_its_references_and_its_earlier_versions_and_a_circle_ends() {
        let versions = vec![
            version("a", 1, Some("c")),
            version("a", 2, None),
            version("b", 1, Some("b")),
            version("c", 1, Some("d")),
            version("d", 1, Some("unknown")),
        ];
        let ordered = in_order_of_references(versions);
        let names = Vec::from_iter(ordered.iter().map(|it| format!("{}{}", it.at.subject, it.at.version)));
        assert_eq!(names, ["d1", "c1", "a1", "a2", "b1"]);
    }
}
