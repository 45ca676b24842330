//! The fields of a JSON value, and conditions on them such as `temp > 20 and origin = JFK`.

use std::borrow::Cow;
use std::cmp::Ordering;

use liftbridge_ingest_formats::{JsonMember, json_items, json_members, json_string};
use memchr::memmem;

use crate::refusal::{Refusal, quoted};

const CONDITIONS_MAX: usize = 16;
/// The most names in the path of a field. Each level parses its part of the value again.
const DEPTH_MAX: usize = 8;

/// The longer signs come first.
const COMPARISONS: [(&str, Comparison); 8] = [
    ("!=", Comparison::Differs),
    ("==", Comparison::Order(Ordering::is_eq)),
    ("<=", Comparison::Order(Ordering::is_le)),
    (">=", Comparison::Order(Ordering::is_ge)),
    ("=", Comparison::Order(Ordering::is_eq)),
    ("<", Comparison::Order(Ordering::is_lt)),
    (">", Comparison::Order(Ordering::is_gt)),
    ("~", Comparison::Contains),
];

#[derive(Clone, Copy, Debug)]
enum Comparison {
    Order(fn(Ordering) -> bool),
    Differs,
    /// Whatever the case of the letters.
    Contains,
}

/// A field, and what it must be.
#[derive(Debug)]
pub(super) struct Condition {
    path: String,
    comparison: Comparison,
    wanted: String,
    /// Whether `wanted` is only a text. Without quotes it may be a number, `true`, `false` or `null`.
    is_quoted: bool,
}

impl Condition {
    pub(super) fn parse_all(text: &str) -> Result<Vec<Self>, Refusal> {
        let (mut conditions, mut rest) = (Vec::new(), text.trim());
        while !rest.is_empty() {
            let example = "such as `temp > 20 and origin = JFK`, with =, !=, <, <=, >, >= or ~";
            let wrong = || Refusal::bad_parameter(format!("{} is no condition on fields, {example}", quoted(rest)));
            let (condition, after) =
                Self::parse(rest).filter(|_| conditions.len() < CONDITIONS_MAX).ok_or_else(wrong)?;
            conditions.push(condition);
            rest = after.trim();
        }
        Ok(conditions)
    }

    /// The first condition, and the text after its `and`.
    fn parse(text: &str) -> Option<(Self, &str)> {
        let (path, rest) = match in_quotes(text) {
            Some(found) => found,
            None => text.split_at(text.find(['=', '!', '<', '>', '~'])?),
        };
        let rest = rest.trim_start();
        let (sign, comparison) = COMPARISONS.into_iter().find(|(sign, _)| rest.starts_with(sign))?;
        let rest = rest[sign.len()..].trim_start();
        let is_quoted = in_quotes(rest).is_some();
        let (literal, rest) = in_quotes(rest).unwrap_or(("", rest));
        let and = rest.to_ascii_lowercase().find(" and ");
        let (bare, after) = and.map_or((rest, ""), |at| (&rest[..at], &rest[at + " and ".len()..]));
        let (path, bare) = (path.trim(), bare.trim());
        let has_or = bare.to_ascii_lowercase().contains(" or ");
        let wanted = if is_quoted { literal } else { bare }.to_owned();
        (!path.is_empty() && is_quoted == bare.is_empty() && !has_or)
            .then(|| (Self { path: path.to_owned(), comparison, wanted, is_quoted }, after))
    }

    /// A value that is no object meets no condition.
    pub(super) fn all_hold(conditions: &[Self], json: &str) -> bool {
        json_members(json).is_some_and(|members| conditions.iter().all(|it| it.holds(field(&members, &it.path))))
    }

    /// A missing field counts as null.
    fn holds(&self, json: Option<&str>) -> bool {
        let json = json.unwrap_or("null");
        let string = json_string(json);
        let order = || match (&string, order_of_numbers(json, &self.wanted)) {
            (Some(text), _) if self.is_quoted => Some((**text).cmp(&self.wanted)),
            _ if self.is_quoted => None,
            (None, order) => order.or((json == self.wanted).then_some(Ordering::Equal)),
            // Protobuf has large numbers in quotes. Other texts, such as `NA`, are neither above nor below a number.
            (Some(text), _) if number(&self.wanted).is_some() => order_of_numbers(text, &self.wanted),
            (Some(text), _) => Some((**text).cmp(&self.wanted)),
        };
        match self.comparison {
            Comparison::Order(fits) => order().is_some_and(fits),
            Comparison::Differs => order() != Some(Ordering::Equal),
            Comparison::Contains => {
                let text = lower_case(string.as_deref().unwrap_or(json).as_bytes());
                json != "null" && memmem::find(&text, &lower_case(self.wanted.as_bytes())).is_some()
            }
        }
    }
}

/// The text between two quotes at the start, and the text after them.
fn in_quotes(text: &str) -> Option<(&str, &str)> {
    ['"', '\''].into_iter().find_map(|quote| text.strip_prefix(quote)?.split_once(quote))
}

fn number(text: &str) -> Option<f64> {
    text.parse().ok().filter(|number: &f64| number.is_finite())
}

/// Whole numbers are compared exactly. Ids are often too large for a floating-point number.
fn order_of_numbers(one: &str, other: &str) -> Option<Ordering> {
    match (one.parse::<i128>(), other.parse::<i128>()) {
        (Ok(one), Ok(other)) => Some(one.cmp(&other)),
        _ => number(one)?.partial_cmp(&number(other)?),
    }
}

/// The JSON at a path such as `items.0.name`. A name may have dots of its own.
pub(crate) fn field<'a>(members: &[JsonMember<'a>], path: &str) -> Option<&'a str> {
    field_at(members, path, 1)
}

fn field_at<'a>(members: &[JsonMember<'a>], path: &str, depth: usize) -> Option<&'a str> {
    let within = |JsonMember { name, json }: &JsonMember<'a>| {
        let rest = path.strip_prefix(&**name)?.strip_prefix('.').filter(|_| depth < DEPTH_MAX)?;
        let named_item = || {
            let index: usize = rest.split('.').next()?.parse().ok()?;
            Some(vec![JsonMember { name: Cow::Owned(index.to_string()), json: json_items(json)?.get(index)? }])
        };
        field_at(&json_members(json).or_else(named_item)?, rest, depth + 1)
    };
    members.iter().rfind(|member| member.name == path).map(|it| it.json).or_else(|| members.iter().find_map(within))
}

/// Bytes that are not UTF-8 stay as they are.
pub(super) fn lower_case(bytes: &[u8]) -> Vec<u8> {
    if bytes.is_ascii() {
        return bytes.to_ascii_lowercase();
    }
    let mut lower = Vec::with_capacity(bytes.len());
    for chunk in bytes.utf8_chunks() {
        for letter in chunk.valid().chars().flat_map(char::to_lowercase) {
            // Greek has two small letters for one capital sigma.
            let letter = if letter == 'ς' { 'σ' } else { letter };
            lower.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
        }
        lower.extend_from_slice(chunk.invalid());
    }
    lower
}

#[cfg(test)]
mod tests {
    use super::*;

    const ROW: &str = r#"{"temp": 20.50, "id": 9007199254740993, "big": "17", "origin": "JFK", "gust": "NA", "on": true,
        "note": null, "a.b": 1, "who": {"name": "Zo\u00eb and Ada", "tags": ["x", "y"]}, "at": "2026-12-24T10:00:00Z"}"#;

    fn holds(text: &str) -> bool {
        Condition::all_hold(&Condition::parse_all(text).unwrap(), ROW)
    }

    #[test]
    fn numbers_texts_and_null_are_compared_as_what_they_are() {
        let met = "temp = 20.5; temp>9; id = 9007199254740993; id != 9007199254740992; big > 9; origin = JFK; \
                   origin == 'JFK' AND temp <= 21; on = true; note = null; none = null; origin != null; a.b = 1; \
                   who.name ~ ZOË; who.name = \"Zoë and Ada\"; who.tags.1 = y; who.tags ~ x; at >= 2026-12-24; \
                   'a.b' < 2";
        met.split(';').for_each(|text| assert!(holds(text), "{text}"));
        let unmet = "temp > 100; gust > 1; gust < 1; origin = jfk; temp = '20.50'; note ~ null; none > 0; \
                     temp > 9 and on = false; who.tags.2 != null";
        unmet.split(';').for_each(|text| assert!(!holds(text), "{text}"));
        assert!(!Condition::all_hold(&Condition::parse_all("a != 1").unwrap(), "text"));
    }

    #[test]
    fn a_text_that_is_no_condition_is_refused() {
        for text in ["temp", "= 1", "temp =", "temp ! 1", "a = 'b' c", "a = 1 or b = 2", "a = 1 and b"] {
            assert!(Condition::parse_all(text).is_err(), "{text}");
        }
    }
}
