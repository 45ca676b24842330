//! Reads and checks the lines of the policy file.

use crate::model::Model;
use crate::patterns::{Function, Patterns};
use crate::source::{PolicyFileError, Source, shown};
use crate::syntax::{self, BadQuote, Field};

const WARNINGS_MAX: usize = 100;

/// The content of a policy file.
#[derive(Default)]
pub(crate) struct Lines {
    /// The fields of each `p` line.
    pub(crate) rules: Vec<Vec<String>>,
    /// The member, the role and the kind of each `g` line.
    pub(crate) roles: Vec<Vec<String>>,
    pub(crate) warnings: Vec<String>,
}

impl Lines {
    pub(crate) fn read(source: &Source, model: &Model, patterns: &mut Patterns) -> Result<Self, PolicyFileError> {
        let mut lines = Self::default();
        let mut warning_count = 0;
        for (number, line) in source.lines().filter(|(_, line)| !line.is_empty() && !line.starts_with('#')) {
            let mut warn = |text: String| {
                warning_count += 1;
                (warning_count <= WARNINGS_MAX).then(|| format!("`{}`, line {number}: {text}", source.path.display()))
            };
            let warnings = lines.add(line, model, patterns).map_err(|reason| source.invalid(Some(number), reason))?;
            lines.warnings.extend(warnings.into_iter().filter_map(&mut warn));
        }
        if warning_count > WARNINGS_MAX {
            lines.warnings.push(format!("`{}`: {} more warnings", source.path.display(), warning_count - WARNINGS_MAX));
        }
        Ok(lines)
    }

    /// Returns the warnings about the line.
    fn add(&mut self, line: &str, model: &Model, patterns: &mut Patterns) -> Result<Vec<String>, String> {
        let mut warnings = Vec::new();
        let mut fields = fields(line, &mut warnings)?;
        let kind = fields.remove(0);
        let definitions = &model.definitions;
        let expected = match kind.as_str() {
            "p" => definitions.policy.join(", "),
            _ if definitions.roles.contains(&kind) => "member, role".to_owned(),
            _ => {
                let kinds: String = definitions.roles.iter().map(|kind| format!(" or `{kind},`")).collect();
                return Err(format!("the model has no lines of the kind `{}`: begin with `p,`{kinds}", shown(&kind)));
            }
        };
        let (count, expected_count) = (fields.len(), expected.split(',').count());
        if count != expected_count {
            return Err(format!("`{kind}` needs {expected_count} fields, not {count}: write `{kind}, {expected}`"));
        }
        if kind != "p" {
            fields.push(kind);
            self.roles.push(fields);
            return Ok(warnings);
        }
        for &(function, column) in &model.matcher.pattern_columns {
            let pattern = &fields[column];
            patterns.add(function, pattern)?;
            if function == Function::Key && pattern.split_once('*').is_some_and(|(_, rest)| !rest.is_empty()) {
                warnings.push(format!("`keyMatch` ignores the text after the first `*` of `{}`", shown(pattern)));
            }
        }
        let effect = definitions.column("eft").map(|column| fields[column].as_str());
        if let Some(effect) = effect.filter(|effect| !["allow", "deny"].contains(effect)) {
            warnings.push(format!("the line has no effect, because `{}` is not `allow` or `deny`", shown(effect)));
        }
        self.rules.push(fields);
        Ok(warnings)
    }
}

/// The fields of a line, without the spaces before commas. There is at least one.
fn fields(line: &str, warnings: &mut Vec<String>) -> Result<Vec<String>, &'static str> {
    let text = |field| match field {
        Ok(Field::Plain(raw)) => {
            let field = raw.trim_end();
            if field != raw {
                warnings.push(format!(
                    "the space after `{}` is ignored; the Go server kept it and never matched this line",
                    shown(field)
                ));
            }
            Ok(field.to_owned())
        }
        Ok(Field::Quoted(field)) => {
            if field != field.trim() {
                warnings.push(format!("the spaces within the quotes are part of the name `{}`", shown(&field)));
            }
            Ok(field)
        }
        Err(BadQuote::Unclosed) => Err("a field has no closing quote"),
        Err(BadQuote::InPlainField) => Err("a field contains a quote: put the field in quotes, and double that quote"),
        Err(BadQuote::BeforeText) => Err("a comma must follow the closing quote of a field"),
    };
    syntax::fields(line).map(text).collect()
}
