//! The fields of a JSON value, and conditions on them such as `temp > 20 and origin = JFK`.

mod parse;

use std::borrow::Cow;
use std::cmp::Ordering;

use liftbridge_ingest_formats::{JsonMember, json_items, json_members, json_string};
use memchr::memmem;

use crate::refusal::Refusal;

/// The most names in the path of a field. Each level parses its part of the value again.
const DEPTH_MAX: usize = 8;

/// What the fields of a value must be.
#[derive(Debug)]
pub(super) enum Condition {
    Comparison(Comparison),
    All(Vec<Self>),
    Any(Vec<Self>),
}

/// A field, and what it must be.
#[derive(Debug)]
pub(super) struct Comparison {
    path: String,
    operator: Operator,
    wanted: String,
    /// Whether `wanted` is only a text. Without quotes it may be a number, `true`, `false` or `null`.
    is_quoted: bool,
}

#[derive(Clone, Copy, Debug)]
enum Operator {
    Order(fn(Ordering) -> bool),
    Differs,
    /// Whatever the case of the letters.
    Contains,
}

impl Condition {
    /// `None` for a blank text.
    pub(super) fn parse(text: &str) -> Result<Option<Self>, Refusal> {
        if text.trim().is_empty() { Ok(None) } else { parse::condition(text).map(Some) }
    }

    /// A value that is no object meets no condition.
    pub(super) fn holds(&self, json: &str) -> bool {
        json_members(json).is_some_and(|members| self.holds_for(&members))
    }

    fn holds_for(&self, members: &[JsonMember<'_>]) -> bool {
        match self {
            Self::Comparison(comparison) => comparison.holds(field(members, &comparison.path)),
            Self::All(parts) => parts.iter().all(|part| part.holds_for(members)),
            Self::Any(alternatives) => alternatives.iter().any(|alternative| alternative.holds_for(members)),
        }
    }
}

impl Comparison {
    /// A missing field counts as null.
    fn holds(&self, json: Option<&str>) -> bool {
        let json = json.unwrap_or("null");
        let string = json_string(json);
        let order = || match (&string, order_of_numbers(json, &self.wanted)) {
            (Some(text), _) if self.is_quoted => Some((**text).cmp(&self.wanted)),
            _ if self.is_quoted => None,
            (None, order) => {
                let is_word = matches!(json, "true" | "false" | "null") && json.eq_ignore_ascii_case(&self.wanted);
                order.or((is_word || json == self.wanted).then_some(Ordering::Equal))
            }
            // Protobuf has large numbers in quotes. Other texts, such as `NA`, are neither above nor below a number.
            (Some(text), _) if number(&self.wanted).is_some() => order_of_numbers(text, &self.wanted),
            (Some(text), _) => Some((**text).cmp(&self.wanted)),
        };
        match self.operator {
            Operator::Order(fits) => order().is_some_and(fits),
            Operator::Differs => order() != Some(Ordering::Equal),
            Operator::Contains => {
                let text = lower_case(string.as_deref().unwrap_or(json).as_bytes());
                json != "null" && memmem::find(&text, &lower_case(self.wanted.as_bytes())).is_some()
            }
        }
    }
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
        Condition::parse(text).unwrap().unwrap().holds(ROW)
    }

    #[test]
    fn numbers_texts_and_null_are_compared_as_what_they_are() {
        let met = "temp = 20.5; temp>9; id = 9007199254740993; id != 9007199254740992; big > 9; origin = JFK; \
                   origin == 'JFK' AND temp <= 21; on = true; note = null; none = null; origin != null; a.b = 1; \
                   who.name ~ ZOË; who.name = \"Zoë and Ada\"; who.tags.1 = y; who.tags ~ x; at >= 2026-12-24; \
                   'a.b' < 2; on = TRUE; note = NULL";
        met.split(';').for_each(|text| assert!(holds(text), "{text}"));
        let unmet = "temp > 100; gust > 1; gust < 1; origin = jfk; temp = '20.50'; note ~ null; none > 0; \
                     temp > 9 and on = false; who.tags.2 != null";
        unmet.split(';').for_each(|text| assert!(!holds(text), "{text}"));
        assert!(!Condition::parse("a != 1").unwrap().unwrap().holds("text"));
    }

    #[test]
    fn and_binds_more_tightly_than_or_unless_brackets_say_otherwise() {
        for (and, or) in [(" and ", " or "), ("&&", "||"), (" AND\t", " || ")] {
            for bits in 0..8 {
                let [a, b, c] = [1, 2, 4].map(|bit| bits & bit != 0);
                let check = |text: String, expected: bool| assert_eq!(holds(&text), expected, "{text}");
                check(format!("on={a}{or}on={b}{and}on={c}"), a || b && c);
                check(format!("on={a}{and}on={b}{or}on={c}"), a && b || c);
                check(format!("(on={a}{or}on={b}){and}on={c}"), (a || b) && c);
                check(format!("on={a}{and}( (on={b}){or}on={c} )"), a && (b || c));
            }
        }
        assert!(holds("(on = false)or(origin = 'JFK')"));
    }

    #[test]
    fn names_and_values_need_quotes_only_if_they_look_like_a_condition() {
        let row = r#"{"Temp (C)": 4, "first name": "Ada (Jr)", "state": "OR", "firm": "AT&T", "token": "YQ==",
            "note": "a = b || c", "order": "O'Brien", "city": "New Orleans"}"#;
        let met = "Temp (C) < 5; (first name = Ada (Jr)); state = OR and firm = AT&T; token = YQ==; \
                   note = 'a = b || c'; note = “a = b || c”; order = O'Brien; city = New Orleans";
        for text in met.split(';') {
            assert!(Condition::parse(text).unwrap().unwrap().holds(row), "{text}");
        }
    }
}
