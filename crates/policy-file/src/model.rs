//! Reads and checks the model file.

use std::collections::BTreeMap;

use casbin::{DefaultModel, Model as _};

use crate::matcher::Matcher;
use crate::patterns::Patterns;
use crate::source::{PolicyFileError, Source, shown};
use crate::syntax::{continued, without_comment};

const SECTIONS: [(&str, char); 5] = [
    ("request_definition", 'r'),
    ("policy_definition", 'p'),
    ("role_definition", 'g'),
    ("policy_effect", 'e'),
    ("matchers", 'm'),
];
/// The crate `casbin` panics on any other effect, and on other spaces.
const EFFECTS: [&str; 4] = [
    "some(where (p.eft == allow))",
    "some(where (p.eft == allow)) && !some(where (p.eft == deny))",
    "!some(where (p.eft == deny))",
    "priority(p.eft) || deny",
];

/// The names that a model defines.
pub(crate) struct Definitions {
    pub(crate) request: Vec<String>,
    pub(crate) policy: Vec<String>,
    /// `g`, `g2` and so on.
    pub(crate) roles: Vec<String>,
}

impl Definitions {
    pub(crate) fn column(&self, name: &str) -> Option<usize> {
        self.policy.iter().position(|column| column == name)
    }
}

pub(crate) struct Model {
    pub(crate) definitions: Definitions,
    effect: &'static str,
    pub(crate) matcher: Matcher,
    pub(crate) matcher_line: usize,
}

impl Model {
    pub(crate) fn read(source: &Source, patterns: &mut Patterns) -> Result<Self, PolicyFileError> {
        let entries = entries(source)?;
        let entry = |key: char| {
            let section = SECTIONS.iter().find(|(_, letter)| *letter == key).map_or("", |(section, _)| section);
            let missing = || source.invalid(None, format!("the model has no `{key} = …` under `[{section}]`: add it"));
            entries.get(&key.to_string()).map(|(line, value)| (*line, value.as_str())).ok_or_else(missing)
        };
        let invalid = |line| move |reason| source.invalid(Some(line), reason);
        let (line, value) = entry('r')?;
        let request = request(value).map_err(invalid(line))?;
        let (line, value) = entry('p')?;
        let policy = policy(value).map_err(invalid(line))?;
        let mut roles = Vec::new();
        for (kind, (line, value)) in entries.iter().filter(|(key, _)| key.starts_with('g')) {
            if without_spaces(value) != "_,_" {
                return Err(
                    source.invalid(Some(*line), "roles with a domain or condition are not supported: use `_, _`")
                );
            }
            roles.push(kind.clone());
        }
        let (line, value) = entry('e')?;
        let effect = effect(value).map_err(invalid(line))?;
        let definitions = Definitions { request, policy, roles };
        let (matcher_line, value) = entry('m')?;
        let matcher = Matcher::new(value, &definitions, patterns).map_err(invalid(matcher_line))?;
        Ok(Self { definitions, effect, matcher, matcher_line })
    }

    /// The model for the crate `casbin`, without rules.
    pub(crate) fn for_casbin(&self) -> DefaultModel {
        let mut model = DefaultModel::default();
        model.add_def("r", "r", &self.definitions.request.join(","));
        model.add_def("p", "p", &self.definitions.policy.join(","));
        model.add_def("g", "g", "_, _, _");
        model.add_def("e", "e", self.effect);
        model.add_def("m", "m", &self.matcher.expression);
        model
    }
}

/// The line and the value of each key.
fn entries(source: &Source) -> Result<BTreeMap<String, (usize, String)>, PolicyFileError> {
    let mut entries = BTreeMap::new();
    let mut letter = None;
    let mut lines = source.lines().map(|(number, line)| (number, without_comment(line)));
    while let Some((number, line)) = lines.next() {
        if line.is_empty() {
            continue;
        }
        if let Some(name) = line.strip_prefix('[').and_then(|line| line.strip_suffix(']')) {
            let unknown = || source.invalid(Some(number), format!("`[{}]` is not a section of a model", shown(name)));
            letter = Some(SECTIONS.iter().find(|(section, _)| *section == name).ok_or_else(unknown)?.1);
            continue;
        }
        let whole = continued(line, " ", &mut lines);
        let is_key = |key: &str| {
            letter.and_then(|letter| key.strip_prefix(letter)).is_some_and(|n| n.bytes().all(|b| b.is_ascii_digit()))
        };
        let Some((key, value)) = whole.split_once('=').filter(|(key, _)| is_key(key.trim())) else {
            let expected = letter.map_or("[request_definition]".to_owned(), |letter| format!("{letter} = …"));
            return Err(source.invalid(Some(number), format!("expected `{expected}`, found `{}`", shown(line))));
        };
        entries.insert(key.trim().to_owned(), (number, value.trim().to_owned()));
    }
    Ok(entries)
}

fn fields(value: &str) -> Result<Vec<String>, String> {
    let field = |name: &str| match !name.is_empty() && name.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'_') {
        true => Ok(name.to_owned()),
        false => Err(format!("`{}` is not a name for a field: use letters, digits and `_`", shown(name))),
    };
    value.split(',').map(str::trim).map(field).collect()
}

fn request(value: &str) -> Result<Vec<String>, String> {
    let fields = fields(value)?;
    match fields.len() {
        3 => Ok(fields),
        count => Err(format!("a request has 3 fields, not {count}: write `r = sub, obj, act`")),
    }
}

fn policy(value: &str) -> Result<Vec<String>, String> {
    let fields = fields(value)?;
    match fields.iter().any(|field| field == "priority") {
        true => Err("the field `priority` is not supported: sort the policy's lines by it, and remove it".to_owned()),
        false => Ok(fields),
    }
}

fn effect(value: &str) -> Result<&'static str, String> {
    let known = EFFECTS.into_iter().find(|effect| without_spaces(effect) == without_spaces(value));
    known.ok_or_else(|| format!("the effect `{}` is not supported: use `{}`", shown(value), EFFECTS.join("` or `")))
}

fn without_spaces(text: &str) -> String {
    text.split_whitespace().collect()
}
