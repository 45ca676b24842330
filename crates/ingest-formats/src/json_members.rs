//! The members of a stored JSON object, in their order and as they are written. No number is parsed.

use std::borrow::Cow;
use std::fmt;

use serde::Deserialize;
use serde::de::{Deserializer as _, MapAccess, Visitor};
use serde_json::value::RawValue;

/// A name and its value.
#[derive(Clone, Debug)]
pub struct JsonMember<'a> {
    /// The name, without quotes and escapes.
    pub name: Cow<'a, str>,
    /// The value as JSON.
    pub json: &'a str,
}

/// Borrows a text that has no escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Vec<JsonMember<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut map: M) -> Result<Self::Value, M::Error> {
        let mut members = Vec::new();
        while let Some((Text(name), value)) = map.next_entry::<_, &RawValue>()? {
            members.push(JsonMember { name, json: value.get() });
        }
        Ok(members)
    }
}

/// The members of an object. `None` for any other text.
pub fn json_members(json: &str) -> Option<Vec<JsonMember<'_>>> {
    json.trim_ascii_start().starts_with('{').then_some(())?;
    let mut parser = serde_json::Deserializer::from_str(json);
    parser.deserialize_map(Members).and_then(|members| parser.end().map(|()| members)).ok()
}

/// The items of an array, as JSON. `None` for any other text.
pub fn json_items(json: &str) -> Option<Vec<&str>> {
    json.trim_ascii_start().starts_with('[').then_some(())?;
    Some(serde_json::from_str::<Vec<&RawValue>>(json).ok()?.into_iter().map(RawValue::get).collect())
}

/// The text of a string. `None` for any other value, and for a string with half a surrogate pair.
pub fn json_string(json: &str) -> Option<Cow<'_, str>> {
    json.starts_with('"').then(|| serde_json::from_str(json).ok()).flatten().map(|Text(text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn members_keep_their_order_their_digits_and_repeated_names() {
        let members = json_members(r#" {"b": 1.10, "\u0061": [1, {"c": 2}], "b": 99999999999999999999}"#).unwrap();
        let pairs = Vec::from_iter(members.iter().map(|it| (&*it.name, it.json)));
        assert_eq!(pairs, [("b", "1.10"), ("a", r#"[1, {"c": 2}]"#), ("b", "99999999999999999999")]);
        assert_eq!(json_items(pairs[1].1).unwrap(), ["1", r#"{"c": 2}"#]);
        assert!(["", "[]", "{", "{} x", "1"].iter().all(|other| json_members(other).is_none()));
        assert_eq!([r#""Zo\u00eb""#, "1", r#""\ud800""#].map(json_string), [Some("Zoë".into()), None, None]);
    }
}
