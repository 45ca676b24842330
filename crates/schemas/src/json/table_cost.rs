//! What `jsonschema` spends on tables of the properties of several subschemas.
//!
//! It follows references for them. So a large definition is paid again at each place that uses it.

use std::collections::BTreeMap;

use super::compile_cost::repeats_work;
use super::documents::Node;
use super::size::{children, reading_steps, text_bytes};
use super::types::values_of;
use crate::budget::{Budget, Exhausted};

/// The memory for one name in a table.
const NAME_STEPS: usize = 128;
/// A choice with fewer branches gets no table.
const BRANCHES_MIN: usize = 3;

/// What the branches of a choice say about one property.
#[derive(Default)]
struct PropertyUse {
    /// The branches that list its values, and the size of those lists.
    branch_count: usize,
    value_steps: usize,
    /// The size of the subschemas that it must not fit.
    negated_steps: usize,
}

/// Pays for the tables within a document. Returns the steps of those that only the first check makes.
pub(super) fn spend(node: Node<'_>, budget: &Budget) -> Result<usize, Exhausted> {
    let list = |keyword| node.get(keyword).filter(|it| it.value.is_array());
    let mut late_steps = 0;
    if list("allOf").is_some_and(|all| all.each().count() > 1) {
        let names: usize = node.parts(|steps| budget.spend(steps))?.into_iter().map(name_count).sum();
        // Each name is searched among the earlier ones.
        late_steps = names.saturating_mul(NAME_STEPS + names / 8);
        budget.spend(late_steps)?;
    }

    for branches in ["anyOf", "oneOf"].into_iter().filter_map(list).filter(|it| it.each().count() >= BRANCHES_MIN) {
        spend_on_choice(branches, budget)?;
    }
    if node.value.as_object().is_some_and(repeats_work) {
        spend_on_evaluated(node, budget)?;
    }
    children(node.value).try_fold(late_steps, |steps, inner| Ok(steps + spend(node.within(inner), budget)?))
}

/// A long name counts as several.
fn name_count(schema: Node<'_>) -> usize {
    let properties = &schema.value["properties"];
    let required = schema.value.get("required").map_or(0, reading_steps);
    properties.as_object().map_or(0, |members| members.len()) + text_bytes(properties) / NAME_STEPS + required
}

fn spend_on_evaluated(schema: Node<'_>, budget: &Budget) -> Result<(), Exhausted> {
    budget.spend(schema.lookup_steps() + 32 * name_count(schema))?;
    schema.in_place().try_for_each(|inner| spend_on_evaluated(inner, budget))
}

/// The table has each listed value of one property, with all branches that list no values for this property.
fn spend_on_choice(branches: Node<'_>, budget: &Budget) -> Result<(), Exhausted> {
    let mut by_name = BTreeMap::<&str, PropertyUse>::new();
    let pay = |steps| budget.spend(steps);
    for branch in branches.each() {
        for part in branch.parts(pay)? {
            pay(8 * name_count(part))?;
            for (name, property) in part.get("properties").into_iter().flat_map(Node::members) {
                let listed = by_name.entry(name).or_default();
                let parts = property.parts(pay)?;
                let values = parts.iter().filter_map(|it| values_of(*it)).flatten();
                let value_steps: usize = values.map(reading_steps).sum();
                let negated_steps: usize = parts.iter().filter_map(|it| it.value.get("not")).map(reading_steps).sum();
                pay(value_steps + negated_steps)?;
                listed.branch_count += usize::from(value_steps > 0);
                listed.value_steps += value_steps;
                listed.negated_steps += negated_steps;
            }
        }
    }

    let count = branches.each().count();
    let table_steps = |listed: &PropertyUse| {
        let open = count.saturating_sub(listed.branch_count) * (8 + listed.negated_steps / 8);
        (listed.value_steps + listed.negated_steps).saturating_mul(NAME_STEPS + open)
    };
    pay(by_name.len() * count / 2)?;
    pay(by_name.values().filter(|it| it.branch_count > 1).map(table_steps).max().unwrap_or(0))
}
