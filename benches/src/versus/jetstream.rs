//! Drives JetStream with the client library of its makers.
//!
//! The library's own JetStream layer would bring further dependencies. So this speaks JetStream's API, which is JSON
//! over request and reply.

use std::time::Duration;

use async_nats::{Client, Subject, Subscriber};
use bytes::Bytes;
use futures_util::StreamExt as _;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::runtime::Handle;

use crate::Failure;
use crate::versus::contender::{Contender, Durability, Offer, timed};
use crate::versus::load::Load;

/// Messages that may wait for their acks. The JetStream layer of the library has the same limit.
const WINDOW_MESSAGES: u64 = 5_000;
/// Messages that the reader asks for at once. It asks again when half of them have come.
const PULLED_MESSAGES: u64 = 10_000;

/// A connection to a NATS server.
pub(super) struct JetStream {
    runtime: Handle,
    client: Client,
    durability: Durability,
    load: Load,
    stream: String,
}

impl JetStream {
    pub(super) fn connect(runtime: &Handle, address: &str, is_synced: bool, load: &Load) -> Result<Self, Failure> {
        let client = runtime.block_on(async_nats::connect(address));
        let client = client.map_err(|error| format!("no NATS server answers at `{address}`: {error}"))?;
        let durability = if is_synced { Durability::Synced } else { Durability::Written };
        Ok(Self { runtime: runtime.clone(), client, durability, load: load.clone(), stream: String::new() })
    }
}

impl Contender for JetStream {
    fn publishing(&self) -> String {
        "JetStream, publish single messages".to_owned()
    }

    fn reading(&self) -> Option<String> {
        Some("JetStream, read with a pull consumer".to_owned())
    }

    fn load(&self) -> &Load {
        &self.load
    }

    fn create(&mut self, stream: &str) -> Result<Offer, Failure> {
        stream.clone_into(&mut self.stream);
        let config = json!({ "name": stream, "subjects": [stream], "storage": "file", "num_replicas": 1 });
        self.runtime.block_on(ask(&self.client, &format!("STREAM.CREATE.{stream}"), &config))?;
        Ok(Offer::Ready(self.durability))
    }

    fn publish(&mut self) -> Result<Duration, Failure> {
        timed(&self.runtime, publish(self.client.clone(), self.stream.clone().into(), self.load.clone()))
    }

    fn read(&mut self) -> Result<Duration, Failure> {
        timed(&self.runtime, read(self.client.clone(), self.stream.clone(), self.load.clone()))
    }

    fn delete(&mut self) -> Result<(), Failure> {
        self.runtime.block_on(ask(&self.client, &format!("STREAM.DELETE.{}", self.stream), &json!({})))?;
        Ok(())
    }
}

/// An answer to a request or a publish. It has an error or what was asked for.
#[derive(Deserialize)]
struct Refusal {
    error: Option<Value>,
}

fn check_answer(answer: &[u8]) -> Result<(), Failure> {
    match serde_json::from_slice::<Refusal>(answer)?.error {
        Some(error) => Err(format!("JetStream refused: {error}").into()),
        None => Ok(()),
    }
}

/// Calls JetStream's API.
async fn ask(client: &Client, call: &str, request: &Value) -> Result<Value, Failure> {
    let answer = client.request(format!("$JS.API.{call}"), request.to_string().into()).await?;
    check_answer(&answer.payload)?;
    Ok(serde_json::from_slice(&answer.payload)?)
}

async fn publish(client: Client, subject: Subject, load: Load) -> Result<(), Failure> {
    let inbox = Subject::from(client.new_inbox());
    let mut acks = client.subscribe(inbox.clone()).await?;
    let mut waiting = 0;
    for value in load.values() {
        if waiting == WINDOW_MESSAGES {
            take_ack(&mut acks).await?;
            waiting -= 1;
        }
        client.publish_with_reply(subject.clone(), inbox.clone(), value).await?;
        waiting += 1;
    }
    for _ in 0..waiting {
        take_ack(&mut acks).await?;
    }
    Ok(())
}

async fn take_ack(acks: &mut Subscriber) -> Result<(), Failure> {
    let ack = acks.next().await.ok_or("the NATS server hung up")?;
    if let Some(status) = ack.status {
        return Err(format!("no ack, but status {status}").into());
    }
    check_answer(&ack.payload)
}

async fn read(client: Client, stream: String, load: Load) -> Result<(), Failure> {
    let config = json!({ "deliver_policy": "all", "ack_policy": "none", "replay_policy": "instant" });
    let request = json!({ "stream_name": stream, "config": config });
    let consumer = ask(&client, &format!("CONSUMER.CREATE.{stream}"), &request).await?;
    let consumer = consumer["name"].as_str().ok_or("JetStream did not name the consumer")?;
    let pull = Subject::from(format!("$JS.API.CONSUMER.MSG.NEXT.{stream}.{consumer}"));
    let inbox = Subject::from(client.new_inbox());
    let mut incoming = client.subscribe(inbox.clone()).await?;
    let (mut messages, mut bytes, mut asked) = (0, 0, 0);
    while messages < load.messages {
        if asked < load.messages && asked - messages <= PULLED_MESSAGES / 2 {
            let count = PULLED_MESSAGES.min(load.messages - asked);
            let request = Bytes::from(json!({ "batch": count }).to_string());
            client.publish_with_reply(pull.clone(), inbox.clone(), request).await?;
            asked += count;
        }
        let message = incoming.next().await.ok_or("the NATS server hung up")?;
        if let Some(status) = message.status {
            return Err(format!("no message, but status {status}").into());
        }
        messages += 1;
        bytes += message.payload.len() as u64;
    }
    load.check(messages, bytes)
}
