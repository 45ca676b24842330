//! Drives a server of the Liftbridge API with the library `liftbridge-client`.

use std::collections::VecDeque;
use std::time::Duration;

use futures_util::StreamExt as _;
use liftbridge_client::{
    AckPolicy, ChangeStreamError, Client, Code, NewStream, Offset, Outgoing, ProducerWindow, Record, Start, Stop,
    StreamSetting, Subscribe, SubscribeError,
};
use tokio::runtime::Handle;

use crate::Failure;
use crate::versus::contender::{Contender, Durability, Offer, timed};
use crate::versus::load::Load;

/// Single messages that may wait for their acks.
const WINDOW_MESSAGES: u32 = 20_000;
/// Acks of batches that are kept before the oldest one is awaited. The producer's memory is full before that.
const BATCH_ACKS_MAX: usize = 500_000;
/// The setting `log.sync` that syncs before messages are committed.
const SYNC_BEFORE_COMMIT: &str = "commit";

/// How messages travel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Way {
    /// One request and one ack for each message.
    Single,
    /// In batches that the client encodes.
    Batches,
}

/// A connection with one way to publish and one ack policy.
pub(super) struct Liftbridge {
    runtime: Handle,
    client: Client,
    way: Way,
    ack: AckPolicy,
    load: Load,
    stream: String,
}

impl Liftbridge {
    pub(super) fn connect(
        runtime: &Handle,
        address: &str,
        way: Way,
        ack: AckPolicy,
        load: &Load,
    ) -> Result<Self, Failure> {
        // The rows of batches use `producer_for` and `read`, which this setting does not concern.
        let client = runtime.block_on(Client::builder([address]).without_batches().connect())?;
        Ok(Self { runtime: runtime.clone(), client, way, ack, load: load.clone(), stream: String::new() })
    }

    /// What an ack of the present stream means.
    async fn durability(&self) -> Result<Durability, Failure> {
        let is_synced = self.ack == AckPolicy::All && syncs_before_commit(&self.client, &self.stream).await?;
        Ok(if is_synced { Durability::Synced } else { Durability::Written })
    }

    /// Whether the server knows batches.
    async fn offers_batches(&self) -> Result<bool, Failure> {
        match self.client.read(self.all_messages()).await {
            Err(SubscribeError::Call(error)) if error.code == Code::Unimplemented => Ok(false),
            outcome => Ok(outcome.map(|_| true)?),
        }
    }

    fn all_messages(&self) -> Subscribe {
        let last = Offset::new(self.load.messages - 1);
        Subscribe::new(&self.stream).start(Start::Earliest).stop(Stop::Offset(last))
    }
}

impl Contender for Liftbridge {
    fn publishing(&self) -> String {
        let way = match self.way {
            Way::Single => "single messages",
            Way::Batches => "batches",
        };
        let ack = if self.ack == AckPolicy::All { "ALL" } else { "LEADER" };
        format!("Liftbridge, publish {way}, `{ack}`")
    }

    fn reading(&self) -> Option<String> {
        let way = match self.way {
            Way::Single => "single messages",
            Way::Batches => "batches",
        };
        Some(format!("Liftbridge, read {way}"))
    }

    fn load(&self) -> &Load {
        &self.load
    }

    fn create(&mut self, stream: &str) -> Result<Offer, Failure> {
        stream.clone_into(&mut self.stream);
        self.runtime.block_on(async {
            self.client.create_stream(NewStream::new(stream)).await?;
            if self.way == Way::Batches && !self.offers_batches().await? {
                return Ok(Offer::NotOffered);
            }
            Ok(Offer::Ready(self.durability().await?))
        })
    }

    fn publish(&mut self) -> Result<Duration, Failure> {
        let (client, stream, ack, load) = (self.client.clone(), self.stream.clone(), self.ack, self.load.clone());
        match self.way {
            Way::Single => timed(&self.runtime, publish_single(client, stream, ack, load)),
            Way::Batches => timed(&self.runtime, publish_batches(client, stream, ack, load)),
        }
    }

    fn read(&mut self) -> Result<Duration, Failure> {
        let (client, all, load) = (self.client.clone(), self.all_messages(), self.load.clone());
        match self.way {
            Way::Single => timed(&self.runtime, read_single(client, all, load)),
            Way::Batches => timed(&self.runtime, read_batches(client, all, load)),
        }
    }

    fn delete(&mut self) -> Result<(), Failure> {
        Ok(self.runtime.block_on(self.client.delete_stream(&self.stream))?)
    }
}

/// Whether an ack of all replicas means that the message is on their disks.
pub(super) async fn syncs_before_commit(client: &Client, stream: &str) -> Result<bool, Failure> {
    let settings = match client.stream_settings(stream).await {
        // Other servers of this API cannot be asked for the settings of a stream. They do not sync before an ack.
        Err(ChangeStreamError::Call(error)) if error.code == Code::Unimplemented => Vec::new(),
        outcome => outcome?,
    };
    Ok(settings.iter().any(|applied| applied.setting == StreamSetting::Sync && applied.value == SYNC_BEFORE_COMMIT))
}

async fn publish_single(client: Client, stream: String, ack: AckPolicy, load: Load) -> Result<(), Failure> {
    let window = ProducerWindow { messages: WINDOW_MESSAGES, ..ProducerWindow::default() };
    let producer = client.producer_with(window);
    let mut acks = VecDeque::new();
    for value in load.values() {
        acks.push_back(producer.publish(&stream, Outgoing::new(value).ack(ack)).await?);
        if acks.len() > WINDOW_MESSAGES as usize
            && let Some(oldest) = acks.pop_front()
        {
            oldest.await?;
        }
    }
    for ack in acks {
        ack.await?;
    }
    Ok(())
}

async fn publish_batches(client: Client, stream: String, ack: AckPolicy, load: Load) -> Result<(), Failure> {
    let producer = client.producer_for(stream).ack(ack).build().await?;
    let mut acks = VecDeque::new();
    for value in load.values() {
        acks.push_back(producer.send(Record::new(&value)).await?);
        if acks.len() > BATCH_ACKS_MAX
            && let Some(oldest) = acks.pop_front()
        {
            oldest.await?;
        }
    }
    for ack in acks {
        ack.await?;
    }
    Ok(())
}

async fn read_single(client: Client, all: Subscribe, load: Load) -> Result<(), Failure> {
    let mut subscription = client.subscribe(all).await?;
    let (mut messages, mut bytes) = (0, 0);
    while let Some(message) = subscription.next().await {
        messages += 1;
        bytes += message?.value.len() as u64;
    }
    load.check(messages, bytes)
}

async fn read_batches(client: Client, all: Subscribe, load: Load) -> Result<(), Failure> {
    let mut reader = client.read(all).await?;
    let (mut messages, mut bytes) = (0, 0);
    while let Some(batch) = reader.next().await {
        for record in &batch? {
            messages += 1;
            bytes += record.value().len() as u64;
        }
    }
    load.check(messages, bytes)
}
