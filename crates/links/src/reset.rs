//! `links reset`: deletes mirrors that cannot go on, and copies them anew.

use std::collections::BTreeMap;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_metadata_raft::{Command, DeleteStream, LinkCommand, LinkEntry, ReplicaCount};
use liftbridge_proto::v1::{
    DescribeSourceRequest, LinkFact, LinkPattern, SourceDescription, SourceStream, StoredSource, StoredStream,
};
use liftbridge_types::internal_streams::SCHEMAS;
use liftbridge_types::{PartitionId, StreamId};
use prost::Message;

use crate::Links;
use crate::commands::{CommandResult, RunMode, Selection, gather};
use crate::concurrently::concurrently;
use crate::controller::{MatchedStream, NewMirror, matching_pattern};
use crate::facts::{FactKind, Outcome, fact};
use crate::stored::{ATTEMPTS_MAX, Stream};

/// With this `since` in a pattern, what the source has removed so far does not count as missed.
pub(crate) const SINCE_OF_RESET: i64 = i64::MAX;

/// A mirror that may be reset, and what it is made of afterwards.
struct Reset<'a> {
    stream: &'a Stream,
    source: &'a StoredSource,
    link: String,
    cluster: SourceDescription,
    theirs: SourceStream,
    options: LinkPattern,
}

impl Links {
    /// Resets the mirrors among these streams. One that fails holds up no others.
    pub(crate) async fn reset_all(&self, streams: &[Stream], mode: RunMode, selection: Selection) -> CommandResult {
        let mut mirrors = streams.to_vec();
        // All streams depend on the registry, so only its exact name resets it.
        mirrors.retain(|it| {
            it.stored.mirrored.is_some() && (it.name() != SCHEMAS.name || selection == Selection::ExactName)
        });
        let mut resets = concurrently(mirrors.iter().map(|stream| self.check_reset(stream))).await;
        if mode == RunMode::Apply {
            self.add_missing_patterns(&mut resets).await?;
        }
        gather(&mirrors, concurrently(resets.into_iter().map(|reset| self.reset(reset, mode))).await)
    }

    async fn check_reset<'a>(&self, stream: &'a Stream) -> Result<Reset<'a>, LinkError> {
        let source =
            stream.stored.mirrored.as_ref().ok_or_else(|| LinkRefusal::NotAMirror.because("it is no mirror"))?;
        if stream.stored.handover.is_some() {
            return Err(LinkRefusal::ChangingWriter.because("a stream that is changing its writer cannot be deleted"));
        }
        if stream.name() == SCHEMAS.name {
            // Older servers would take the new log for a damaged one. And between their deletion and creation, any
            // request would create a writable registry, which gives out used ids.
            self.local().check_failover_level()?;
        }

        let link = self.link_to_source(source)?;
        let request =
            DescribeSourceRequest { patterns: vec![source.stream.clone()], with_ends: true, ..Default::default() };
        let cluster = self.remote(&link).describe(request).await?;
        let Some(theirs) = cluster.streams.iter().find(|it| it.name == source.stream).cloned() else {
            return Err(LinkRefusal::SourceGone.because("its source is gone, and this may be the last copy"));
        };
        // A switch that is given up leaves two mirrors for a while. With a reset of each, no copy would be left.
        if theirs.source_cluster == self.broker.cluster_id() {
            return Err(LinkRefusal::SourceIsMirror.because(
                "both clusters mirror each other, and this may be the last copy. Unless a switch is under way, first run \
                 `links takeover` in the one that is not behind",
            ));
        }
        // Strays that are not listed yet would be deleted unsaved. With a source that was created again, the logs are
        // never compared.
        if theirs.identity == stream.stored.identity {
            self.check_strays_known(stream)?;
        } else if stream.name() == SCHEMAS.name && stream.stored.was_source {
            self.check_strays_known(stream).map_err(|error| error.followed_by("Run `links rejoin __schemas`"))?;
        }

        let mut options = LinkPattern { since: SINCE_OF_RESET, ..source.options.clone().unwrap_or_default() };
        // A former source has older messages than the `--start` of a pattern that it has taken its options from.
        if stream.stored.was_source {
            options.start_time = source.start_time;
        }
        Ok(Reset { stream, source, link: link.name, cluster, theirs, options })
    }

    /// A former source has no pattern. With one, the controller creates the mirror if this server fails after deleting.
    async fn add_missing_patterns(&self, resets: &mut [Result<Reset<'_>, LinkError>]) -> Result<(), LinkError> {
        let before = self.links();
        let mut links = BTreeMap::from_iter(before.iter().map(|link| (link.name.clone(), link.clone())));
        for Reset { stream, link, theirs, options, .. } in resets.iter_mut().flatten() {
            let patterns = &mut links.get_mut(link).ok_or(LinkError::Stale)?.stored.mirrors;
            if stream.name() != SCHEMAS.name && matching_pattern(patterns, theirs).is_none() {
                options.pattern.clone_from(&theirs.name);
                options.rename = if stream.name() == theirs.name { String::new() } else { stream.name().to_owned() };
                patterns.push(options.clone());
            }
        }
        for link in links.into_values() {
            if !before.contains(&link) {
                self.put_link(link).await?;
            }
        }
        Ok(())
    }

    async fn reset(&self, checked: Result<Reset<'_>, LinkError>, mode: RunMode) -> CommandResult {
        let reset = checked?;
        let name = reset.stream.name();
        let mut facts = match mode {
            RunMode::DryRun => {
                let warning = self.history_at_stake(&reset).await;
                return Ok([self.would_reset(&reset)].into_iter().chain(warning).collect());
            }
            RunMode::Apply if name == SCHEMAS.name => self.reset_registry(&reset).await?,
            RunMode::Apply => self.reset_mirror(&reset).await?,
        };
        facts.insert(0, Outcome::Reset { stream: name }.to_fact());
        Ok(facts)
    }

    /// A source that began as a mirror with `--start`, or with a shorter retention, lacks the oldest messages here.
    async fn history_at_stake(&self, Reset { stream, source, theirs, options, .. }: &Reset<'_>) -> Option<LinkFact> {
        let logs = self.local().committed(stream.partition_keys().collect()).await;
        let older_in = |(id, partition): (StreamId, PartitionId)| {
            // All messages of a partition that the source lacks are strays.
            if partition.get() >= theirs.partitions {
                return Some(0);
            }
            let log = logs.get(&(id, partition))?;
            Some(theirs.ends.get(&partition.get())?.start.min(log.message_end.get()).saturating_sub(log.start.get()))
        };
        let starts_later = options.start_time > source.start_time;
        let count: Option<u64> = if starts_later { None } else { stream.partition_keys().map(older_in).sum() };
        let amount = match count {
            Some(0) => return None,
            Some(count) => format!("up to {count}"),
            None => "an unknown number of".to_owned(),
        };
        let name = stream.name();
        let text = format!("{name}  {amount} messages from before the new start would be lost: back it up first");
        Some(LinkFact { stream: name.to_owned(), count, ..fact(FactKind::WouldLoseHistory, text) })
    }

    fn would_reset(&self, Reset { stream, link, .. }: &Reset<'_>) -> LinkFact {
        let name = stream.name();
        let strays = self.stray_ranges(stream).iter().map(|it| it.end - it.start).sum();
        let mut fact = Outcome::WouldReset { stream: name, link, strays }.to_fact();
        if name == SCHEMAS.name {
            fact.text = format!(
                "{name}  is replaced by the registry of `{link}`. {strays} strays are published first. Any other \
                 schema that the source lacks is lost, and its messages cannot be decoded any more"
            );
        }
        fact
    }

    /// Returns what has become of its strays.
    async fn reset_mirror(&self, Reset { stream, cluster, theirs, options, .. }: &Reset<'_>) -> CommandResult {
        let name = stream.name();
        let new = self.new_mirror(name, MatchedStream { cluster, stream: theirs, options })?;
        let facts = self.save_strays(stream).await?;
        self.replace(stream, new).await?;
        Ok(facts)
    }

    /// Tries again if the controller has changed the old mirror meanwhile. It does that when a reset adds a pattern.
    async fn replace(&self, stream: &Stream, mut new: NewMirror) -> Result<(), LinkError> {
        // Saving strays takes time. A stream that was promoted meanwhile may have messages that no other cluster has.
        let is_same_mirror = |now: &Stream| {
            now.agreed.id == stream.agreed.id
                && now.stored.source_changes == stream.stored.source_changes
                && now.stored.mirrored.is_some()
                && now.stored.handover.is_none()
        };
        for _ in 0..ATTEMPTS_MAX {
            let Some(old) = self.stream(stream.name()).filter(is_same_mirror) else {
                return Err(LinkRefusal::ChangingWriter.because("it has begun to change its writer"));
            };
            // Otherwise a queue that has moved to the source would run its jobs here too.
            new.stored.stopped_queues.clone_from(&old.stored.stopped_queues);
            match self.try_replace(&old, &new).await {
                Err(LinkError::Stale) => {}
                replaced => return replaced,
            }
        }
        Err(LinkError::Stale)
    }

    /// It takes one command, unless older servers do not know that.
    async fn try_replace(&self, old: &Stream, new: &NewMirror) -> Result<(), LinkError> {
        let stream = new.stream.clone();
        let value = new.stored.encode_to_vec().into();
        if self.local().check_failover_level().is_ok() {
            let entry = LinkEntry { version: old.version, value };
            return self.local().commit(LinkCommand::Replace { stream, entry }).await;
        }
        self.local().commit(Command::DeleteStream(DeleteStream::named(old.agreed.name.clone()))).await?;
        // It is no failure if the controller has created the mirror first.
        if let Err(error) = self.local().commit(LinkCommand::Create { stream, value, link: None }).await
            && self.stream(old.name()).is_none()
        {
            return Err(error.followed_by("The mirror is deleted, and the link copies it anew once that is mended"));
        }
        Ok(())
    }

    /// Returns what has become of its strays.
    async fn reset_registry(&self, Reset { stream: old, source, theirs, .. }: &Reset<'_>) -> CommandResult {
        let facts =
            if self.stray_ranges(old).is_empty() { Vec::new() } else { self.publish_stray_schemas(old).await? };

        let identity = theirs.identity;
        let mirrored = Some(StoredSource { identity, old_partitions: theirs.partitions, ..(*source).clone() });
        let stored = StoredStream { identity, generation: theirs.generation, mirrored, ..StoredStream::default() };
        let mut stream = old.agreed.definition();
        stream.at = self.local().now();
        // This kind of count marks a new stream as the servers' own.
        stream.replicas = ReplicaCount::UpTo(old.agreed.replica_count.max(1));
        self.set_mirror(&mut stream.overrides, &stored);
        self.replace(old, NewMirror { stream, stored }).await?;
        Ok(facts)
    }
}
