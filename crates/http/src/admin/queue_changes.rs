//! Creates, changes and deletes queues. The gate checks the rights, as it does for gRPC.

use std::collections::BTreeMap;

use liftbridge_broker::{PutQueue, PutQueueMode, StreamsChange, named_streams};
use liftbridge_gate::QueueRefusal;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::queues::settings_of;
use crate::context::Caller;
use crate::refusal::{Code, Refusal, quoted};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct NewQueue {
    name: String,
    streams: Vec<String>,
    #[serde(default)]
    settings: BTreeMap<String, Value>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Alteration {
    /// All streams that the queue has afterwards.
    streams: Option<Vec<String>>,
    #[serde(default)]
    settings: BTreeMap<String, Value>,
}

#[derive(Serialize)]
pub(super) struct CreatedQueue {
    name: String,
    streams: Vec<String>,
    settings: BTreeMap<&'static str, String>,
}

pub(super) async fn create(Caller { broker, gate }: &Caller, new: NewQueue) -> Result<CreatedQueue, Refusal> {
    if new.streams.is_empty() {
        return Err(Refusal::new(Code::BadBody, "a queue needs a stream"));
    }
    let request = PutQueue {
        name: new.name,
        mode: PutQueueMode::New,
        settings: setting_texts(new.settings)?,
        streams: StreamsChange::Replace(new.streams),
    };
    let queue = gate.put_queue(broker, &request, false).await.map_err(refused)?;
    let streams = named_streams(&queue).map(str::to_owned).collect();
    Ok(CreatedQueue { name: request.name, streams, settings: settings_of(&queue) })
}

pub(super) async fn alter(Caller { broker, gate }: &Caller, name: &str, wanted: Alteration) -> Result<(), Refusal> {
    let streams = match wanted.streams {
        Some(streams) if streams.is_empty() => {
            return Err(Refusal::new(Code::BadBody, "a queue needs a stream: leave `streams` out to keep them"));
        }
        Some(streams) => StreamsChange::Replace(streams),
        None if wanted.settings.is_empty() => {
            return Err(Refusal::new(Code::BadBody, "name a change: `settings` or `streams`"));
        }
        None => StreamsChange::Add(Vec::new()),
    };
    let settings = setting_texts(wanted.settings)?;
    let request = PutQueue { name: name.to_owned(), mode: PutQueueMode::Existing, settings, streams };
    gate.put_queue(broker, &request, false).await.map(drop).map_err(refused)
}

pub(super) async fn delete(Caller { broker, gate }: &Caller, name: &str) -> Result<(), Refusal> {
    gate.remove_queue(broker, name).await.map_err(refused)
}

/// Null does not mean the default, as it does for streams: without a `dead-letter`, a queue drops failed messages.
fn setting_texts(given: BTreeMap<String, Value>) -> Result<BTreeMap<String, Option<String>>, Refusal> {
    let mut texts = BTreeMap::new();
    for (name, value) in given {
        let text = match value {
            Value::String(text) => text.trim().to_owned(),
            Value::Bool(_) | Value::Number(_) => value.to_string(),
            Value::Null | Value::Array(_) | Value::Object(_) => {
                let error = format!("setting {} must be a text, a number or a boolean", quoted(&name));
                return Err(Refusal::new(Code::BadBody, error));
            }
        };
        texts.insert(name, Some(text));
    }
    Ok(texts)
}

/// A change that does not fit the state of its queue is a conflict.
pub(super) fn refused(refusal: QueueRefusal) -> Refusal {
    match refusal {
        QueueRefusal::Gate(refusal) => refusal.into(),
        QueueRefusal::Queue(error) => Refusal::of_change(&error),
    }
}
