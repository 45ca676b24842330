//! The parameters in the query of a request. Each is taken once, and none may be left over: a misspelled parameter
//! must not be ignored.

use std::ops::RangeInclusive;

use axum::http::HeaderMap;
use liftbridge_types::AckPolicy;

use super::refusal::{Refusal, quoted};

/// The names of the parameters that a route has.
pub(super) type Known = &'static [&'static [&'static str]];

/// The parameters that are not taken yet.
#[derive(Debug)]
pub(super) struct Parameters(Vec<(&'static str, String)>);

impl Parameters {
    /// Refuses parameters that are not `known`.
    pub(super) fn parse(query: Option<&str>, known: Known) -> Result<Self, Refusal> {
        let mut names = form_urlencoded::parse(query.unwrap_or_default().as_bytes()).map(|(name, _)| name);
        if let Some(unknown) = names.find(|name| !known.iter().any(|group| group.contains(&&**name))) {
            let known = known.concat().join("`, `");
            let others = if known.is_empty() { String::new() } else { format!(", only `{known}`") };
            return Err(Refusal::bad_parameter(format!("there is no parameter {}{others}", quoted(&unknown))));
        }
        Self::parse_ignoring_others(query.unwrap_or_default().as_bytes(), known)
    }

    /// For the paths of other products, whose clients send what they like.
    pub(super) fn parse_ignoring_others(query: &[u8], known: Known) -> Result<Self, Refusal> {
        let mut found = Vec::new();
        for (name, value) in form_urlencoded::parse(query) {
            let Some(name) = known.iter().copied().flatten().find(|known| **known == name) else { continue };
            if found.iter().any(|(earlier, _)| earlier == name) {
                return Err(Refusal::bad_parameter(format!("the parameter `{name}` is given twice")));
            }
            found.push((*name, value.into_owned()));
        }
        Ok(Self(found))
    }

    /// Takes a request header as the parameter `name`. If the query has it, too, both must agree.
    pub(super) fn add_header(&mut self, name: &'static str, headers: &HeaderMap, header: &str) -> Result<(), Refusal> {
        let Some(value) = headers.get(header).map(|value| String::from_utf8_lossy(value.as_bytes())) else {
            return Ok(());
        };
        if self.text(name).is_some_and(|in_query| in_query != value) {
            return Err(Refusal::bad_parameter(format!("the parameter `{name}` and the header `{header}` differ")));
        }
        self.0.push((name, value.into_owned()));
        Ok(())
    }

    pub(super) fn text(&mut self, name: &str) -> Option<String> {
        self.0.iter().position(|(other, _)| *other == name).map(|position| self.0.remove(position).1)
    }

    /// A value that `read` accepts. `allowed` describes such values.
    pub(super) fn value<T>(
        &mut self,
        name: &str,
        allowed: &str,
        read: impl FnOnce(&str) -> Option<T>,
    ) -> Result<Option<T>, Refusal> {
        let refused =
            |text: &str| Refusal::bad_parameter(format!("`{name}` is {}, and must be {allowed}", quoted(text)));
        self.text(name).map(|text| read(&text).ok_or_else(|| refused(&text))).transpose()
    }

    pub(super) fn number(&mut self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, Refusal> {
        let allowed = format!("a whole number from {} to {}", range.start(), range.end());
        self.value(name, &allowed, |text| text.parse().ok().filter(|number| range.contains(number)))
    }

    /// Whether the value is `chosen`. It may only be that or `usual`, which is the default.
    pub(super) fn is(&mut self, name: &str, chosen: &str, usual: &str) -> Result<bool, Refusal> {
        let read = |text: &str| [usual, chosen].iter().position(|word| word.eq_ignore_ascii_case(text));
        Ok(self.value(name, &format!("`{usual}` or `{chosen}`"), read)? == Some(1))
    }

    /// The number of a partition.
    pub(super) fn partition(&mut self) -> Result<Option<u32>, Refusal> {
        Ok(self.number("partition", 0..=i32::MAX.unsigned_abs().into())?.and_then(|number| number.try_into().ok()))
    }

    /// The name of a parameter that was not taken.
    pub(super) fn left_over(&self) -> Option<&'static str> {
        self.0.first().map(|(name, _)| *name)
    }
}

/// What [`ack_policy`] accepts.
pub(super) const ACK_POLICIES: &str = "`none`, `leader` or `all`";

/// The policy with this name, in any case.
pub(super) fn ack_policy(name: &str) -> Option<AckPolicy> {
    let policies = [("none", AckPolicy::None), ("leader", AckPolicy::Leader), ("all", AckPolicy::All)];
    policies.into_iter().find(|(known, _)| known.eq_ignore_ascii_case(name)).map(|(_, policy)| policy)
}

/// The value of a header; empty if it is missing or not ASCII.
pub(super) fn header_text<'a>(headers: &'a HeaderMap, name: &str) -> &'a str {
    headers.get(name).and_then(|value| value.to_str().ok()).unwrap_or_default()
}
