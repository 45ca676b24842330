//! Compares messages that a connection publishes on a subject with the same messages published directly to the
//! partition.
//!
//! Both ways lead into a synced stream, in bursts like those that a server reads from a socket. The subject must add
//! almost no cost, although the server has to find its streams, and has to tell plain messages from ones with an
//! envelope.

use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use liftbridge_auth::Authorized;
use liftbridge_broker::{Broker, Publish, PublishReply, Publisher, Shutdown};
use liftbridge_gate::{ConnectionInfo, Gate, Protocol, Transport};
use liftbridge_nats::{AttachedServers, MessageSink as _, Network, Published, Sender, SubjectSink};
use liftbridge_types::{AckPolicy, Message};
use tokio::runtime::Runtime;

use crate::figures::{medians, per_second};
use crate::publish::{STREAM, start_broker};
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const VALUE: Bytes = Bytes::from_static(&[7; 128]);
/// The number of messages in one read from a socket.
const BURST: usize = 200;

/// Measures both ways into a stream.
///
/// # Errors
/// If the disk fails, or a message is refused.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let directory = directory::scratch()?;
    let runtime = Runtime::new()?;
    let broker = runtime.block_on(start_broker(&directory.path().join("broker")))?;
    let time = scale.publish_time;
    // The publishers run in tasks, like the connections of a server.
    let [by_subject, by_name] = medians(scale.rounds, || {
        let by_subject = runtime.block_on(runtime.spawn(by_subject(broker.clone(), time)))??;
        let by_name = runtime.block_on(runtime.spawn(by_name(broker.clone(), time)))??;
        Ok([by_subject, by_name])
    })?;
    runtime.block_on(broker.shutdown(Shutdown::Fast));
    Ok(vec![
        Row::new("subject: one connection, 128 B, beside the same by name", by_subject, Unit::MessagesPerSecond)
            .beside(by_name)
            .bound(Bound::AtLeast(0.8)),
    ])
}

async fn by_subject(broker: Broker, time: Duration) -> Result<f64, Failure> {
    let attached_servers = Arc::new(AttachedServers::new(&broker, Arc::new(NullNetwork), "bench", None));
    let mut sink = SubjectSink::new(broker.clone(), Arc::new(NullNetwork), attached_servers, Arc::default());
    let arrival = ConnectionInfo { protocol: Protocol::Nats, transport: Transport::Plain(([127, 0, 0, 1], 1).into()) };
    let caller = Gate::in_front_of(&broker).visit(arrival).caller(None, None).await?;
    let mut sender = Sender::new(&caller, Arc::default());
    let (start, mut count) = (Instant::now(), 0);
    while start.elapsed() < time {
        for _ in 0..BURST {
            let published = Published { subject: STREAM, reply: None, headers: None, payload: VALUE };
            if let Ok(Some(waiting)) = sink.take(&mut sender, published) {
                waiting.await;
            }
        }
        if let Some(waiting) = sink.hand_over() {
            waiting.await;
        }
        count += BURST as u64;
    }
    stored(&broker).await?;
    Ok(per_second(count, start.elapsed()))
}

async fn by_name(broker: Broker, time: Duration) -> Result<f64, Failure> {
    let mut publisher = Publisher::new(broker.clone());
    let stream: Arc<str> = STREAM.into();
    let (start, mut count) = (Instant::now(), 0);
    while start.elapsed() < time {
        for _ in 0..BURST {
            let request = Authorized::internal(request(Arc::clone(&stream), AckPolicy::Leader));
            if let Some(waiting) = publisher.publish(request, PublishReply::unheard()) {
                waiting.await;
            }
        }
        if let Some(waiting) = publisher.hand_over() {
            waiting.await;
        }
        count += BURST as u64;
    }
    stored(&broker).await?;
    Ok(per_second(count, start.elapsed()))
}

/// Waits until all earlier messages are synced. Messages are stored in order, so it is enough to wait for one more.
async fn stored(broker: &Broker) -> Result<(), Failure> {
    let (reply, outcome) = PublishReply::one();
    broker.publishing().publish(Authorized::internal(request(STREAM.into(), AckPolicy::All)), reply).await;
    outcome.await??;
    Ok(())
}

fn request(stream: Arc<str>, ack_policy: AckPolicy) -> Publish {
    Publish::new(stream, 0, Message { value: VALUE, ..Message::default() }, ack_policy)
}

/// A network without subscribers.
#[derive(Debug)]
struct NullNetwork;

impl Network for NullNetwork {
    fn has_interest(&self, _subject: &str) -> bool {
        false
    }

    fn publish(&self, _subject: &str, _payload: Bytes) {}
}
