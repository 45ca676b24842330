//! `schemas import` and `schemas export`: copies one registry into another, and keeps each id.

use std::collections::{BTreeMap, BTreeSet};

use liftbridge_client::{RegisteredSchema, SubjectVersion};
use liftbridge_schemas::confluent::ConfigJson;
use serde::Serialize;

use super::registry::{Registry, VersionState};
use crate::failure::{Failure, warn};
use crate::output::Output;

#[derive(Debug, Default, Serialize)]
struct CopiedView {
    subjects: usize,
    copied_versions: usize,
    /// Those that the target had before.
    present_versions: usize,
}

/// A version of the source.
#[derive(Debug)]
struct Version {
    at: SubjectVersion,
    schema: RegisteredSchema,
    version_state: VersionState,
}

pub(super) async fn run(source: Registry<'_>, target: Registry<'_>, output: &mut Output) -> Result<(), Failure> {
    let (versions, present) = (in_order_of_references(read(source).await?), target.versions().await?);
    let subjects = BTreeSet::from_iter(versions.iter().map(|it| it.at.subject.as_str()));
    let mut view = CopiedView { subjects: subjects.len(), ..CopiedView::default() };
    for version in &versions {
        let is_present = present.contains_key(&version.at);
        copy(version, is_present, target).await.map_err(|failure| not_copied(&version.at, failure))?;
        *if is_present { &mut view.present_versions } else { &mut view.copied_versions } += 1;
    }
    // A version can be deleted only after those that refer to it.
    for Version { at, version_state, .. } in versions.iter().rev() {
        if *version_state == VersionState::Deleted && present.get(at) != Some(&VersionState::Deleted) {
            target.delete(at).await.map_err(|failure| not_copied(at, failure))?;
        }
    }
    let checks_by_default = !source.config(None).await?.checks_nothing();
    for subject in [None].into_iter().chain(subjects.into_iter().map(Some)) {
        let config = source.config(subject).await?;
        if config != ConfigJson::default() && config != target.config(subject).await? {
            if let Some(subject) = subject
                && checks_by_default
                && config.checks_nothing()
            {
                warn(&format!(
                    "`{subject}` gets the level NONE, so any schema will pass. Apicurio 2 also reports that for a subject \
                     that goes by the default: if so, run `schemas config {subject} --unset`"
                ));
            }
            target.configure(subject, config).await?;
        }
    }
    let CopiedView { subjects, copied_versions, present_versions } = view;
    output.result(&view, || {
        format!("subjects: {subjects}, versions copied: {copied_versions}, there before: {present_versions}")
    })
}

async fn read(source: Registry<'_>) -> Result<Vec<Version>, Failure> {
    let mut versions = Vec::new();
    for (at, version_state) in source.versions().await? {
        match source.schema(&at).await.map_err(|failure| not_copied(&at, failure))? {
            Some(schema) => versions.push(Version { at, schema, version_state }),
            None => return Err(not_copied(&at, Failure::usage("the source lists it, but does not give it"))),
        }
    }
    Ok(versions)
}

async fn copy(Version { at, schema, .. }: &Version, is_present: bool, target: Registry<'_>) -> Result<(), Failure> {
    match if is_present { target.schema(at).await? } else { None } {
        Some(there) if there.id != schema.id => {
            Err(Failure::Usage(format!("its id is {} in the source, and {} in the target", schema.id, there.id)))
        }
        Some(there) if there.definition == schema.definition => Ok(()),
        // A registry may print a schema in its own way. So only the target can say whether it has the same one.
        _ => target.add(at, schema).await,
    }
}

fn not_copied(at: &SubjectVersion, cause: Failure) -> Failure {
    Failure::NotCopied { version: at.to_string(), cause: Box::new(cause) }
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
