//! The records of `__schemas`. A key is text. A value is the byte 1 and JSON, or empty for a fact that is removed.
//!
//! | key | JSON |
//! |---|---|
//! | `schema/ID` | `same` and `normal`, and `schema` in Confluent's form. After a permanent delete only `same` |
//! | `version/NUMBER/SUBJECT` | `id` and `deleted` |
//! | `config/SUBJECT`, `config` | Confluent's form |
//! | `mode/SUBJECT`, `mode` | the name |
//! | `last` | an id. New ids are above it, and above each id that has a record |

use std::sync::Arc;

use liftbridge_types::SubjectVersion;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::{Config, Hash, Mode, Stored, Version};
use crate::confluent::{ConfigJson, SchemaJson, guid_text, parse_guid};

/// Persisted, never reuse.
const FORMAT: u8 = 1;

/// A record of `__schemas`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Record {
    /// Compaction keeps the newest record of each key.
    pub key: String,
    /// Its value.
    pub value: Vec<u8>,
}

/// What one record says.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum RecordContent {
    Schema(Arc<Stored>),
    Retired { id: i32, same: Hash },
    Version(SubjectVersion, Option<Version>),
    Config(Option<String>, Option<Config>),
    Mode(Option<String>, Option<Mode>),
    LastId(i32),
}

impl RecordContent {
    pub(super) fn encode(&self) -> Record {
        let key = |kind: &str, subject: &Option<String>| {
            subject.as_ref().map_or(kind.to_owned(), |it| format!("{kind}/{it}"))
        };
        let (key, json) = match self {
            Self::Schema(stored) => {
                let schema = SchemaJson { guid: Some(guid_text(stored.guid)), ..SchemaJson::of(&stored.definition) };
                let [same, normal] = [stored.same, stored.normal].map(guid_text);
                (format!("schema/{}", stored.id), Some(json!({ "same": same, "normal": normal, "schema": schema })))
            }
            Self::Retired { id, same } => (format!("schema/{id}"), Some(json!({ "same": guid_text(*same) }))),
            Self::Version(at, version) => (
                format!("version/{}/{}", at.version, at.subject),
                version.map(|version| json!({ "id": version.id, "deleted": version.is_deleted })),
            ),
            Self::Config(subject, config) => {
                (key("config", subject), config.clone().map(|it| json!(ConfigJson::of(it))))
            }
            Self::Mode(subject, mode) => (key("mode", subject), mode.map(|it| json!(it.name()))),
            Self::LastId(id) => ("last".to_owned(), Some(json!(id))),
        };
        Record { key, value: json.map_or_else(Vec::new, |json| [&[FORMAT], json.to_string().as_bytes()].concat()) }
    }

    /// `None` if the record is malformed, or has an unknown kind or format.
    pub(super) fn decode(key: &[u8], value: &[u8]) -> Option<Self> {
        let key = str::from_utf8(key).ok()?;
        let (kind, rest) = key.split_once('/').map_or((key, None), |(kind, rest)| (kind, Some(rest)));
        let json: Option<Value> = match value.split_first() {
            None => None,
            Some((&FORMAT, json)) => Some(serde_json::from_slice(json).ok()?),
            Some(_) => return None,
        };
        Some(match kind {
            "schema" => schema(rest?.parse().ok()?, json?)?,
            "version" => {
                let (number, subject) = rest?.split_once('/')?;
                let read =
                    |json: Value| Some(Version { id: typed(&json["id"])?, is_deleted: typed(&json["deleted"])? });
                Self::Version(SubjectVersion::new(subject, number.parse().ok()?), unless_removed(json, read)?)
            }
            "config" => {
                let config = unless_removed(json, |json| typed::<ConfigJson>(&json)?.config().ok())?;
                Self::Config(rest.map(str::to_owned), config)
            }
            "mode" => {
                Self::Mode(rest.map(str::to_owned), unless_removed(json, |json| Mode::named(json.as_str()?).ok())?)
            }
            "last" => Self::LastId(typed(&json?)?),
            _ => return None,
        })
    }
}

fn schema(id: i32, json: Value) -> Option<RecordContent> {
    let hash = |json: &Value| parse_guid(json.as_str()?);
    let same = hash(&json["same"])?;
    let Some(schema) = json.get("schema") else { return Some(RecordContent::Retired { id, same }) };
    let guid = hash(&schema["guid"])?;
    let definition = typed::<SchemaJson>(schema)?.take_definition().ok()?;
    Some(RecordContent::Schema(Arc::new(Stored {
        id,
        guid,
        definition,
        same,
        normal: hash(&json["normal"])?,
        text_hashes: Default::default(),
    })))
}

fn typed<T: DeserializeOwned>(json: &Value) -> Option<T> {
    T::deserialize(json).ok()
}

/// The outer `None` = it cannot be read.
fn unless_removed<T>(json: Option<Value>, read: impl FnOnce(Value) -> Option<T>) -> Option<Option<T>> {
    json.map_or(Some(None), |json| read(json).map(Some))
}
