//! A model and a policy that are loaded, and their decisions.

use std::collections::{BTreeSet, HashSet};
use std::fmt;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use casbin::{CoreApi, Enforcer, Model as _, NullAdapter};
use liftbridge_auth::Action;
use ring::digest;

use crate::cache::Cache;
use crate::lines::Lines;
use crate::model::Model;
use crate::patterns::{self, Patterns};
use crate::source::{PolicyFileError, Source};

const HASH_BYTES: usize = 6;

/// Where the two files are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PolicyPaths {
    /// Casbin's model.
    pub model: PathBuf,
    /// The rules, as CSV.
    pub policy: PathBuf,
}

/// The content of both files. It never changes: a reload loads a new one.
pub struct PolicyFile {
    enforcer: Enforcer,
    patterns: Arc<Patterns>,
    cache: Cache,
    named: BTreeSet<Action>,
    hash: String,
    warnings: Vec<String>,
}

impl PolicyFile {
    /// Reads and checks both files. Blocks, and needs no runtime.
    ///
    /// # Errors
    /// When a file cannot be read, has a mistake, or uses a part of Casbin that is not supported.
    pub fn load(paths: &PolicyPaths) -> Result<Self, PolicyFileError> {
        let mut patterns = Patterns::default();
        let model_source = Source::read(&paths.model)?;
        let model = Model::read(&model_source, &mut patterns)?;
        let policy_source = Source::read(&paths.policy)?;
        let Lines { rules, roles, warnings } = Lines::read(&policy_source, &model, &mut patterns)?;
        let texts = rules.iter().chain(&roles).flatten().chain(&model.matcher.texts);
        let named =
            texts.flat_map(|text| text.split(|c: char| !c.is_alphanumeric())).filter_map(Action::named).collect();
        if rules.is_empty() {
            // Casbin then evaluates the matcher once, with empty fields.
            for (function, _) in &model.matcher.pattern_columns {
                patterns.add(*function, "").map_err(|reason| policy_source.invalid(None, reason))?;
            }
        }
        let invalid = |reason: String| model_source.invalid(Some(model.matcher_line), reason);
        let enforcer = enforcer(&model, &rules, roles).map_err(invalid)?;
        let hash = hash([&model_source, &policy_source]);
        let file = Self { enforcer, patterns: Arc::new(patterns), cache: Cache::default(), named, hash, warnings };
        // A matcher that is no condition fails only when it is evaluated.
        match file.evaluate("", "", Action::Publish) {
            Some(_) => Ok(file),
            None => Err(invalid("the matcher is not a condition: compare its fields with `==`".to_owned())),
        }
    }

    /// What Casbin says about the request. An error in the evaluation is a denial.
    pub fn allows(&self, subject: &str, object: &str, action: Action) -> bool {
        self.cache.decision(subject, object, action, || self.evaluate(subject, object, action) == Some(true))
    }

    /// Whether the action's name is a word in the policy or in a text of the matcher. Comments do not count.
    pub fn names(&self, action: Action) -> bool {
        self.named.contains(&action)
    }

    /// A short hash of both files, in hex. The kind of line ends does not change it.
    pub fn hash(&self) -> &str {
        &self.hash
    }

    /// Lines that probably do not mean what their author meant, or that Go read differently.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }

    fn evaluate(&self, subject: &str, object: &str, action: Action) -> Option<bool> {
        self.patterns.during(|| self.enforcer.enforce(vec![subject, object, action.name()]).ok())
    }
}

impl fmt::Debug for PolicyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("PolicyFile").field("hash", &self.hash).finish_non_exhaustive()
    }
}

fn enforcer(model: &Model, rules: &[Vec<String>], roles: Vec<Vec<String>>) -> Result<Enforcer, String> {
    let mut filled = model.for_casbin();
    // The crate would move a repeated line to the end. With the effect `priority`, the first one counts.
    let mut seen = HashSet::new();
    for rule in rules.iter().filter(|rule| seen.insert(*rule)) {
        filled.add_policy("p", "p", rule.clone());
    }
    for role in roles {
        filled.add_policy("g", "g", role);
    }
    // The constructor is `async` only for adapters that do I/O.
    let created = pin!(Enforcer::new_raw(filled, NullAdapter)).poll(&mut Context::from_waker(Waker::noop()));
    let Poll::Ready(Ok(mut enforcer)) = created else {
        return Err("the matcher is not a valid expression: check its brackets and operators".to_owned());
    };
    enforcer.build_role_links().map_err(|error| error.to_string())?;
    patterns::register(&mut enforcer);
    Ok(enforcer)
}

fn hash(sources: [&Source; 2]) -> String {
    let mut context = digest::Context::new(&digest::SHA256);
    for source in sources {
        for (_, line) in source.lines() {
            context.update(line.as_bytes());
            context.update(b"\n");
        }
        context.update(b"\0");
    }
    context.finish().as_ref().iter().take(HASH_BYTES).map(|byte| format!("{byte:02x}")).collect()
}
