//! Finds out whether each item of any value takes only a few steps.
//!
//! The search lists the subschemas that can apply to one item, and goes on with the lists for the item's children.
//! A recursive schema either comes back to a known list, or its lists grow until they are too heavy.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value;

use super::compile_cost::repeats_work;
use super::cost_estimate::CostEstimate;
use super::documents::Node;
use super::size::{children, reading_steps};
use crate::budget::Budget;

/// The most weight for one item. A unit takes about 4 ns, and 64 KiB have up to 32,000 items.
const ITEM_WEIGHT_MAX: usize = 64;
/// A schema that needs a longer search counts as costly.
const SEARCH_WEIGHT_MAX: usize = 200_000;

/// The search counts its own work in `budget`.
pub(super) fn is_quick(root: Node<'_>, estimate: &CostEstimate, budget: &Budget) -> bool {
    let mut open = vec![vec![root]];
    let mut seen = BTreeSet::new();
    let mut total = 0;
    while let Some(mut nodes) = open.pop() {
        let mut weight = 0;
        let mut next = 0;
        while let Some(node) = nodes.get(next).copied() {
            weight += own_weight(node, estimate);
            nodes.extend(node.in_place());
            next += 1;
            budget.count(64 + node.lookup_steps());
            if weight > ITEM_WEIGHT_MAX {
                return false;
            }
        }
        // `unevaluatedProperties` and `unevaluatedItems` apply the other subschemas once more.
        let repeats = nodes.iter().filter(|node| node.value.as_object().is_some_and(repeats_work)).count();
        total += weight;
        if weight * (1 + repeats) > ITEM_WEIGHT_MAX || total > SEARCH_WEIGHT_MAX {
            return false;
        }
        let has_choice =
            nodes.iter().any(|node| ["anyOf", "oneOf", "if", "contains"].iter().any(|it| node.get(it).is_some()));
        let copies = if has_choice { 1 + repeats } else { 1 };
        // All references to one definition lead to the same list.
        nodes.retain(|node| {
            node.get("$ref").is_none() || children(node.value).any(|it| it.is_object() || it.is_array())
        });
        let nodes = nodes.repeat(copies);
        if seen.insert(Vec::from_iter(nodes.iter().map(|node| node.address()))) {
            for list in member_lists(&nodes).chain(item_lists(&nodes)).filter(|list| !list.is_empty()) {
                total += list.len();
                open.push(list);
                if total > SEARCH_WEIGHT_MAX {
                    return false;
                }
            }
        }
    }
    true
}

fn own_weight(node: Node<'_>, estimate: &CostEstimate) -> usize {
    let keyword_weight = |(keyword, own): (&str, Node<'_>)| match keyword {
        // Strings are found by their hash.
        "enum" if children(own.value).all(|it| it.is_string() || it.is_null()) => own.each().count() / 256,
        "enum" | "const" => reading_steps(own.value) / 2,
        "pattern" => own.value.as_str().map_or(0, |text| estimate.width(text)),
        "patternProperties" => own.members().map(|(text, _)| 1 + estimate.width(text)).sum(),
        "dependentRequired" => reading_steps(own.value) / 2,
        "multipleOf" => 32,
        "uniqueItems" | "contentEncoding" | "contentMediaType" => 8,
        // A refusal or an encoded row has copies of these.
        "required" | "dependencies" | "not" | "default" => reading_steps(own.value) / 32,
        "$ref" => node.lookup_steps() / 64,
        _ => 0,
    };
    1 + node.members().count() / 16 + node.members().map(keyword_weight).sum::<usize>()
}

/// The subschemas for each named member, for any other member, and for the names.
fn member_lists<'a>(nodes: &[Node<'a>]) -> impl Iterator<Item = Vec<Node<'a>>> {
    let all = move |keyword| nodes.iter().filter_map(move |node| node.get(keyword));
    let patterned = all("patternProperties").flat_map(Node::members).map(|(_, it)| it);
    let shared = Vec::from_iter(patterned.chain(all("unevaluatedProperties")));
    let others = shared.iter().copied().chain(all("additionalProperties")).collect();
    let names = BTreeSet::from_iter(all("properties").flat_map(Node::members).map(|(name, _)| name));
    let named = names.into_iter().map(move |name| {
        let own =
            |node: &Node<'a>| node.get("properties").and_then(|it| it.get(name)).or(node.get("additionalProperties"));
        nodes.iter().filter_map(own).chain(shared.iter().copied()).collect()
    });
    named.chain([others, all("propertyNames").collect()])
}

/// The subschemas for each position of a tuple, and for any other item.
fn item_lists<'a>(nodes: &[Node<'a>]) -> impl Iterator<Item = Vec<Node<'a>>> {
    let mut shared = Vec::new();
    let mut by_position = BTreeMap::<usize, Vec<_>>::new();
    for keyword in ["items", "prefixItems", "additionalItems", "unevaluatedItems", "contains"] {
        for own in nodes.iter().filter_map(|node| node.get(keyword)) {
            match own.value {
                Value::Array(_) => {
                    own.each().enumerate().for_each(|(at, it)| by_position.entry(at).or_default().push(it))
                }
                _ => shared.push(own),
            }
        }
    }
    by_position.into_values().chain([Vec::new()]).map(move |own| [own, shared.clone()].concat())
}
