//! Marks the copied messages whose schema ids belong to another registry, so that no reader decodes them with this one.

use std::collections::BTreeSet;

use liftbridge_broker::LinkError;
use liftbridge_metadata_raft::decode_settings;
use liftbridge_proto::v1::{SourceDescription, SourceStream, StoredStream};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{SchemaSettings, SettingOverrides};

use super::{LinkController, MatchedStream};
use crate::Links;
use crate::registry_kind::RegistryKind;
use crate::stored::{Link, Stream};

impl Links {
    /// Whether the source has given out ids that may mean other schemas here.
    pub(crate) fn has_other_registry(&self, source: &SourceDescription) -> bool {
        let is_outside = RegistryKind::of(&source.schema_registry) == RegistryKind::Outside;
        (is_outside || source.registry_identity.is_some()) && self.gives_ids_apart_from(source)
    }

    /// Whether this cluster has given out ids that may mean other schemas in the source, now or once it has a registry.
    pub(crate) fn has_ids_unknown_to(&self, source: &SourceDescription) -> bool {
        let is_outside = RegistryKind::of(&self.local().schema_registry()) == RegistryKind::Outside;
        (is_outside || self.stream(SCHEMAS.name).is_some()) && self.gives_ids_apart_from(source)
    }

    /// Two addresses may lead to one registry, but only an operator can know that, and says it by `--same-schema-ids`.
    fn gives_ids_apart_from(&self, source: &SourceDescription) -> bool {
        let own = self.local().schema_registry();
        match (RegistryKind::of(&own), RegistryKind::of(&source.schema_registry)) {
            (RegistryKind::None, _) | (_, RegistryKind::None) => false,
            (RegistryKind::Own, RegistryKind::Own) => !self.shares_registry_with(source),
            (RegistryKind::Outside, _) | (_, RegistryKind::Outside) => own != source.schema_registry,
        }
    }

    /// Adds to `changes` what a mirror needs, given its `present` settings.
    pub(super) fn mark_ids_of_mirror(
        &self,
        matched: MatchedStream<'_>,
        present: &SettingOverrides,
        changes: &mut SettingOverrides,
    ) {
        let mut wanted = listed_by(matched.stream);
        if matched.options.has_same_schema_ids {
            wanted.clear();
        } else if matched.stream.name != SCHEMAS.name && self.has_other_registry(matched.cluster) {
            wanted.insert(SchemaSettings::WHOLE_MIRROR.to_owned());
        }
        self.set_listed(&wanted, present, changes);
    }

    /// The same for the merges of a link in one stream. The mark outlives them, as their messages do.
    pub(super) fn mark_ids_of_merges(
        &self,
        link: &Link,
        source: &SourceDescription,
        stream: &StoredStream,
        present: &SettingOverrides,
        changes: &mut SettingOverrides,
    ) {
        let merges = Vec::from_iter(stream.merged.iter().filter(|it| it.cluster_id == link.stored.cluster_id));
        if merges.is_empty() {
            return;
        }
        let has_same_ids = merges.iter().all(|it| it.options.as_ref().is_some_and(|it| it.has_same_schema_ids));
        let mut wanted = listed_in(present);
        let described =
            Vec::from_iter(merges.iter().map(|merge| source.streams.iter().find(|it| it.name == merge.stream)));
        // The source's merges do not count, because two streams that merge each other would keep both entries for good.
        let is_of_mirror =
            |entry: &String| entry == SchemaSettings::WHOLE_MIRROR || entry.starts_with(SchemaSettings::STORED_BEFORE);
        let has_copied_ids = described.iter().flatten().any(|theirs| listed_by(theirs).iter().any(is_of_mirror));
        if (self.has_other_registry(source) || has_copied_ids) && !has_same_ids {
            wanted.insert(link.name.clone());
        } else if has_same_ids || described.iter().all(Option::is_some) {
            wanted.remove(&link.name);
        }
        self.set_listed(&wanted, present, changes);
    }

    /// Adds to `changes` what a stream needs when it stops being a mirror. Its new messages have this cluster's ids.
    pub(crate) fn mark_ids_of_former_mirror(&self, present: &SettingOverrides, changes: &mut SettingOverrides) {
        if let Some(text) = SchemaSettings::other_registries_after_mirror(&present.topic_configs, self.local().now()) {
            changes.topic_configs.set(SchemaSettings::OTHER_REGISTRIES, &text);
        }
    }

    fn set_listed(&self, wanted: &BTreeSet<String>, present: &SettingOverrides, changes: &mut SettingOverrides) {
        if *wanted != listed_in(present) && self.local().has_link_versions_level() {
            let text = Vec::from_iter(wanted.iter().map(String::as_str)).join(" ");
            changes.topic_configs.set(SchemaSettings::OTHER_REGISTRIES, &text);
        }
    }
}

impl LinkController {
    /// The source may have begun to use its registry, or this cluster may have begun to mirror it.
    pub(super) async fn follow_registry_of_merge(&self, own: &Stream) -> Result<(), LinkError> {
        let mut changes = SettingOverrides::default();
        self.links.mark_ids_of_merges(&self.link, &self.source, &own.stored, &own.agreed.overrides, &mut changes);
        if changes == SettingOverrides::default() { Ok(()) } else { self.links.put_stream(own, changes).await }
    }
}

fn listed_in(settings: &SettingOverrides) -> BTreeSet<String> {
    SchemaSettings::of(&settings.topic_configs).other_registries.into_iter().collect()
}

/// The messages with other ids that the source has copied itself.
fn listed_by(theirs: &SourceStream) -> BTreeSet<String> {
    listed_in(&decode_settings(&theirs.settings).unwrap_or_default())
}
