//! Reads partitions with the broker's own calls: single fetches and subscriptions.

use std::time::Duration;

use liftbridge_broker::{Fetch, FetchGoal, GroupReader, Record, StartPosition, StopPosition, Subscribe, Subscription};
use liftbridge_types::Offset;
use tokio::sync::mpsc;
use tokio::time::timeout;

use super::Client;
use crate::cluster::words::{Read, ReadWay, Said, Target};

/// How long a single reader stays subscribed.
const LISTENING: Duration = Duration::from_millis(400);

/// What the subscription of a group's member gives to it.
#[derive(Debug)]
pub(in crate::cluster) enum Given {
    Records(Vec<(Offset, Vec<u8>)>),
    /// The server begins at this offset, and not at the one that was asked for.
    Moved(Offset),
}

impl Client {
    /// Reads once, whichever server leads the partition.
    pub(in crate::cluster) async fn fetch(self, target: Target, from: Offset) {
        let Target { name: stream, key } = target;
        let (start, goal) = (start_at(from), FetchGoal::Records);
        let fetch = Fetch {
            stream,
            stream_id: key.stream,
            partition: key.partition,
            start,
            goal,
            isolation: liftbridge_broker::Isolation::default(),
        };
        if let Ok(fetched) = self.broker.reading().fetch(self.admit(fetch)).await {
            let records = plain(&fetched.records);
            self.say(Said::Read(Read { way: ReadWay::Fetch, partition: key, from, records, end: None }));
        }
    }

    /// Subscribes for a moment, at the leader or at an in-sync replica.
    pub(in crate::cluster) async fn listen(self, target: Target, mut from: Offset) {
        let listening = async {
            let mut subscription = self.subscribe(&target, from, None).await?;
            loop {
                let records = plain(&subscription.next().await.ok()?);
                let next = records.last()?.0.next();
                self.say(Said::Read(Read {
                    way: ReadWay::Subscription,
                    partition: target.key,
                    from,
                    records,
                    end: None,
                }));
                from = next;
            }
        };
        let _: Result<Option<()>, _> = timeout(LISTENING, listening).await;
    }

    /// Reads for a member of a group, until the subscription ends or the member drops its receiver.
    pub(in crate::cluster) async fn read_for(
        self,
        reader: GroupReader,
        target: Target,
        from: Offset,
        member: mpsc::Sender<Given>,
    ) {
        let reading = async {
            let mut subscription = self.subscribe(&target, from, Some(reader)).await?;
            if let Some(offset) = subscription.moved_to() {
                return member.send(Given::Moved(offset)).await.ok();
            }
            loop {
                let records = subscription.next().await.ok().filter(|_| self.outbox.has_power())?;
                member.send(Given::Records(plain(&records))).await.ok()?;
            }
        };
        tokio::select! {
            _ = reading => {}
            () = member.closed() => {}
        }
    }

    async fn subscribe(&self, target: &Target, from: Offset, group: Option<GroupReader>) -> Option<Subscription> {
        let subscribe = Subscribe {
            stream: target.name.to_string(),
            partition: target.key.partition.to_wire(),
            start: start_at(from),
            stop: StopPosition::OnCancel,
            reverse: false,
            resume: false,
            read_isr_replica: group.is_none(),
            group,
            isolation: liftbridge_broker::Isolation::default(),
        };
        self.has(target).then_some(())?;
        self.broker.reading().subscribe(self.admit(subscribe)).await.ok().filter(|_| self.has(target))
    }
}

fn start_at(offset: Offset) -> StartPosition {
    StartPosition::Offset(offset.get().cast_signed())
}

fn plain(records: &[Record]) -> Vec<(Offset, Vec<u8>)> {
    records.iter().map(|record| (record.offset, record.value.to_vec())).collect()
}
