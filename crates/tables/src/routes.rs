//! The way of a schema's values into their columns. It gives each value the JSON that its column expects.

use std::borrow::Cow;
use std::collections::HashMap;
use std::sync::Arc;

use liftbridge_ingest_formats::{json_items, json_members};
use liftbridge_schemas::{Branch, DataType};
use serde_json::json;

/// The columns of each field of a record. A field without any goes into `_rest`.
pub(crate) type Routes = HashMap<String, Vec<Route>>;

/// The values of one field that go into one column.
#[derive(Debug)]
pub(crate) struct Route {
    pub(crate) position: usize,
    pub(crate) column: String,
    pub(crate) steps: Vec<Step>,
    /// Set if a record follows the steps, and not all of its fields go whole into the columns of their names.
    pub(crate) fields: Option<Routes>,
}

#[derive(Clone, Debug)]
pub(crate) enum Step {
    EachItem,
    EachValue,
    /// The values of the other branches become null.
    Branch {
        branches: Arc<[Branch]>,
        index: usize,
    },
}

/// The branch of a union that a value has.
pub(crate) struct Chosen<'a> {
    pub(crate) index: usize,
    /// Without its wrapper.
    pub(crate) json: &'a str,
}

impl Route {
    pub(crate) fn changes_values(&self) -> bool {
        self.fields.is_some() || self.steps.iter().any(|step| matches!(step, Step::Branch { .. }))
    }

    /// The part of a value for this column. Sets `has_rest` if the value has a part that no column takes.
    pub(crate) fn apply<'a>(&self, json: &'a str, has_rest: &mut bool) -> Cow<'a, str> {
        if self.changes_values() { self.follow(&self.steps, json, has_rest) } else { json.into() }
    }

    fn follow<'a>(&self, steps: &[Step], json: &'a str, has_rest: &mut bool) -> Cow<'a, str> {
        let part = match steps {
            _ if json == "null" => Some(json.into()),
            [] => {
                self.fields.as_ref().map_or(Some(json.into()), |fields| record(fields, json, has_rest).map(Cow::Owned))
            }
            [Step::EachItem, later @ ..] => json_items(json).map(|items| {
                let items = Vec::from_iter(items.into_iter().map(|item| self.follow(later, item, has_rest)));
                format!("[{}]", items.join(",")).into()
            }),
            [Step::EachValue, later @ ..] => json_members(json).map(|members| {
                let members =
                    Vec::from_iter(members.iter().map(|it| member(&it.name, &self.follow(later, it.json, has_rest))));
                format!("{{{}}}", members.join(",")).into()
            }),
            [Step::Branch { branches, index }, later @ ..] => choose(branches, json).map(|chosen| {
                if chosen.index == *index { self.follow(later, chosen.json, has_rest) } else { "null".into() }
            }),
        };
        *has_rest |= part.is_none();
        part.unwrap_or("null".into())
    }
}

fn record(fields: &Routes, json: &str, has_rest: &mut bool) -> Option<String> {
    let mut members = Vec::new();
    for own in json_members(json)? {
        let routes = fields.get(&*own.name).map_or(&[][..], Vec::as_slice);
        *has_rest |= routes.is_empty();
        members.extend(routes.iter().map(|route| member(&route.column, &route.apply(own.json, has_rest))));
    }
    Some(format!("{{{}}}", members.join(",")))
}

fn member(name: &str, json: &str) -> String {
    format!("{}:{json}", json!(name))
}

/// `None` if no branch has such a value.
pub(crate) fn choose<'a>(branches: &[Branch], json: &'a str) -> Option<Chosen<'a>> {
    use DataType as T;
    if let Some([only]) = json_members(json).as_deref()
        && let Some(index) = branches.iter().position(|branch| branch.wrapper.as_deref() == Some(&only.name))
    {
        return Some(Chosen { index, json: only.json });
    }
    let find = |fits: fn(&T) -> bool| branches.iter().position(|it| it.wrapper.is_none() && fits(&it.data_type));
    let index = match json.trim_ascii_start().as_bytes().first()? {
        b't' | b'f' => find(|it| *it == T::Boolean),
        b'[' => find(|it| matches!(it, T::List(_))),
        b'{' => find(|it| matches!(it, T::Record(_) | T::Map(_))),
        b'"' => find(|it| matches!(it, T::Text | T::Bytes | T::Date | T::TimeOfDay | T::Instant | T::LocalTime))
            // `NaN` is a string.
            .or_else(|| find(|it| matches!(it, T::Float | T::Double))),
        _ => find(|it| matches!(it, T::Int | T::Long | T::Float | T::Double | T::Decimal { .. })),
    };
    Some(Chosen { index: index.or_else(|| find(|it| *it == T::Json))?, json })
}
