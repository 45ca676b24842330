//! `links rejoin`: a stream gives way to the cluster that has taken it over.

mod registry;

use std::collections::BTreeMap;

use liftbridge_broker::LinkError;
use liftbridge_proto::v1::{DescribeSourceRequest, SourceStream};
use liftbridge_types::internal_streams::SCHEMAS;

use crate::Links;
use crate::commands::{CommandResult, Selection, gather};
use crate::concurrently::concurrently;
use crate::facts::{LinkedNames, Outcome};
use crate::rules::roles;
use crate::stored::{Link, Stream};

/// A stream in a linked cluster.
struct RemoteStream<'a> {
    link: &'a Link,
    stream: SourceStream,
}

/// The streams of all linked clusters. They may have other names there.
#[derive(Default)]
struct RemoteStreams<'a> {
    by_identity: BTreeMap<i64, Vec<RemoteStream<'a>>>,
    /// Why those of some cluster are missing.
    failure: Option<LinkError>,
}

impl Links {
    /// Makes each stream the mirror of the linked cluster that has taken it over last. It deletes nothing: the fetchers
    /// then list as strays what only the logs here have.
    pub(crate) async fn rejoin_all(&self, streams: &[Stream], selection: Selection) -> CommandResult {
        let links = self.links();
        let answers = concurrently(links.iter().map(|link| self.all_streams_of(link))).await;
        let mut remote = RemoteStreams::default();
        for (link, answer) in links.iter().zip(answers) {
            match answer {
                Ok(described) => {
                    for stream in described {
                        remote.by_identity.entry(stream.identity).or_default().push(RemoteStream { link, stream });
                    }
                }
                Err(error) => remote.failure = Some(error),
            }
        }
        let mut facts =
            gather(streams, concurrently(streams.iter().map(|stream| self.rejoin_one(stream, &remote))).await)?;
        if streams.iter().any(|stream| stream.name() == SCHEMAS.name) {
            let of_registry = self.rejoin_other_registry(&remote, selection).await;
            facts.extend(of_registry.map_err(|error| error.about_stream(SCHEMAS.name))?);
        }
        Ok(facts)
    }

    async fn all_streams_of(&self, link: &Link) -> Result<Vec<SourceStream>, LinkError> {
        // The pattern `*` leaves out the schema registry.
        let patterns = vec!["*".to_owned(), SCHEMAS.name.to_owned()];
        Ok(self.remote(link).describe(DescribeSourceRequest { patterns, ..Default::default() }).await?.streams)
    }

    async fn rejoin_one(&self, stream: &Stream, remote: &RemoteStreams<'_>) -> CommandResult {
        // A merge appends at offsets of its own, so its stream cannot be a mirror too.
        if !self.is_linkable(stream.name()) || !stream.stored.merged.is_empty() {
            return Ok(Vec::new());
        }
        let Some(RemoteStream { link, stream: theirs }) = self.latest_writer(stream, remote) else {
            // After a takeover, some cluster is often gone. That is an error only if no other one is the writer.
            return remote.failure.clone().map_or(Ok(Vec::new()), Err);
        };
        self.update_stream(stream.name(), |stored| {
            // The generation never falls, or a late request of an earlier handover would count as new.
            let generation = theirs.generation.max(stored.generation);
            roles::become_mirror(stored, &link.stored.cluster_id, &theirs.name, generation);
            stored.own_groups.clone_from(&theirs.own_groups);
            self.inherit_first_stream(stream.name(), stored, theirs);
            // These queues deliver in the other cluster now. If they went on here, each job would run in both.
            stored.stopped_queues.clone_from(&theirs.moved_queues);
        })
        .await?;
        let names = LinkedNames { stream: stream.name(), link: &link.name, source_stream: &theirs.name };
        Ok(vec![Outcome::Rejoined(names).to_fact()])
    }

    /// The copy with the highest generation among those that the stream may follow. In a tie, its present source wins.
    fn latest_writer<'a>(&self, stream: &Stream, remote: &'a RemoteStreams<'a>) -> Option<&'a RemoteStream<'a>> {
        let copies = remote.by_identity.get(&stream.stored.identity)?;
        let writers =
            copies.iter().filter(|it| roles::may_follow(&stream.stored, &it.stream, &self.broker.cluster_id()));
        let is_source = |link: &Link| stream.sources_in(&link.stored.cluster_id).next().is_some();
        writers.max_by_key(|writer| (writer.stream.generation, is_source(writer.link)))
    }
}
