//! Turns the values of a stream into JSON.

use std::sync::Arc;

use liftbridge_types::{SchemaCheck, SchemaType};

use crate::finding::{Find, Found, Stop};
use crate::framing::Part;
use crate::judge::PartRule;

/// A value as JSON.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decoded {
    /// The id of its schema.
    pub schema_id: i32,
    /// On one line.
    pub json: String,
}

/// Decodes each value that names a schema, also in a stream without checks.
#[derive(Clone, Debug, Default)]
pub struct Decoder {
    /// The stream's rule, if its values have no ids.
    plain: Option<Arc<PartRule>>,
}

impl Decoder {
    /// For a stream with this rule for values.
    pub fn new(rule: Option<Arc<PartRule>>) -> Self {
        Self { plain: rule.filter(|rule| rule.check == SchemaCheck::Plain) }
    }

    /// Asks only for the first schema that [`Self::decode`] needs, which is cheap.
    ///
    /// # Errors
    /// See [`Stop`].
    pub fn prepare(&self, value: Part<'_>, answers: &dyn Find) -> Result<(), Stop> {
        match (value.schema_name(), &self.plain) {
            (Some(name), _) => Found::named(&name, answers).map(drop),
            (None, Some(rule)) => {
                let latest = rule.latest(answers)?;
                // Only Protobuf may need earlier versions.
                if latest.compiled()?.schema_type() != SchemaType::Protobuf {
                    return Ok(());
                }
                rule.with_versions(&latest, answers, |_, schema, record| schema.check(record, value.bytes))
            }
            (None, None) => Ok(()),
        }
    }

    /// Whether there is a value to decode. An empty one with a schema counts: it is a Protobuf message of defaults.
    pub fn has_work(&self, value: Part<'_>, is_null: impl FnOnce() -> bool) -> bool {
        !value.bytes.is_empty() || (value.header.is_some() || self.plain.is_some()) && !is_null()
    }

    /// One value.
    ///
    /// # Errors
    /// See [`Stop`].
    pub fn decode(&self, value: Part<'_>, answers: &dyn Find) -> Result<Decoded, Stop> {
        let Some(framed) = value.framed() else {
            let rule = self.plain.as_ref().ok_or_else(|| value.unnamed("value", ""))?;
            return rule.with_versions(&*rule.latest(answers)?, answers, |schema_id, schema, record| {
                Ok(Decoded { schema_id, json: schema.decode(record, value.bytes)? })
            });
        };
        let found = Found::named(&framed.name, answers)?;
        let schema = found.compiled()?;
        let json = framed.open(schema).and_then(|(record, data)| schema.decode(record, data));
        Ok(Decoded { schema_id: found.id, json: json.map_err(|it| Stop::Misfit(it.under(&framed.name)))? })
    }
}
