//! Finds the key of a message in its JSON value.

use std::borrow::Cow;
use std::fmt;

use serde::de::{MapAccess, Visitor};
use serde::{Deserialize, Deserializer as _};
use serde_json::value::RawValue;

use crate::bad_row::Fault;

/// The text of the member `name`. For a number or a boolean, that is its JSON text.
pub(crate) fn find<'a>(json: &'a [u8], name: &str) -> Result<Cow<'a, str>, Fault> {
    let found = member_at_path(json, name).ok_or_else(|| Fault::new("the row lacks this key field"))?.get();
    let key = match found.as_bytes() {
        b"null" => Cow::Borrowed(""),
        [b'{' | b'[', ..] => return Err(Fault::new("a key must be text, a number or a boolean")),
        [b'"', ..] => serde_json::from_str::<Text<'_>>(found).map_err(|_| Fault::new("the key is not valid text"))?.0,
        _ => Cow::Borrowed(found),
    };
    if key.is_empty() { Err(empty()) } else { Ok(key) }
}

/// A message without its key would go to another partition, and would never be compacted.
pub(crate) fn empty() -> Fault {
    Fault::new("the key field is empty")
}

fn member_at_path<'a>(mut json: &'a [u8], mut path: &str) -> Option<&'a RawValue> {
    loop {
        let (value, rest) = serde_json::Deserializer::from_slice(json).deserialize_map(Lookup(path)).ok()??;
        let Some(rest) = rest else { return Some(value) };
        (json, path) = (value.get().as_bytes(), rest);
    }
}

/// A string that is borrowed unless it has escapes.
#[derive(Deserialize)]
struct Text<'a>(#[serde(borrow)] Cow<'a, str>);

/// Finds the member whose name is the path, or else the first object whose name begins the path. Then it also gives the
/// rest of the path.
struct Lookup<'p>(&'p str);

impl<'a, 'p> Visitor<'a> for Lookup<'p> {
    type Value = Option<(&'a RawValue, Option<&'p str>)>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<M: MapAccess<'a>>(self, mut members: M) -> Result<Self::Value, M::Error> {
        let mut found = None;
        while let Some((Text(name), value)) = members.next_entry::<Text<'a>, &'a RawValue>()? {
            match self.0.strip_prefix(&*name) {
                Some("") => found = Some((value, None)),
                Some(rest) if found.is_none() && value.get().starts_with('{') => {
                    found = rest.strip_prefix('.').map(|rest| (value, Some(rest)));
                }
                _ => {}
            }
        }
        Ok(found)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_is_the_text_of_a_member_or_of_a_path() {
        let json = br#"{"a":{"b":"inner","c":{"d.e":1.50}},"a.b":"outer","t":true,"q":"\"","n":null,"e":"","l":[1]}"#;
        let key = |name| find(json, name).map_err(|fault| fault.reason);
        for (name, expected) in [("a.b", "outer"), ("a.c.d.e", "1.50"), ("t", "true"), ("q", "\"")] {
            assert_eq!(key(name).unwrap(), expected);
        }
        for (name, reason) in [("n", "empty"), ("e", "empty"), ("l", "must be text"), ("x", "lacks"), ("t.x", "lacks")]
        {
            assert!(key(name).unwrap_err().contains(reason), "{name}");
        }
    }
}
