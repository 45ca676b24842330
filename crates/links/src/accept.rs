//! `links accept`: an operator lets go on what has stopped for a decision.

use liftbridge_proto::v1::StoredFeed;

use crate::Links;
use crate::commands::{CommandResult, Selection};
use crate::facts::{LinkedNames, Outcome};
use crate::rules::{objections, origins};
use crate::stored::Stream;

impl Links {
    /// Lets a copy go on after it has missed messages, or after the source of a merge has changed.
    pub(crate) async fn accept(&self, stream: &Stream, selection: Selection) -> CommandResult {
        let mut facts = self.accept_objections(stream).await?;
        facts.extend(self.accept_recreated_sources(stream).await?);
        // The warning about two writers ends only if the operator cannot have meant anything else.
        if facts.is_empty() && selection == Selection::ExactName {
            facts = self.accept_demoted_competing_source(stream).await?;
        }

        Ok(facts)
    }

    /// Lets the queues that a failover has moved away deliver from this mirror again.
    pub(crate) async fn resume_queues(&self, stream: &Stream) -> CommandResult {
        self.update_stream(stream.name(), |stored| stored.stopped_queues.clear()).await?;
        let resumed =
            stream.stored.stopped_queues.iter().map(|queue| Outcome::QueueResumed { stream: stream.name(), queue });
        Ok(resumed.map(|outcome| outcome.to_fact()).collect())
    }

    /// An objection is a state, such as `missed`, that a fetcher has stored for the operator to accept.
    async fn accept_objections(&self, stream: &Stream) -> CommandResult {
        let mut facts = Vec::new();
        for (partition, _) in stream.agreed.numbered_partitions() {
            let stored = self.partition_state(stream, partition).stored;
            for progress in stored.feeds.iter().filter(|it| !it.objection.is_empty()) {
                let state = &progress.objection;
                facts.push(Outcome::Accepted { stream: stream.name(), partition: partition.get(), state }.to_fact());
            }
            self.update_partition_state(stream, partition, |state| {
                // One that has come since the facts were made waits for the next command, which tells of it.
                let was_told = |now: &&mut StoredFeed| {
                    let is_same = |it: &StoredFeed| (it.identity, it.partition) == (now.identity, now.partition);
                    stored.feeds.iter().any(|told| is_same(told) && told.objection == now.objection)
                };
                let waiting = state.stored.feeds.iter_mut().filter(|it| !it.objection.is_empty());
                waiting.filter(was_told).for_each(objections::accept);
            })
            .await?;
        }
        Ok(facts)
    }

    /// Ends each merge whose source was created again. The link's pattern then takes the new stream.
    async fn accept_recreated_sources(&self, stream: &Stream) -> CommandResult {
        let mut facts = Vec::new();
        for merged in &stream.stored.merged {
            let Some(link) = self.link_to(&merged.cluster_id) else { continue };
            // Without an answer the merge stays, because only the source can show that its stream is another one.
            let Ok(described) = self.describe_source(&link, &merged.stream).await else { continue };
            if described
                .streams
                .iter()
                .any(|theirs| theirs.name == merged.stream && !origins::is_source_of(merged, theirs))
            {
                self.update_stream(stream.name(), |stored| stored.merged.retain(|it| it.identity != merged.identity))
                    .await?;
                let names = LinkedNames { stream: stream.name(), link: &link.name, source_stream: &merged.stream };
                facts.push(Outcome::NewSourceAccepted(names).to_fact());
            }
        }
        Ok(facts)
    }

    /// Forgets a competing source that now mirrors a third cluster. Only the operator can tell whether that third
    /// cluster follows this one.
    async fn accept_demoted_competing_source(&self, stream: &Stream) -> CommandResult {
        let Some(competing) = &stream.stored.rival else { return Ok(Vec::new()) };
        let Some(link) = self.link_to(&competing.cluster_id) else { return Ok(Vec::new()) };
        // The warning stays unless that cluster says itself that it takes no writes.
        let Ok(described) = self.describe_source(&link, &competing.stream).await else { return Ok(Vec::new()) };
        if described.streams.iter().all(|theirs| theirs.name != competing.stream || theirs.source_cluster.is_empty()) {
            return Ok(Vec::new());
        }

        self.update_stream(stream.name(), |stored| {
            stored.rival.take_if(|present| present == competing);
        })
        .await?;
        Ok(vec![Outcome::CompetingSourceDismissed { stream: stream.name(), link: &link.name }.to_fact()])
    }
}
