//! The commands for one linked stream. Each returns its lines for the operator, and none if it does not apply.

use std::time::Duration;

use liftbridge_broker::LinkError;
use liftbridge_metadata_raft::{Command, DeleteStream};
use liftbridge_proto::v1::stored_stream::Handover;
use liftbridge_proto::v1::{LinkPattern, LinkedStreamStatus};
use liftbridge_types::internal_streams::SCHEMAS;

use crate::Links;
use crate::controller::{MatchedStream, matching_pattern, refused};
use crate::rules::roles;
use crate::stored::{Link, Stream};

/// More than a source takes between its last contact and its end.
const SKIPPED_OFFSETS: u64 = 1 << 24;
const SKIPPED_OFFSETS_MAX: u64 = 1 << 36;
const SWITCH_TIME_MAX: Duration = Duration::from_hours(24);

type Lines = Result<Vec<String>, LinkError>;

impl Links {
    /// With `status`, it only says what is missing.
    pub(crate) async fn take_over(
        &self,
        stream: &Stream,
        skipped: Option<u64>,
        status: Option<&Vec<LinkedStreamStatus>>,
    ) -> Lines {
        let name = stream.name();
        if stream.stored.mirrored.is_none() {
            return Ok(Vec::new());
        }
        // Writers with concurrency control count offsets.
        let counts = self.local().effective_settings(&stream.agreed.overrides).optimistic_concurrency_control;
        let skipped = skipped.unwrap_or(if counts { 0 } else { SKIPPED_OFFSETS });
        if skipped > SKIPPED_OFFSETS_MAX {
            return Err(refused(format_args!("a takeover skips at most {SKIPPED_OFFSETS_MAX} offsets")));
        }
        if let Some(status) = status {
            let own = status.iter().find(|row| row.stream == name).cloned().unwrap_or_default();
            let (missing, seconds) = (own.lag_messages, own.lag_ms / 1000);
            return Ok(vec![format!(
                "{name}  {}, {seconds} s behind; {missing} messages are known to be missing, and later ones may be",
                own.state
            )]);
        }
        let changed = self.change_stream(name, |it| {
            if it.stored.mirrored.is_some() && !matches!(it.stored.handover, Some(Handover::TakesOver(_))) {
                roles::begin(&mut it.stored, Handover::TakesOver(skipped));
            }
            Ok(())
        });
        changed.await.map(|_| vec![format!("{name}  is being taken over")])
    }

    pub(crate) async fn switch(&self, stream: &Stream, within: Duration) -> Lines {
        let Some(source) = &stream.stored.mirrored else { return Ok(Vec::new()) };
        let link = self.link_to(&source.cluster_id).ok_or_else(|| refused("there is no link to its source"))?;
        // A source that does not answer would leave this stream in the switch until it does.
        let described = self.describe_source(&link, &source.stream).await?;
        let theirs = described.streams.iter().find(|it| it.identity == source.identity);
        let theirs = theirs.ok_or_else(|| refused("its source is gone: see `links takeover`"))?;
        if !theirs.source_cluster.is_empty() {
            return Err(refused(
                "its source is a mirror, too: a switch takes the place of the cluster that is writable",
            ));
        }
        let until = self.local().now().plus(within.min(SWITCH_TIME_MAX)).as_nanos();
        let changed = self.change_stream(stream.name(), |it| {
            if it.stored.handover.is_some() || it.stored.mirrored.is_none() {
                return Err(refused("it is changing its writer already"));
            }
            it.stored.generation = it.stored.generation.max(theirs.generation);
            roles::begin(&mut it.stored, Handover::SwitchesUntil(until));
            Ok(())
        });
        changed.await.map(|it| vec![format!("{}  is being switched", it.name())])
    }

    /// Makes a stream the mirror of the linked cluster that has taken it over last.
    pub(crate) async fn rejoin(&self, stream: &Stream) -> Lines {
        let (own, mut failure, mut writers) = (&stream.stored, None, Vec::new());
        if !self.is_linkable(stream.name()) || !own.merged.is_empty() {
            return Ok(Vec::new());
        }
        for link in self.links() {
            let pattern = if stream.name() == SCHEMAS.name { SCHEMAS.name } else { "*" };
            let described =
                self.describe_source(&link, pattern).await.inspect_err(|error| failure = Some(error.clone()));
            let mut copies = described.into_iter().flat_map(|it| it.streams).filter(|it| it.identity == own.identity);
            writers.extend(copies.find(|it| roles::may_follow(own, it, &self.broker.cluster_id())).zip(Some(link)));
        }
        let is_source = |link: &Link| stream.sources_in(&link.stored.cluster_id).next().is_some();
        let Some((writer, link)) = writers.into_iter().max_by_key(|(it, link)| (it.generation, is_source(link))) else {
            return failure.map_or(Ok(Vec::new()), Err);
        };
        let changed = self.change_stream(stream.name(), |it| {
            let generation = writer.generation.max(it.stored.generation);
            roles::become_mirror(&mut it.stored, &link.stored.cluster_id, &writer.name, generation);
            it.stored.own_groups.clone_from(&writer.own_groups);
            Ok(())
        });
        changed.await.map(|it| vec![format!("{}  mirrors {}/{}", it.name(), link.name, writer.name)])
    }

    /// Lets a copy go on after it has missed messages, or after the source of a merge has changed.
    pub(crate) async fn accept(&self, stream: &Stream, is_pattern: bool) -> Lines {
        let (name, mut lines) = (stream.name(), Vec::new());
        for (partition, _) in stream.agreed.numbered_partitions() {
            let feeds = self.partition_state(stream, partition).stored.feeds;
            let objections = feeds.iter().filter(|feed| !feed.objection.is_empty());
            lines.extend(objections.map(|feed| format!("{name}/{partition}  goes on after `{}`", feed.objection)));
            let noted = self.update_partition_state(stream, partition, |notes| {
                for feed in notes.stored.feeds.iter_mut().filter(|feed| !feed.objection.is_empty()) {
                    feed.accepted = std::mem::take(&mut feed.objection);
                }
            });
            noted.await?;
        }
        for merged in &stream.stored.merged {
            let Some(link) = self.link_to(&merged.cluster_id) else { continue };
            let described = self.describe_source(&link, &merged.stream).await.into_iter().flat_map(|it| it.streams);
            if described.into_iter().any(|it| it.name == merged.stream && it.identity != merged.identity) {
                // The link's pattern takes the new stream.
                let changed = self.change_stream(name, |it| {
                    it.stored.merged.retain(|it| it.identity != merged.identity);
                    Ok(())
                });
                changed.await?;
                lines.push(format!("{name}  goes on with the new {}/{}", link.name, merged.stream));
            }
        }
        // The warning about two writers must not end by the way.
        if lines.is_empty() && !is_pattern {
            lines.extend(self.accept_demoted_competing_source(stream).await?);
        }
        Ok(lines)
    }

    /// A former source that mirrors a third cluster may follow this one by now. Only the operator can tell.
    async fn accept_demoted_competing_source(&self, stream: &Stream) -> Result<Option<String>, LinkError> {
        let Some(rival) = &stream.stored.rival else { return Ok(None) };
        let Some(link) = self.link_to(&rival.cluster_id) else { return Ok(None) };
        let described = self.describe_source(&link, &rival.stream).await.into_iter().flat_map(|it| it.streams);
        if described.into_iter().all(|it| it.source_cluster.is_empty()) {
            return Ok(None);
        }
        let changed = self.change_stream(stream.name(), |it| {
            it.stored.rival.take_if(|present| present == rival);
            Ok(())
        });
        changed.await.map(|it| Some(format!("{}  leaves `{}` alone", it.name(), link.name)))
    }

    /// Deletes a mirror and copies it anew. Its strays are kept in another stream.
    pub(crate) async fn reset(&self, stream: &Stream, is_trial: bool) -> Lines {
        let (name, Some(source)) = (stream.name(), &stream.stored.mirrored) else { return Ok(Vec::new()) };
        if name == SCHEMAS.name || stream.stored.handover.is_some() {
            return Err(refused("the registry, or a stream that is changing its writer, cannot be deleted"));
        }
        let mut link = self.link_to(&source.cluster_id).ok_or_else(|| refused("there is no link to its source"))?;
        let cluster = self.describe_source(&link, &source.stream).await?;
        let theirs =
            cluster.streams.first().ok_or_else(|| refused("its source is gone, and this may be the last copy"))?;
        if theirs.identity == stream.stored.identity {
            self.check_strays_known(stream)?;
        }
        let strays: u64 = self.stray_ranges(stream).iter().map(|it| it.end - it.start).sum();
        if is_trial {
            return Ok(vec![format!(
                "{name}  is deleted, and copied anew from `{}`. {strays} strays go to `{name}.strays`. Any other message \
                 that the source lacks is lost",
                link.name
            )]);
        }
        self.save_strays(stream).await?;
        if self.stream(name).is_none_or(|it| it.stored.mirrored.is_none() || it.stored.handover.is_some()) {
            return Err(refused("it has begun to change its writer"));
        }
        let mut options = LinkPattern { since: i64::MAX, ..source.options.clone().unwrap_or_default() };
        // A former source has no pattern. With one, the controller creates the mirror if this server fails in between.
        if matching_pattern(&link.stored.mirrors, theirs).is_none() {
            options.pattern.clone_from(&theirs.name);
            options.rename = if name == theirs.name { String::new() } else { name.to_owned() };
            link.stored.mirrors.push(options.clone());
            self.put_link(link).await?;
        }
        self.local().commit(Command::DeleteStream(DeleteStream { name: stream.agreed.name.clone() })).await?;
        let created =
            self.create_mirror(name, MatchedStream { cluster: &cluster, stream: theirs, options: &options }).await;
        // The controller may have been first.
        created.or_else(|error| self.stream(name).map(drop).ok_or(error))?;
        Ok(vec![format!("{name}  is copied anew")])
    }
}
