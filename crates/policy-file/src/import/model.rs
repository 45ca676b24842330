//! Recognises the Casbin models whose policies can become rules.

use std::collections::BTreeMap;

use thiserror::Error;

use crate::syntax::{continued, without_comment};

const ALLOWING: &str = "some(where(p.eft==allow))";
const DENYING: &str = "some(where(p.eft==allow))&&!some(where(p.eft==deny))";

/// What a model does with the lines of a policy.
#[derive(Debug, Default)]
pub struct ConvertibleModel {
    /// Whether a line has the effect as its fourth field.
    pub(super) has_effects: bool,
    /// Whether lines with the effect `deny` count.
    pub(super) has_denials: bool,
    pub(super) has_roles: bool,
    /// Whether a `*` in an object is the wildcard of `keyMatch`.
    pub(super) has_wildcards: bool,
    /// The users that match every line.
    pub(super) roots: Vec<String>,
}

/// Why the policies of a model cannot become rules.
#[derive(Debug, Error)]
#[allow(missing_docs, reason = "the messages describe the variants")]
pub enum ModelError {
    #[error("the model has no `{key} = …`")]
    Missing { key: &'static str },
    #[error("line {line} cannot be converted: possible is {known}")]
    Unknown { line: usize, known: &'static str },
    #[error("line {line} has no `=`: is this the model?")]
    NoEntry { line: usize },
}

impl ConvertibleModel {
    /// Reads the text of a model file.
    pub fn read(text: &str) -> Result<Self, ModelError> {
        let entries = entries(text)?;
        let entry = |key: &'static str| entries.get(key).ok_or(ModelError::Missing { key });
        let unknown = |line: &usize, known| ModelError::Unknown { line: *line, known };
        let (line, request) = entry("r")?;
        let [user, object, action] = request.split(',').collect::<Vec<_>>()[..] else {
            return Err(unknown(line, "`r = sub, obj, act`"));
        };
        let (line, policy) = entry("p")?;
        let has_effects = *policy == format!("{request},eft");
        if !has_effects && policy != request {
            return Err(unknown(line, "`p` with the fields of `r`, and `eft` behind them"));
        }
        let (line, effect) = entry("e")?;
        if ![ALLOWING, DENYING].contains(&effect.as_str()) {
            return Err(unknown(line, "`some(where (p.eft == allow))`, also with `&& !some(where (p.eft == deny))`"));
        }
        let mut model = Self { has_effects, has_denials: has_effects && effect == DENYING, ..Self::default() };
        let (line, matcher) = entry("m")?;
        let known = "`r.sub == p.sub` or `g(r.sub, p.sub)`, `&& r.obj == p.obj` or `&& keyMatch(r.obj, p.obj)`, \
                     `&& r.act == p.act`, and then `|| r.sub == \"NAME\"`";
        model.read_matcher(matcher, [user, object, action]).ok_or_else(|| unknown(line, known))?;
        match entries.get("g") {
            Some((line, roles)) if model.has_roles && roles != "_,_" => Err(unknown(line, "`g = _, _`")),
            None if model.has_roles => Err(ModelError::Missing { key: "g" }),
            _ => Ok(model),
        }
    }

    fn read_matcher(&mut self, matcher: &str, [user, object, action]: [&str; 3]) -> Option<()> {
        let root = |text: &str| {
            let quoted = text.strip_prefix(&format!("r.{user}=="))?;
            let name = ['"', '\''].into_iter().find_map(|quote| quoted.strip_prefix(quote)?.strip_suffix(quote))?;
            (!name.contains(['"', '\'', '\\'])).then(|| name.to_owned())
        };
        self.roots = matcher.split("||").filter_map(root).collect();
        let [main] = matcher.split("||").filter(|it| root(it).is_none()).collect::<Vec<_>>()[..] else { return None };
        let main = main.strip_prefix('(').and_then(|main| main.strip_suffix(')')).unwrap_or(main);
        let terms: Vec<&str> = main.split("&&").collect();
        let has = |term: String| terms.contains(&term.as_str());
        let is_equal = |field: &str| has(format!("r.{field}==p.{field}")) || has(format!("p.{field}==r.{field}"));
        self.has_roles = has(format!("g(r.{user},p.{user})"));
        self.has_wildcards = has(format!("keyMatch(r.{object},p.{object})"));
        let is_known = (self.has_roles || is_equal(user)) && (self.has_wildcards || is_equal(object));
        (terms.len() == 3 && is_known && is_equal(action)).then_some(())
    }
}

/// The line and the value of each key. Values keep their blanks only between quotes.
fn entries(text: &str) -> Result<BTreeMap<String, (usize, String)>, ModelError> {
    let mut entries = BTreeMap::new();
    let mut lines = (1..).zip(text.lines().map(without_comment));
    while let Some((number, line)) = lines.next() {
        if line.is_empty() || line.starts_with('[') {
            continue;
        }
        let mut whole = continued(line, "", &mut lines);
        let mut is_quoted = false;
        whole.retain(|character| {
            is_quoted ^= matches!(character, '"' | '\'');
            is_quoted || !character.is_whitespace()
        });
        let (key, value) = whole.split_once('=').ok_or(ModelError::NoEntry { line: number })?;
        entries.insert(key.to_owned(), (number, value.to_owned()));
    }
    Ok(entries)
}
