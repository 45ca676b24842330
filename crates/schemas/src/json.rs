//! JSON Schemas. `jsonschema` validates values. `format` is only a note, as the specification has it.

mod checker;
mod compatibility;
mod compile_cost;
mod cost_estimate;
mod documents;
mod encode;
mod in_place;
mod leniency;
mod meter;
mod pattern;
mod pattern_cost;
mod size;
mod table_cost;
#[cfg(test)]
mod tests;
mod types;
mod unique;
mod value_schemas;
mod weight;
mod work;

use jsonschema::ValidationError;
use jsonschema::error::ValidationErrorKind;
use serde::de::IgnoredAny;
use serde_json::Value;

use self::checker::Checker;
use self::cost_estimate::CostEstimate;
use self::documents::Documents;
use self::in_place::InPlaceChecker;
use self::value_schemas::ValueSchemas;
use crate::budget::Budget;
use crate::bundle::Import;
use crate::data_type::{DataType, NamedTypes, TypeWalk};
use crate::input::Items;
use crate::language::Forms;
use crate::limits::JSON_BYTES_MAX;
use crate::mismatch::{InvalidSchema, Mismatch};
use crate::row::Cell;

/// With more steps for tables, the first check can take long.
const QUICK_LATE_STEPS_MAX: usize = 1_000_000;
/// `jsonschema` compiles up to 16 targets of `$ref` within each other, and each can be 100 deep. That takes more than
/// the stack of a server's thread. Only the part that is used takes memory.
const COMPILER_STACK_BYTES: usize = 32 * 1024 * 1024;

#[derive(Debug)]
pub(crate) struct JsonSchema {
    documents: Documents,
    checker: Checker,
    in_place: Option<InPlaceChecker>,
    /// The deepest nesting of a value. A deeper one could overflow the stack in its check.
    depth_max: usize,
    pub(crate) pattern_bytes: usize,
    pub(crate) named_types: NamedTypes,
}

impl JsonSchema {
    pub(crate) fn compile(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<Self, InvalidSchema> {
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(COMPILER_STACK_BYTES);
            let compiling =
                thread.spawn_scoped(scope, || Self::build(text, imports, budget)).expect("a thread can be started");
            compiling.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    fn build(text: &str, imports: &[Import<'_>], budget: &Budget) -> Result<Self, InvalidSchema> {
        let (documents, applied) = Documents::parse(text, imports, budget)?;
        let estimate = CostEstimate::of(documents.roots(), budget)?;
        let depth_max = work::depth_max(estimate.chain_length(applied.height))?;
        // A schema that gets this error is not compiled, so the two costs do not add up.
        Budget::new(budget.steps_max).spend(compile_cost::error_bytes(documents.root().value, 0))?;
        let late_steps = documents.roots().map(|root| table_cost::spend(root, budget)).sum::<Result<usize, _>>()?;
        if !imports.is_empty() || estimate.may_compile_twice() {
            let dry_run = compile_cost::dry_run(&documents, &estimate, budget);
            budget.check()?;
            // The text of the error would show the changes of the dry run.
            dry_run.map_err(|error| {
                InvalidSchema::new(at_its_field(Mismatch::new(error.masked_with("the value")), &error))
            })?;
        }

        let is_quick = late_steps <= QUICK_LATE_STEPS_MAX
            && !estimate.backtracks()
            && !estimate.has_unknown_references()
            && weight::is_quick(documents.root(), &estimate, budget);
        let built = if is_quick {
            Checker::quick(&documents, &estimate)
        } else {
            Checker::costly(&documents, &estimate, estimate.step_costs(applied))
        };
        let checker = built.map_err(|error| InvalidSchema::new(at_its_field(Mismatch::new(&error), &error)))?;
        let in_place = is_quick.then(|| InPlaceChecker::of(&documents, &estimate)).flatten();
        Ok(Self {
            documents,
            checker,
            in_place,
            depth_max,
            pattern_bytes: estimate.pattern_bytes(),
            named_types: NamedTypes::Decoded,
        })
    }

    pub(crate) fn is_costly(&self) -> bool {
        matches!(self.checker, Checker::Costly(_))
    }

    /// How often it was compiled. Each time takes memory.
    pub(crate) fn checker_count(&self) -> usize {
        1 + usize::from(self.in_place.is_some())
    }

    pub(crate) fn forms(&self, text: &str) -> Forms {
        let mut canonical = Vec::new();
        if let Ok(cell) = Cell::parse(text) {
            cell.write(&mut canonical);
        }
        let canonical = String::from_utf8_lossy(&canonical).into_owned();
        Forms { stored: text.to_owned(), canonical, normalized: self.documents.root().value.to_string() }
    }

    pub(crate) fn data_type(&self, budget: &Budget) -> DataType {
        ValueSchemas::of([self.documents.root()], budget).data_type(self.named_types, &mut TypeWalk::new())
    }

    pub(crate) fn title(&self) -> &str {
        self.documents.root().value["title"].as_str().unwrap_or_default()
    }

    pub(crate) fn check(&self, text: &[u8]) -> Result<(), Mismatch> {
        if self.in_place.as_ref().is_some_and(|checker| checker.accepts(text, self.depth_max)) {
            return Ok(());
        }
        work::check_long_text(text)?;
        let value: Value = serde_json::from_slice(text).map_err(Mismatch::no_json)?;
        if work::repeats_name(text, &value) {
            return Err(Mismatch::new("an object has two members with the same name, or a reserved name"));
        }
        work::check_size(&value, 0, self.depth_max, &mut Items::default())?;
        if self.checker.is_valid(&value)? {
            return Ok(());
        }

        if work::is_searchable(self.documents.root(), &value)
            && let Some(fault) = self.checker.fault(&value)
        {
            return Err(mismatch(&fault));
        }
        Err(Mismatch::new("it does not fit"))
    }

    /// The value as it is, on one line.
    pub(crate) fn decode(value: &[u8]) -> Result<Vec<u8>, Mismatch> {
        if value.len() > JSON_BYTES_MAX {
            return Err(Mismatch::too_much_json());
        }
        serde_json::from_slice::<IgnoredAny>(value).map_err(Mismatch::no_json)?;
        // In valid JSON, a line break can only be a blank between tokens.
        Ok(value.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect())
    }
}

fn mismatch(error: &ValidationError<'_>) -> Mismatch {
    let mismatch = match error.kind() {
        ValidationErrorKind::Required { property: Value::String(name) } => {
            Mismatch::new("it is required, and missing").within(name)
        }
        ValidationErrorKind::AdditionalProperties { unexpected } if let Some(name) = unexpected.first() => {
            Mismatch::new("the schema has no such field").within(name)
        }
        _ => Mismatch::new(error.masked_with("the value")),
    };
    at_its_field(mismatch, error)
}

fn at_its_field(mismatch: Mismatch, error: &ValidationError<'_>) -> Mismatch {
    let names = error.instance_path().as_str().rsplit('/').filter(|name| !name.is_empty());
    names.fold(mismatch, |mismatch, name| mismatch.within(name.replace("~1", "/").replace("~0", "~")))
}
