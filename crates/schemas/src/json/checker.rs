//! The validator of a schema. Only a costly schema pays for a meter.

use std::sync::Arc;

use jsonschema::json::Json;
use jsonschema::{Draft, Retrieve, ValidationError, ValidationOptions, Validator};
use serde_json::Value;

use super::cost_estimate::CostEstimate;
use super::documents::Documents;
use super::meter::{self, Counted, Metered, StepCosts};
use super::pattern::{self, Pattern};
use super::pattern_cost::PatternCost;
use super::size::children;
use super::unique::UniqueItems;
use crate::mismatch::Mismatch;

#[derive(Debug)]
pub(super) enum Checker {
    /// Each item of a value takes only a few steps.
    Quick(Validator),
    Costly(Costly),
}

#[derive(Debug)]
pub(super) struct Costly {
    validator: Validator<Metered>,
    step_costs: StepCosts,
    /// The patterns of `patternProperties` that backtrack.
    name_patterns: Vec<Arc<Pattern>>,
}

impl Checker {
    pub(super) fn quick(documents: &Documents, estimate: &CostEstimate) -> Result<Self, ValidationError<'static>> {
        let options = options(documents, estimate)
            .with_keyword("uniqueItems", |_, value, _| Ok(Box::new(UniqueItems(*value == true))));
        options.build(documents.root().value).map(Self::Quick)
    }

    pub(super) fn costly(
        documents: &Documents,
        estimate: &CostEstimate,
        step_costs: StepCosts,
    ) -> Result<Self, ValidationError<'static>> {
        let bytes_max = estimate.pattern_bytes_max();
        let patterns = estimate.by_text.clone();
        let options = options::<Metered>(documents, estimate).with_keyword("pattern", move |_, text, _| {
            // Only the patterns of the built-in meta-schemas are not listed, and those are simple.
            let unlisted = |text| Arc::new(Pattern::new(text, PatternCost::default(), bytes_max));
            let pattern = text.as_str().map(|text| patterns.get(text).map_or_else(|| unlisted(text), Arc::clone));
            let invalid = || ValidationError::custom(format!("{text} is not a \"regex\" of at most {bytes_max} bytes"));
            Ok(Box::new(pattern.filter(|pattern| pattern.compiles()).ok_or_else(invalid)?))
        });
        let validator = options.build(documents.root().value)?;
        Ok(Self::Costly(Costly { validator, step_costs, name_patterns: estimate.backtracking_name_patterns() }))
    }

    #[inline]
    pub(super) fn is_valid(&self, value: &Value) -> Result<bool, Mismatch> {
        match self {
            Self::Quick(validator) => Ok(validator.is_valid(value)),
            Self::Costly(costly) => costly.run(value, |validator| validator.is_valid(Counted(value))),
        }
    }

    /// `None` also if the search takes too many steps.
    pub(super) fn fault<'a>(&self, value: &'a Value) -> Option<ValidationError<'a>> {
        match self {
            Self::Quick(validator) => validator.validate(value).err(),
            Self::Costly(costly) => costly.run(value, |validator| validator.validate(Counted(value)).err()).ok()?,
        }
    }
}

impl Costly {
    fn run<T>(&self, value: &Value, check: impl FnOnce(&Validator<Metered>) -> T) -> Result<T, Mismatch> {
        meter::run(|| {
            meter::set_step_costs(self.step_costs);
            if !self.name_patterns.is_empty() {
                meter::set_step_costs(StepCosts {
                    name: self.step_costs.name + self.name_steps(value),
                    ..self.step_costs
                });
            }
            check(&self.validator)
        })
    }

    /// The most steps for one name. `jsonschema` searches names without the meter, so they are tried here first.
    fn name_steps(&self, value: &Value) -> usize {
        let own = value.as_object().into_iter().flatten().map(|(name, _)| {
            let before = meter::spent();
            let name = Value::from(name.as_str());
            for pattern in &self.name_patterns {
                pattern.matches(&name);
            }
            meter::spent() - before
        });
        own.chain(children(value).map(|inner| self.name_steps(inner))).max().unwrap_or(0)
    }
}

pub(super) fn options<F: Json>(
    documents: &Documents,
    estimate: &CostEstimate,
) -> ValidationOptions<'static, Arc<dyn Retrieve>, F> {
    let options = jsonschema::options_for()
        .should_validate_formats(false)
        .with_pattern_options(pattern::options(estimate.pattern_bytes_max()))
        .with_retriever(documents.clone());
    // Confluent's registry has the same default.
    if documents.root().get("$schema").is_none() { options.with_draft(Draft::Draft7) } else { options }
}
