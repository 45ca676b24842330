//! Makes mirrors and merges for the streams that a link's patterns choose.

use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_metadata_raft::{Command, CreateStream, LinkCommand, ReplicaCount, decode_settings};
use liftbridge_proto::v1::{LinkPattern, SourceDescription, SourceStream, StoredSource, StoredStream};
use liftbridge_types::internal_streams::{SCHEMAS, has_reserved_prefix};
use liftbridge_types::{SchemaSettings, SettingOverrides, StreamName, Subject, Timestamp};
use prost::Message;

use crate::Links;
use crate::encryption::no_master_key;
use crate::registry_kind::RegistryKind;
use crate::rules::conflicts::ConflictPolicy;
use crate::rules::{names, roles};
use crate::rules::{origins, settings};
use crate::stored::{CopyKind, Link, Stream};

const DEFAULT_REPLICAS: u32 = 3;
/// The most sources that one compacted stream merges.
const COMPACTED_MERGES_MAX: usize = 16;
/// For how long a stream of conflicts or strays recognises a message that comes again.
const SIDE_STREAM_WINDOW: Duration = Duration::from_mins(10);

/// A stream beside `NAME`, for messages that `NAME` does not keep.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SideStream {
    Conflicts,
    Strays,
}

impl SideStream {
    /// What follows after `NAME.` in its name.
    pub(crate) const fn suffix(self) -> &'static str {
        match self {
            Self::Conflicts => "conflicts",
            Self::Strays => "strays",
        }
    }
}

/// A stream of a source, and the pattern that has chosen it.
#[derive(Clone, Copy)]
pub(crate) struct MatchedStream<'a> {
    pub(crate) cluster: &'a SourceDescription,
    pub(crate) stream: &'a SourceStream,
    pub(crate) options: &'a LinkPattern,
}

/// A mirror that is yet to be created.
pub(crate) struct NewMirror {
    pub(crate) stream: CreateStream,
    pub(crate) stored: StoredStream,
}

impl MatchedStream<'_> {
    /// The name here. In the text of `--as`, a `%` stands for the name in the source.
    pub(crate) fn local_name(&self) -> String {
        if self.options.rename.is_empty() {
            self.stream.name.clone()
        } else {
            self.options.rename.replace('%', &self.stream.name)
        }
    }

    pub(crate) fn settings(&self) -> Result<SettingOverrides, LinkError> {
        decode_settings(&self.stream.settings)
            .map_err(|error| LinkRefusal::Unsupported.because(format_args!("its settings cannot be read: {error}")))
    }

    fn source(&self) -> StoredSource {
        StoredSource {
            cluster_id: self.cluster.cluster_id.clone(),
            stream: self.stream.name.clone(),
            identity: self.stream.identity,
            options: Some(self.options.clone()),
            old_partitions: if self.stream.identity < self.options.since { self.stream.partitions } else { 0 },
            start_time: self.options.start_time,
            is_encrypted: is_encrypted(self.stream),
            ..StoredSource::default()
        }
    }

    /// The entry of a stream that is created for this one, still without its source.
    fn new_entry(&self, identity: i64) -> StoredStream {
        let lineage = names::lineage_of_copy(&self.cluster.cluster_id, self.stream);
        StoredStream { identity, lineage, ..StoredStream::default() }
    }
}

pub(super) fn is_encrypted(stream: &SourceStream) -> bool {
    decode_settings(&stream.settings).is_ok_and(|settings| settings.encryption == Some(true))
}

fn bad_name(error: impl std::fmt::Display) -> LinkError {
    LinkRefusal::BadName.because(error)
}

impl Links {
    /// Creates a mirror. Its name must be free.
    pub(crate) async fn create_mirror(
        &self,
        link: &Link,
        name: &str,
        matched: MatchedStream<'_>,
    ) -> Result<(), LinkError> {
        let NewMirror { stream, stored } = self.new_mirror(name, matched)?;
        self.create_linked(link, stream, &stored).await
    }

    async fn create_linked(&self, link: &Link, stream: CreateStream, stored: &StoredStream) -> Result<(), LinkError> {
        let value = stored.encode_to_vec().into();
        self.local().commit(LinkCommand::Create { stream, value, link: self.version_of(link) }).await
    }

    /// Fails if the stream does not fit this cluster. It changes nothing.
    pub(crate) fn new_mirror(&self, name: &str, matched: MatchedStream<'_>) -> Result<NewMirror, LinkError> {
        let mut stream = self.new_stream(name, matched)?;
        stream.at = Timestamp::from_nanos(matched.stream.identity);

        let identity = matched.stream.identity;
        let generation = matched.stream.generation;
        let mut stored = StoredStream {
            generation,
            history: self.known_history(matched.stream).cloned(),
            mirrored: Some(matched.source()),
            ..matched.new_entry(identity)
        };
        self.inherit_first_stream(name, &mut stored, matched.stream);
        self.set_mirror(&mut stream.overrides, &stored);
        self.mark_ids_of_mirror(matched, &SettingOverrides::default(), &mut stream.overrides);
        Ok(NewMirror { stream, stored })
    }

    /// Makes a mirror of a stream that is here already: a restored copy, or the empty registry.
    pub(crate) async fn adopt_mirror(&self, mut own: Stream, matched: MatchedStream<'_>) -> Result<(), LinkError> {
        if own.name() == SCHEMAS.name && own.stored.identity != matched.stream.identity {
            // The ids that this registry has given out mean other schemas in the source.
            if self.registry_log(&own).await?.visible_end.get() > 0 {
                return Err(LinkRefusal::OtherRegistry.because(
                    "the registry of this cluster is not empty. `links rejoin __schemas` lets it give way to the \
                     source's",
                ));
            }
            own.stored.identity = matched.stream.identity;
            own.stored.generation = matched.stream.generation;
        }
        if own.stored.identity != matched.stream.identity {
            return Err(LinkRefusal::NameTaken
                .because("another stream has that name here: give the mirror another one with `--as`"));
        }

        // A mirror appends at the source's offsets, so nothing else may write to its log.
        let is_filled = own.stored.mirrored.is_none() && own.agreed.overrides.topic_configs.is_mirror();
        if is_filled || !own.stored.merged.is_empty() || own.stored.handover.is_some() {
            return Err(
                LinkRefusal::InUse.because("a restore, a bridge, a merge or a change of its writer is at work on it")
            );
        }

        // Only a switch, a takeover or a rejoin demotes a writer, because then another cluster takes its role.
        if own.stored.mirrored.is_none()
            && (own.version > 0 || matched.stream.source_cluster == self.broker.cluster_id())
        {
            return Err(
                LinkRefusal::NotAMirror.because("this cluster is its source: see `links switch` and `links rejoin`")
            );
        }

        // A restored log may have gaps that its metadata lacks. Its fetchers learn them from the source.
        own.stored.is_adopted |= own.version == 0;
        let source = match own.stored.mirrored.clone() {
            // A repeated command changes only the options. The start of the copy is fixed.
            Some(known) if known.cluster_id == matched.cluster.cluster_id && known.stream == matched.stream.name => {
                StoredSource { options: Some(matched.options.clone()), ..known }
            }
            known => StoredSource { start_time: known.and_then(|it| it.start_time), ..matched.source() },
        };
        if source.is_encrypted && !matched.options.is_unencrypted && !self.local().has_master_key() {
            return Err(no_master_key());
        }
        self.inherit_first_stream(own.agreed.name.as_str(), &mut own.stored, matched.stream);
        roles::set_source(&mut own.stored, source);
        self.put_stream(&own, SettingOverrides::default()).await
    }

    /// Fails if [`Self::create_mirror`] or [`Self::add_merge`] would refuse the stream. It changes nothing.
    pub(crate) fn check_copy(&self, name: &str, matched: MatchedStream<'_>, kind: CopyKind) -> Result<(), LinkError> {
        let new = self.new_stream(name, matched)?;
        if kind == CopyKind::Mirror {
            return Ok(());
        }
        match self.stream(name) {
            Some(mut own) => self.enter_merge(&mut own.stored, &own.agreed.overrides, matched),
            None => self.enter_merge(&mut matched.new_entry(new.at.as_nanos()), &new.overrides, matched),
        }
    }

    /// Adds a merge to a stream, which is created if necessary.
    pub(crate) async fn add_merge(&self, link: &Link, name: &str, matched: MatchedStream<'_>) -> Result<(), LinkError> {
        if matched.stream.name == SCHEMAS.name {
            return Err(LinkRefusal::NotMergeable.because("a registry cannot be merged"));
        }
        let mut stream = self.new_stream(name, matched)?;
        if self.stream(name).is_some() {
            let enter = |own: &mut Stream| self.enter_merge(&mut own.stored, &own.agreed.overrides, matched);
            return self.change_stream_for(self.version_of(link), name, enter).await.map(drop);
        }

        // It is one command, so that no other cluster sees the stream without its lineage.
        let mut stored = matched.new_entry(stream.at.as_nanos());
        self.enter_merge(&mut stored, &stream.overrides, matched)?;
        self.mark_ids_of_merges(link, matched.cluster, &stored, &SettingOverrides::default(), &mut stream.overrides);
        self.create_linked(link, stream, &stored).await
    }

    /// Adds a merge to the entry of a stream with these settings, or gives it new options.
    fn enter_merge(
        &self,
        stored: &mut StoredStream,
        overrides: &SettingOverrides,
        matched: MatchedStream<'_>,
    ) -> Result<(), LinkError> {
        let theirs = matched.settings()?;
        if theirs.optimistic_concurrency_control == Some(true) {
            return Err(LinkRefusal::NotMergeable.because("a stream with concurrency control cannot be merged"));
        }
        let applied = self.local().effective_settings(overrides);
        let source = self.merge_source(matched.source(), matched.stream);
        origins::check_new_merge(stored, &source)?;
        let merged = &stored.merged;
        if applied.topic_configs.is_mirror() || applied.optimistic_concurrency_control {
            return Err(LinkRefusal::NotMergeable.because("it is a mirror here, or has concurrency control"));
        }
        if liftbridge_types::JetStreamSettings::are_in(&applied.topic_configs) {
            return Err(LinkRefusal::NotMergeable.because("a JetStream stream can be mirrored, but not merged"));
        }
        if theirs.encryption == Some(true) && !applied.encryption && !matched.options.is_unencrypted {
            return Err(LinkRefusal::NeedsEncryption
                .because("it is encrypted there, and not here: allow that with `--unencrypted`"));
        }

        let is_other = |source: &&StoredSource| {
            source.cluster_id != matched.cluster.cluster_id || source.stream != matched.stream.name
        };
        if applied.compact_enabled && merged.iter().filter(is_other).count() >= COMPACTED_MERGES_MAX {
            return Err(LinkRefusal::TooMany
                .because(format_args!("a compacted stream has at most {COMPACTED_MERGES_MAX} merges")));
        }

        let usual = if applied.compact_enabled { ConflictPolicy::Latest } else { ConflictPolicy::All };
        let present = if merged.is_empty() { None } else { ConflictPolicy::from_name(&stored.conflicts) };
        let rule = ConflictPolicy::from_name(&matched.options.conflicts).or(present).unwrap_or(usual);
        if rule == ConflictPolicy::All && applied.compact_enabled {
            return Err(LinkRefusal::NotMergeable
                .because("with `--conflicts all`, compaction would keep another value in each cluster"));
        }

        origins::put_merge(stored, source, matched.stream);
        rule.name().clone_into(&mut stored.conflicts);
        Ok(())
    }

    /// The command that creates a stream with the source's partitions and settings. Fails if its name, its schema check
    /// or its encryption does not fit this cluster.
    fn new_stream(&self, name: &str, matched: MatchedStream<'_>) -> Result<CreateStream, LinkError> {
        let theirs = matched.settings()?;
        let options = matched.options;
        if self.broker.is_servers_stream(name)
            || has_reserved_prefix(name) && name != matched.stream.name
            || name == SCHEMAS.name
        {
            return Err(LinkRefusal::Reserved.because("that name belongs to the servers"));
        }
        self.check_schemas(&theirs, matched)?;

        let old_name = (name != matched.stream.name).then_some(matched.stream.name.as_str());
        let mut overrides = settings::changes_to_follow(&theirs, &SettingOverrides::default(), options, old_name);

        // The copy of an encrypted stream is stored in plain text only if the operator has said so.
        if theirs.encryption == Some(true) && !options.is_unencrypted {
            if !self.local().has_master_key() {
                return Err(no_master_key());
            }
            overrides.encryption = Some(true);
        }

        let subject = if matched.stream.subject == matched.stream.name { name } else { &matched.stream.subject };
        Ok(CreateStream {
            name: StreamName::new(name).map_err(bad_name)?,
            subject: Subject::new(subject).map_err(bad_name)?,
            group: None,
            partitions: matched.stream.partitions,
            replicas: if options.replicas == 0 {
                ReplicaCount::UpTo(DEFAULT_REPLICAS)
            } else {
                ReplicaCount::Exactly(options.replicas)
            },
            overrides,
            at: self.local().now(),
        })
    }

    /// Refuses a stream with a schema check unless both clusters use one registry. In another registry, the ids in its
    /// messages would mean other schemas.
    pub(crate) fn check_schemas(&self, theirs: &SettingOverrides, matched: MatchedStream<'_>) -> Result<(), LinkError> {
        let is_checked = SchemaSettings::of(&theirs.topic_configs).is_on();
        let registry = self.local().schema_registry();
        if !is_checked
            || matched.options.ignores_schemas
            || matched.options.has_same_schema_ids
            || self.shares_registry_with(matched.cluster)
            || RegistryKind::of(&registry) == RegistryKind::Outside && registry == matched.cluster.schema_registry
        {
            return Ok(());
        }
        Err(LinkRefusal::OtherRegistry.because(
            "it has a schema check, and the clusters have two registries: mirror `__schemas`, or see \
             `--ignore-schemas`",
        ))
    }

    /// Creates the side stream if necessary, and returns its name.
    pub(crate) async fn ensure_side_stream(&self, of: &Stream, side: SideStream) -> Result<String, LinkError> {
        let name = format!("{}.{}", of.name(), side.suffix());
        // `of` may be from before encryption was turned on.
        let is_encrypted = self.is_encrypted(of.name());
        if is_encrypted {
            self.encrypt(&name).await?;
        }
        if self.stream(&name).is_none() {
            let encryption = if is_encrypted { Some(true) } else { of.agreed.overrides.encryption };
            let duplicate_window = Some(SIDE_STREAM_WINDOW);
            // A saved stray has no other copy. It stays until an operator publishes or discards it.
            let no_limit = (side == SideStream::Strays).then_some(0);
            let stream = CreateStream {
                name: StreamName::new(&name).map_err(bad_name)?,
                subject: Subject::new(&name).map_err(bad_name)?,
                group: None,
                partitions: 1,
                replicas: of.agreed.replicas,
                overrides: SettingOverrides {
                    encryption,
                    duplicate_window,
                    compact_enabled: Some(false),
                    retention_max_age: no_limit.map(Duration::from_secs),
                    retention_max_bytes: no_limit,
                    retention_max_messages: no_limit,
                    ..SettingOverrides::default()
                },
                at: self.local().now(),
            };
            let created = self.local().commit(Command::CreateStream(stream)).await;
            // It is no failure if the fetcher of another partition has created it first.
            if let Err(error) = created
                && self.stream(&name).is_none()
            {
                return Err(LinkError::unavailable(error));
            }
        }
        Ok(name)
    }
}
