//! Counts the steps of a check while it runs. `jsonschema` reads a value through traits, and each read pays here.
//!
//! Those traits have no context and no errors. So the count belongs to the thread, and a check that exceeds it ends
//! by unwinding. That calls no panic hook, and a validator keeps no state of a check.

use std::borrow::Cow;
use std::cell::Cell;
use std::fmt::Display;
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

use jsonschema::JsonType;
use jsonschema::json::{Array, Json, Node, NodeIdentity, Object, SerdeJson, cmp};
use serde_json::{Map, Number, Value};

use super::size::reading_steps;
use super::unique::are_unique;
use crate::budget::Exhausted;
use crate::limits::VALUE_STEPS_MAX;
use crate::mismatch::Mismatch;

/// `jsonschema` asks for the identity of a value when it remembers a verdict, which takes memory.
const IDENTITY_STEPS: usize = 12;

thread_local! {
    static SPENT: Cell<usize> = const { Cell::new(0) };
    static STEP_COSTS: Cell<StepCosts> = Cell::default();
}

/// The steps for work that follows a read, and that the meter cannot see.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct StepCosts {
    /// For the chain of subschemas that leads to a read.
    pub(super) read: usize,
    /// For the subschemas of an item or member that never read it.
    pub(super) child: usize,
    /// For the searches of `patternProperties` in one name, and the sum of their widths.
    pub(super) name: usize,
    pub(super) name_width: usize,
    /// For parsing one byte of a string, as `contentMediaType` does.
    pub(super) string_byte: usize,
    /// For the exact division of `multipleOf`.
    pub(super) number: usize,
}

/// The representation of JSON whose reads are counted.
pub(super) struct Metered;

/// A value, a part of it, or an iterator over its parts.
#[derive(Clone, Copy)]
pub(super) struct Counted<T>(pub(super) T);

/// Runs a check with a new count.
pub(super) fn run<T>(check: impl FnOnce() -> T) -> Result<T, Mismatch> {
    SPENT.set(0);
    catch_unwind(AssertUnwindSafe(check)).map_err(|cause| *cause.downcast().unwrap_or_else(|it| resume_unwind(it)))
}

pub(super) fn set_step_costs(step_costs: StepCosts) {
    STEP_COSTS.set(step_costs);
}

pub(super) fn spent() -> usize {
    SPENT.get()
}

/// Pays for one read with so many steps.
#[inline]
pub(super) fn spend(steps: usize) {
    let spent = steps.saturating_add(SPENT.get() + STEP_COSTS.get().read);
    if spent > VALUE_STEPS_MAX {
        stop(Exhausted(VALUE_STEPS_MAX));
    }
    SPENT.set(spent);
}

/// Makes [`run`] fail.
#[cold]
pub(super) fn stop(reason: impl Display) -> ! {
    resume_unwind(Box::new(Mismatch::new(reason)))
}

impl Json for Metered {
    type Node<'a> = Counted<&'a Value>;
    type PreparedKey = String;
    type StringBuffer = ();

    const KEYS_PER_LOOKUP: usize = SerdeJson::KEYS_PER_LOOKUP;
    const SORTED_MEMBERS: bool = SerdeJson::SORTED_MEMBERS;
    const ACYCLIC: bool = true;

    fn prepare_key(key: &str) -> String {
        key.to_owned()
    }

    fn with_string_node<T>(buffer: &mut (), text: &str, read: impl FnOnce(Self::Node<'_>) -> T) -> T {
        SerdeJson::with_string_node(buffer, text, |value| read(Counted(value)))
    }
}

impl<T: Copy> Counted<T> {
    fn read(&self) -> T {
        spend(1);
        self.0
    }
}

impl<'a> Node<'a, Metered> for Counted<&'a Value> {
    type Object = Counted<&'a Map<String, Value>>;
    type Array = Counted<&'a [Value]>;
    type Number = &'a Number;

    fn as_object(&self) -> Option<Self::Object> {
        Value::as_object(self.read()).map(Counted)
    }

    fn as_array(&self) -> Option<Self::Array> {
        Value::as_array(self.read()).map(|items| Counted(items.as_slice()))
    }

    fn as_string(&self) -> Option<Cow<'a, str>> {
        let bytes = self.0.as_str().map_or(0, str::len);
        spend(1 + bytes / 32 + bytes * STEP_COSTS.get().string_byte);
        self.0.as_str().map(Cow::Borrowed)
    }

    fn as_number(&self) -> Option<&'a Number> {
        spend(1 + STEP_COSTS.get().number);
        Value::as_number(self.0)
    }

    fn as_boolean(&self) -> Option<bool> {
        self.read().as_bool()
    }

    fn is_null(&self) -> bool {
        Value::is_null(self.read())
    }

    fn json_type(&self) -> JsonType {
        JsonType::from(self.read())
    }

    fn equals_value(&self, expected: &Value) -> bool {
        spend(reading_steps(expected));
        cmp::equal(self.0, expected)
    }

    fn to_value(&self) -> Cow<'a, Value> {
        Cow::Borrowed(self.read())
    }

    fn identity(&self) -> Option<NodeIdentity> {
        spend(IDENTITY_STEPS);
        Some(NodeIdentity::new(std::ptr::from_ref(self.0).addr()))
    }
}

impl<'a> Object<'a, Metered> for Counted<&'a Map<String, Value>> {
    type Node = Counted<&'a Value>;
    type MemberName = &'a str;
    type MembersIter = Counted<serde_json::map::Iter<'a>>;

    fn len(&self) -> usize {
        Map::len(self.0)
    }

    fn get(&self, name: &String) -> Option<Self::Node> {
        spend(2 + name.len() / 32);
        let value = Map::get(self.0, name)?;
        spend(STEP_COSTS.get().child);
        Some(Counted(value))
    }

    fn members(&self) -> Self::MembersIter {
        Counted(self.0.iter())
    }
}

impl<'a> Iterator for Counted<serde_json::map::Iter<'a>> {
    type Item = (&'a str, Counted<&'a Value>);

    fn next(&mut self) -> Option<Self::Item> {
        let (name, value) = self.0.next()?;
        let step_costs = STEP_COSTS.get();
        spend(
            2 + step_costs.child
                + step_costs.name
                + name.len() / 32
                + name.len().saturating_mul(step_costs.name_width) / 4,
        );
        Some((name, Counted(value)))
    }
}

impl<'a> Array<'a, Metered> for Counted<&'a [Value]> {
    type Node = Counted<&'a Value>;
    type ElementsIter = Counted<std::slice::Iter<'a, Value>>;

    fn len(&self) -> usize {
        // `unevaluatedItems` makes a mark for each item.
        spend(self.0.len() / 256);
        self.0.len()
    }

    fn elements(&self) -> Self::ElementsIter {
        Counted(self.0.iter())
    }

    fn is_unique(&self) -> bool {
        spend(6 * self.0.iter().map(reading_steps).sum::<usize>());
        are_unique(self.0)
    }
}

impl<'a> Iterator for Counted<std::slice::Iter<'a, Value>> {
    type Item = Counted<&'a Value>;

    fn next(&mut self) -> Option<Self::Item> {
        let item = self.0.next()?;
        spend(1 + STEP_COSTS.get().child);
        Some(Counted(item))
    }
}
