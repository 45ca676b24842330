//! Restores the registry of schemas. Messages name their schemas by id, so all ids are kept, or no schema is restored.

use std::fmt::Write as _;
use std::sync::Arc;

use liftbridge_auth::Authorized;
use liftbridge_metadata_raft::{LINK_VERSIONS_LEVEL, SCHEMAS_LEVEL};
use liftbridge_schemas::{Change, Code, Registry};
use liftbridge_types::SchemaSettings;
use liftbridge_types::internal_streams::SCHEMAS;

use super::plan::{Plan, Planned};
use super::positions::read_schemas;
use crate::broker::Broker;
use crate::errors::ArchiveCallError::{self, Refused, Unavailable};
use crate::schemas::ChangeSchemas;

/// The most ids that a text names.
const NAMED_IDS_MAX: usize = 20;

/// What becomes of the old cluster's schemas.
#[derive(Default)]
pub(super) struct Schemas {
    /// `None` = nothing is stored.
    old: Option<Arc<Registry>>,
    /// Whether this cluster's registry has, or may get, other schemas under the ids of the old one.
    has_other_ids: bool,
    /// What the operator has to know.
    pub(super) notes: Vec<String>,
}

impl Schemas {
    /// Compares the old registry with this cluster's. Nothing is changed.
    pub(super) async fn plan(broker: &Broker, plan: &Plan) -> Result<Self, ArchiveCallError> {
        let is_checked =
            |planned: &&Planned| SchemaSettings::of(&planned.stream.definition.overrides.topic_configs).is_on();
        let checked = plan.streams.iter().find(is_checked).map(|planned| &planned.stream.definition.name);
        // A check without any stored schema has used an outside registry.
        let has_outside_ids =
            checked.is_some() && !broker.schemas().is_outside() && !plan.is_of_own_archive(&broker.node);
        let Some(stream) = plan.catalogue.streams.iter().find(|stream| stream.definition.name.as_str() == SCHEMAS.name)
        else {
            return Ok(Self { has_other_ids: has_outside_ids, ..Self::default() });
        };
        if plan.request.mode.is_mount() {
            // The old cluster goes on giving out ids, so no copy of them would stay right.
            let note = "a mount brings no schemas: decode its messages with the registry of their own cluster";
            let notes = if checked.is_some() { vec![note.to_owned()] } else { Vec::new() };
            let has_mirror = broker.agreed(SCHEMAS.name).is_some_and(|own| own.overrides.topic_configs.is_mirror());
            let has_other_ids = !has_mirror || obstacle(broker, &old_registry(plan).await?).await?.is_some();
            return Ok(Self { old: None, has_other_ids, notes });
        }

        let old = old_registry(plan).await?;
        let has_losses = !plan.archives.losses(std::slice::from_ref(stream)).await?.incomplete.is_empty();
        let lack = "records of `__schemas` are lost or cannot be read, so some messages may lack their schemas";
        let mut notes = Vec::new();
        if has_losses || old.damage().is_some() {
            notes.push(lack.to_owned());
        }
        if old.schema_count() == 0 {
            return Ok(Self { old: None, has_other_ids: has_outside_ids, notes });
        }

        let obstacle = obstacle(broker, &old).await?;
        let has_other_ids = obstacle.is_some() || !plan.is_of_own_archive(&broker.node);
        let reason = match (obstacle, checked) {
            (Some(obstacle), Some(name)) if !plan.request.ignores_schemas => {
                return Err(Refused(format!(
                    "stream `{name}` is checked against schemas, and those of the archive cannot be restored: \
                     {obstacle}. Restore into a new cluster, or leave the schemas out with --ignore-schemas"
                )));
            }
            (Some(obstacle), _) => obstacle,
            (None, _) if plan.request.ignores_schemas => "the command has --ignore-schemas".to_owned(),
            (None, _) => {
                notes.push(format!(
                    "the registry gets the schemas of the archive with their ids: {}",
                    old.schema_count()
                ));
                return Ok(Self { old: Some(Arc::new(old)), has_other_ids: false, notes });
            }
        };
        notes.push(format!("the schemas are left out, so this cluster may not decode the messages: {reason}"));
        Ok(Self { old: None, has_other_ids, notes })
    }

    /// Marks the planned messages whose ids are of another registry, so that no reader decodes them with this one.
    pub(super) fn mark_other_ids(&mut self, broker: &Broker, plan: &mut Plan) {
        let marks_all = self.has_other_ids && broker.check_level(LINK_VERSIONS_LEVEL).is_ok();
        if marks_all {
            let note = "values with a schema id are not decoded here. If the registry here has the same ids, run `streams \
                        alter --same-schema-ids`";
            self.notes.push(note.to_owned());
        }
        let now = broker.node.replicas.clock.now();
        for Planned { stream, .. } in &mut plan.streams {
            let configs = &mut stream.definition.overrides.topic_configs;
            if marks_all {
                configs.set(SchemaSettings::OTHER_REGISTRIES, SchemaSettings::WHOLE_MIRROR);
            }
            // Only a mount stays read-only. The new messages of other streams have the ids of this cluster.
            if !plan.request.mode.is_mount()
                && let Some(text) = SchemaSettings::other_registries_after_mirror(configs, now)
            {
                configs.set(SchemaSettings::OTHER_REGISTRIES, &text);
            }
        }
    }

    /// Adds the schemas that this cluster lacks.
    pub(super) async fn store(self, broker: &Broker) -> Result<(), ArchiveCallError> {
        let Some(old) = self.old else { return Ok(()) };
        let request = ChangeSchemas { change: Change::Restore(old), only_managers_register: false };
        let changed = broker.schemas().change(Authorized::internal(request)).await;
        changed
            .map(drop)
            .map_err(|error| Refused(format!("the restore has stopped at the schemas: {error}. Repeat the command")))
    }
}

async fn old_registry(plan: &Plan) -> Result<Registry, ArchiveCallError> {
    let mut old = Registry::default();
    for (key, value) in &read_schemas(plan).await? {
        old.apply(key, value);
    }
    Ok(old)
}

/// Why this cluster cannot take the old schemas.
async fn obstacle(broker: &Broker, old: &Registry) -> Result<Option<String>, ArchiveCallError> {
    if let Err(error) = broker.check_level(SCHEMAS_LEVEL) {
        return Ok(Some(error.to_string()));
    }
    let request = Authorized::internal(());
    // Catching up would create `__schemas`, and a dry run changes nothing. The change itself compares again.
    let own = match broker.agreed(SCHEMAS.name) {
        Some(_) => broker.schemas().registry(&request).await,
        None => broker.schemas().local_registry(&request),
    };
    match own {
        Ok(own) => Ok(own.damage().map(str::to_owned).or_else(|| differences(&own.differing_ids(old)))),
        Err(error) if error.code == Code::Elsewhere => Ok(Some(error.to_string())),
        Err(error) => Err(Unavailable(error.to_string())),
    }
}

fn differences(ids: &[i32]) -> Option<String> {
    let mut named = Vec::from_iter(ids.iter().take(NAMED_IDS_MAX).map(i32::to_string)).join(", ");
    if let more @ 1.. = ids.len().saturating_sub(NAMED_IDS_MAX) {
        let _ = write!(named, " and {more} more");
    }
    (!ids.is_empty()).then(|| format!("these ids differ in this cluster's registry: {named}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_long_list_of_ids_is_cut() {
        assert_eq!(differences(&[]), None);
        assert!(differences(&[1, 7]).unwrap().ends_with(": 1, 7"));
        assert!(differences(&Vec::from_iter(1..=25)).unwrap().ends_with("19, 20 and 5 more"));
    }
}
