//! Bounds what `jsonschema` spends on compiling. It has no such limit.
//!
//! The text tells what it costs to compile each subschema once. But `jsonschema` compiles a subschema again for each
//! way through other documents that leads to it. A dry run finds that cost: it compiles a copy in which each object
//! has one more keyword, and compiling this keyword pays for the object.

use std::error::Error;
use std::sync::Arc;

use jsonschema::json::SerdeJson;
use jsonschema::{Retrieve, Uri, ValidationError};
use serde_json::{Map, Value};

use super::checker;
use super::cost_estimate::CostEstimate;
use super::documents::Documents;
use super::size::{children, copy_bytes, own_bytes, reading_steps, text_bytes};
use super::unique::UniqueItems;
use crate::budget::{Budget, Exhausted};

/// The steps for one compiled subschema or keyword, without its location.
const PART_STEPS: usize = 150;
/// The further steps for a subschema in the dry run.
const SCHEMA_STEPS: usize = 1200;
/// The keyword of the dry run. It sorts before the real ones, so it is compiled first.
const COST_KEYWORD: &str = "!toll";
/// The keywords with several subschemas, and those with one that is not copied.
const WITH_SEVERAL: [&str; 8] =
    ["allOf", "anyOf", "oneOf", "items", "prefixItems", "properties", "patternProperties", "dependentSchemas"];
const WITH_ONE: [&str; 8] = [
    "additionalProperties",
    "additionalItems",
    "contains",
    "if",
    "then",
    "else",
    "unevaluatedItems",
    "unevaluatedProperties",
];

/// Pays for a value of a document. Each compiled part has a copy of its location, which begins with the `$id`.
pub(super) fn spend_on_text(value: &Value, location_bytes: usize, budget: &Budget) -> Result<(), Exhausted> {
    budget.spend(own_bytes(value) + PART_STEPS + location_bytes)?;
    let Value::Object(members) = value else {
        return children(value).try_for_each(|item| spend_on_text(item, location_bytes + 4, budget));
    };
    let id_bytes: usize = ["$id", "id"].iter().filter_map(|it| members.get(*it)?.as_str()).map(str::len).sum();
    for (name, inner) in members {
        spend_on_text(inner, location_bytes + id_bytes + name.len() + 1, budget)?;
        if matches!(name.as_str(), "not" | "enum" | "const") {
            budget.spend(2 * copy_bytes(inner))?;
        }
        if matches!(name.as_str(), "enum" | "required" | "type") {
            // The meta-schema wants unique items, and items with nested arrays can all have the same hash.
            let nested = || children(inner).filter(|item| has_inner_array(item));
            budget.spend(nested().count().saturating_mul(nested().map(reading_steps).sum()) / 4)?;
        }
    }
    Ok(())
}

/// The memory of the error if a schema does not fit its meta-schema. That has a choice for some keywords, and the
/// error has copies of the value for each choice around the fault.
pub(super) fn error_bytes(value: &Value, copies: usize) -> usize {
    let of_member = |(name, inner): (&String, &Value)| {
        let has_choice = matches!(name.as_str(), "items" | "additionalItems" | "additionalProperties" | "dependencies");
        error_bytes(inner, if has_choice { copies + 2 } else { copies })
    };
    let inner: usize = match value {
        Value::Object(members) => members.iter().map(of_member).sum(),
        _ => children(value).map(|item| error_bytes(item, copies)).sum(),
    };
    copies * own_bytes(value) + inner
}

fn has_inner_array(value: &Value) -> bool {
    children(value).any(|inner| inner.is_array() || has_inner_array(inner))
}

/// Whether a schema makes `jsonschema` go through its other subschemas a second time.
pub(super) fn repeats_work(schema: &Map<String, Value>) -> bool {
    schema.contains_key("unevaluatedProperties") || schema.contains_key("unevaluatedItems")
}

/// Does the dry run. It fails when the schema is invalid, or the budget is exhausted.
pub(super) fn dry_run(
    documents: &Documents,
    estimate: &CostEstimate,
    budget: &Budget,
) -> Result<(), ValidationError<'static>> {
    let dry_run_budget = Arc::new(Budget::new(budget.steps_max));
    let retriever = MeteredRetriever { documents: documents.clone(), budget: Arc::clone(&dry_run_budget) };
    let keyword_budget = Arc::clone(&dry_run_budget);

    // Each subschema is remembered by all documents on the way to it.
    let schema_steps = SCHEMA_STEPS + estimate.resource_count * (16 + estimate.id_bytes_max / 64);
    let id_bytes = estimate.id_bytes_max;
    // The validator of the dry run never runs, so any keyword can stand in.
    let options = checker::options::<SerdeJson>(documents, estimate)
        .with_retriever(retriever)
        .with_keyword("pattern", |_, _, _| Ok(Box::new(UniqueItems(false))))
        .with_keyword(COST_KEYWORD, move |schema, _, location| {
            let steps = subschema_steps(schema, PART_STEPS + id_bytes + location.as_str().len());
            keyword_budget.spend(schema_steps + steps).map_err(|it| ValidationError::custom(it.to_string()))?;
            Ok(Box::new(UniqueItems(false)))
        });
    let mut root = documents.root().value.clone();
    add_cost_keywords(&mut root);
    let verdict = options.build(&root).map(drop);
    // The text has paid for compiling each subschema once.
    budget.count(dry_run_budget.spent().saturating_sub(budget.spent()));
    verdict
}

fn subschema_steps(schema: &Map<String, Value>, part_steps: usize) -> usize {
    let repeats = repeats_work(schema);
    let content_steps = |keyword: &str, value: &Value| match keyword {
        "$defs" | "definitions" => 0,
        "allOf" | "anyOf" | "oneOf" | "if" | "then" | "else" | "dependentSchemas" if repeats => copy_bytes(value),
        _ if WITH_SEVERAL.contains(&keyword) => 2 * (children(value).count() * part_steps + text_bytes(value)),
        _ if WITH_ONE.contains(&keyword) => part_steps,
        _ => copy_bytes(value),
    };
    schema.iter().map(|(keyword, value)| part_steps + keyword.len() + content_steps(keyword, value)).sum()
}

/// The value of the cost keyword is `{}`, which is also valid among the subschemas of `properties` or `$defs`.
fn add_cost_keywords(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(add_cost_keywords),
        Value::Object(members) if !members.is_empty() => {
            for (name, inner) in members.iter_mut() {
                let is_plain = |member: &Value| !member.is_object() && children(member).all(Value::is_string);
                let takes_no_schema = matches!(name.as_str(), "dependentRequired" | "$vocabulary");
                if !takes_no_schema || !children(inner).all(is_plain) {
                    add_cost_keywords(inner);
                }
            }
            members.entry(COST_KEYWORD).or_insert_with(|| Map::new().into());
        }
        _ => {}
    }
}

/// Many addresses can mean one document, and each gets its own copy.
struct MeteredRetriever {
    documents: Documents,
    budget: Arc<Budget>,
}

impl Retrieve for MeteredRetriever {
    fn retrieve(&self, address: &Uri<String>) -> Result<Value, Box<dyn Error + Send + Sync>> {
        self.budget.check()?;
        let mut value = self.documents.retrieve(address)?;
        self.budget.spend(copy_bytes(&value))?;
        add_cost_keywords(&mut value);
        Ok(value)
    }
}
