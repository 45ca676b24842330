//! The keyword `pattern` for a metered check.

use std::sync::{Arc, OnceLock};

use jsonschema::error::ValidationErrorKind;
use jsonschema::{Draft, FancyRegex, Keyword, PatternOptions, ValidationError, Validator};
use serde_json::{Value, json};

use super::meter::{self, Counted, Metered};
use super::pattern_cost::PatternCost;

/// The bound of one search. The engine without backtracking has no look-ahead, which schemas use.
pub(super) const BACKTRACKS_MAX: usize = 100_000;
/// The engine does not tell how often it has backtracked. So a search pays for a low limit, and for the next one
/// only if that was not enough.
const BACKTRACK_LIMITS: [usize; 5] = [32, 128, 1024, 16_384, BACKTRACKS_MAX];

#[derive(Debug)]
pub(super) struct Pattern {
    text: String,
    pub(super) cost: PatternCost,
    bytes_max: usize,
    /// One for each of the limits. `None` = the pattern is invalid.
    engines: [OnceLock<Option<Validator>>; BACKTRACK_LIMITS.len()],
}

impl Pattern {
    pub(super) fn new(text: &str, cost: PatternCost, bytes_max: usize) -> Self {
        Self { text: text.to_owned(), cost, bytes_max, engines: Default::default() }
    }

    pub(super) fn compiles(&self) -> bool {
        self.engine(0).is_some()
    }

    /// Searches within a metered check. A value that is no string matches.
    pub(super) fn matches(&self, value: &Value) -> bool {
        meter::spend(1);
        let Some(text) = value.as_str() else { return true };
        for (level, limit) in BACKTRACK_LIMITS.into_iter().enumerate() {
            meter::spend(self.cost.search_steps(text.len(), limit));
            let Some(engine) = self.engine(level) else { return false };
            if !self.cost.backtracks {
                return engine.is_valid(value);
            }
            match engine.validate(value) {
                Err(error) if matches!(error.kind(), ValidationErrorKind::BacktrackLimitExceeded { .. }) => {}
                verdict => return verdict.is_ok(),
            }
        }
        meter::stop(format_args!("a pattern backtracks more than {BACKTRACKS_MAX} times"))
    }

    fn engine(&self, level: usize) -> Option<&Validator> {
        let build = || {
            let patterns = options(self.bytes_max).backtrack_limit(BACKTRACK_LIMITS[level]);
            let options = jsonschema::options().with_draft(Draft::Draft7).with_pattern_options(patterns);
            options.build(&json!({"pattern": self.text})).ok()
        };
        self.engines[level].get_or_init(build).as_ref()
    }
}

impl<'i> Keyword<'i, Metered> for Arc<Pattern> {
    fn validate(&self, value: Counted<&'i Value>) -> Result<(), ValidationError<'i>> {
        if !self.matches(value.0) {
            return Err(ValidationError::custom(format!("the value does not match \"{}\"", self.text)));
        }
        Ok(())
    }

    fn is_valid(&self, value: Counted<&'i Value>) -> bool {
        self.matches(value.0)
    }
}

/// The cache of a search grows with the texts, so it has a share of the memory too.
pub(super) fn options(bytes_max: usize) -> PatternOptions<FancyRegex> {
    PatternOptions::fancy_regex().backtrack_limit(BACKTRACKS_MAX).size_limit(bytes_max).dfa_size_limit(2 * bytes_max)
}
