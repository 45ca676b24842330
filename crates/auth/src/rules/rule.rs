//! One rule: for whom it is, whether it allows or denies, which actions, and on which resources.

use std::fmt;
use std::str::FromStr;
use std::sync::Arc;

use liftbridge_types::{NAME_BYTES_MAX, SCHEMA_SUBJECT_BYTES_MAX, StreamName, Subject};

use super::action::ActionSet;
use super::invalid::{InvalidRule, check_name};
use super::resource::{Kind, Resource};
use super::subjects;

/// A token of a subject that stands for something else for each client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Placeholder {
    /// `{user}` is the name with which the client has logged in.
    User,
    /// `{client}` is the id that an MQTT client has chosen.
    Client,
}

impl Placeholder {
    /// All of them.
    pub const ALL: [Self; 2] = [Self::User, Self::Client];

    /// How a rule writes it.
    pub fn token(self) -> &'static str {
        match self {
            Self::User => "{user}",
            Self::Client => "{client}",
        }
    }
}

/// The clients that a rule is for.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Target {
    /// The client with this name, whatever its source.
    User(Arc<str>),
    /// The members of this role.
    Role(Arc<str>),
    /// Every client that has a name.
    Everybody,
    /// Every client without a name.
    Anonymous,
}

/// Reads a user's name, `role:NAME`, or one of the two words. `user:NAME` is for names that look like the others.
impl FromStr for Target {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Self, InvalidRule> {
        Ok(match (text, text.split_once(':')) {
            ("everybody", _) => Self::Everybody,
            ("anonymous", _) => Self::Anonymous,
            (_, Some(("role", name))) => Self::Role(check_name(name)?),
            (_, Some(("user", name))) | (name, _) => Self::User(check_name(name)?),
        })
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::User(name) if name.parse().as_ref() == Ok(self) => f.write_str(name),
            Self::User(name) => write!(f, "user:{name}"),
            Self::Role(name) => write!(f, "role:{name}"),
            Self::Everybody => f.write_str("everybody"),
            Self::Anonymous => f.write_str("anonymous"),
        }
    }
}

/// One name, or all names with one beginning.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Named {
    /// This name. For subjects, it may have the wildcards of NATS.
    Name(Arc<str>),
    /// All names that begin like this.
    Prefix(Arc<str>),
}

impl Named {
    /// One of its names. A prefix is valid if it begins a valid name.
    fn example(&self) -> String {
        match self {
            Self::Prefix(prefix) if prefix.len() < NAME_BYTES_MAX => format!("{prefix}x"),
            Self::Name(name) | Self::Prefix(name) => name.to_string(),
        }
    }
}

/// A name with a `*` is left out, because its rule could not be told from that of a prefix.
fn is_subject_of_schemas(name: &str) -> bool {
    (1..=SCHEMA_SUBJECT_BYTES_MAX).contains(&name.len()) && !name.contains(|it: char| it.is_control() || it == '*')
}

/// The resources of a rule.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Scope {
    /// Streams.
    Stream(Named),
    /// Consumer groups.
    Group(Named),
    /// Subjects.
    Subject(Named),
    /// The cluster as a whole.
    Cluster,
}

impl Scope {
    /// The resources with this name. A `*` at its end makes it a prefix. In a subject, a `*` between dots is the
    /// wildcard of NATS, so `orders.*` is a name and `orders-*` is a prefix.
    ///
    /// # Errors
    /// When a `*` stands elsewhere.
    pub fn written(kind: Kind, text: &str) -> Result<Self, InvalidRule> {
        let has_only_tokens = || text.split('.').all(|token| token == "*" || !token.contains('*'));
        let named = match text.strip_suffix('*') {
            _ if !text.contains('*') || (kind == Kind::Subject && has_only_tokens()) => Named::Name(text.into()),
            Some(prefix) if !prefix.contains('*') => Named::Prefix(prefix.into()),
            _ => return Err(InvalidRule::InnerWildcard(text.to_owned())),
        };
        Ok(Self::new(kind, named))
    }

    /// These resources of a kind. The cluster has no names.
    pub fn new(kind: Kind, named: Named) -> Self {
        match kind {
            Kind::Stream => Self::Stream(named),
            Kind::Group => Self::Group(named),
            Kind::Subject => Self::Subject(named),
            Kind::Cluster => Self::Cluster,
        }
    }

    /// The kind of its resources.
    pub const fn kind(&self) -> Kind {
        match self {
            Self::Stream(_) => Kind::Stream,
            Self::Group(_) => Kind::Group,
            Self::Subject(_) => Kind::Subject,
            Self::Cluster => Kind::Cluster,
        }
    }

    /// The names of its resources. `None` for the cluster.
    pub const fn named(&self) -> Option<&Named> {
        match self {
            Self::Stream(named) | Self::Group(named) | Self::Subject(named) => Some(named),
            Self::Cluster => None,
        }
    }

    /// Whether it has a name that only a subject of schemas can have, such as `shop/money.proto`. Those subjects count
    /// as streams in rules.
    pub fn fits_only_schemas(&self) -> bool {
        matches!(self, Self::Stream(named) if StreamName::new(&named.example()).is_err())
    }

    fn check(&self) -> Result<(), InvalidRule> {
        let Some(named) = self.named() else { return Ok(()) };
        let (Named::Name(name) | Named::Prefix(name)) = named;
        if self.kind() == Kind::Stream && is_subject_of_schemas(name) {
            return Ok(());
        }
        let example = named.example();
        check_name(&example)?;
        match self {
            Self::Stream(_) => StreamName::new(&example).map(drop).map_err(|error| InvalidRule::name(name, error)),
            Self::Subject(named) => match Subject::new(&example) {
                Ok(subject) if matches!(named, Named::Prefix(_)) && subject.has_wildcard() => {
                    Err(InvalidRule::name(name, "a prefix cannot have wildcards"))
                }
                Ok(subject) if subject.is_reachable() => Ok(()),
                _ => Err(InvalidRule::name(name, "it is no subject")),
            },
            Self::Group(_) | Self::Cluster => Ok(()),
        }
    }
}

impl fmt::Display for Scope {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.named() {
            None => f.write_str("cluster"),
            Some(Named::Name(name)) => write!(f, "{}:{name}", self.kind().name()),
            Some(Named::Prefix(prefix)) => write!(f, "{}:{prefix}*", self.kind().name()),
        }
    }
}

/// A rule. Rules sort by their target first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Rule {
    /// The clients that it is for.
    pub target: Target,
    /// Its resources.
    pub scope: Scope,
    /// Whether it denies. One such rule wins over all that allow.
    pub denies: bool,
    /// Its actions.
    pub actions: ActionSet,
}

impl Rule {
    /// The same rule, if it is valid.
    ///
    /// # Errors
    /// When a name is not valid, or an action does not fit the resources.
    pub fn checked(self) -> Result<Self, InvalidRule> {
        if let Target::User(name) | Target::Role(name) = &self.target {
            check_name(name)?;
        }
        self.scope.check()?;
        let (kind, fitting) = (self.scope.kind(), self.actions.for_kind(self.scope.kind()));
        match self.actions.names().find(|name| !fitting.names().any(|it| it == *name)) {
            Some(action) => Err(InvalidRule::OtherKind { action, kind }),
            None if self.actions.is_empty() => Err(InvalidRule::NoAction),
            None => Ok(self),
        }
    }

    /// Whether its subject has the token `{user}`.
    pub fn has_user_token(&self) -> bool {
        self.has_placeholder(Placeholder::User)
    }

    /// Whether its subject has this token, as in `sensors.{user}.>`.
    pub fn has_placeholder(&self, placeholder: Placeholder) -> bool {
        let Scope::Subject(Named::Name(subject) | Named::Prefix(subject)) = &self.scope else { return false };
        subject.split('.').any(|token| token == placeholder.token())
    }

    /// The rule for one client. `None` if the client has no value for a token such as `{user}`.
    pub(super) fn filled_in<'a>(&self, value_of: impl Fn(Placeholder) -> Option<&'a str>) -> Option<Self> {
        let mut rule = self.clone();
        if let Scope::Subject(Named::Name(subject) | Named::Prefix(subject)) = &mut rule.scope {
            let mut filled = String::new();
            for token in subject.split('.') {
                match Placeholder::ALL.into_iter().find(|placeholder| placeholder.token() == token) {
                    Some(placeholder) => subjects::push_subject_token(&mut filled, value_of(placeholder)?),
                    None => filled.push_str(token),
                }
                filled.push('.');
            }
            filled.pop();
            *subject = filled.into();
        }
        Some(rule)
    }

    /// Whether the rule has a say about the resource. A subject with wildcards is allowed only as a whole, and denied
    /// if any part of it is.
    pub fn reaches(&self, resource: Resource<'_>) -> bool {
        match (&self.scope, self.scope.named()) {
            (scope, _) if scope.kind() != resource.kind => false,
            (Scope::Subject(named), _) if self.denies => subjects::overlaps(named, resource.name),
            (Scope::Subject(named), _) => subjects::covers(named, resource.name),
            _ if resource.is_hidden() && self.target == Target::Everybody && !self.denies => false,
            (_, Some(Named::Name(name))) => **name == *resource.name,
            (_, Some(Named::Prefix(prefix))) => !resource.is_hidden() && resource.name.starts_with(&**prefix),
            (_, None) => true,
        }
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { target, scope, denies, actions } = self;
        write!(f, "{} {target} {actions} {scope}", if *denies { "deny" } else { "allow" })
    }
}

/// Reads a rule as it is displayed, such as `allow ada read stream:orders-*`. Its names must have no blanks.
impl FromStr for Rule {
    type Err = InvalidRule;

    fn from_str(text: &str) -> Result<Self, InvalidRule> {
        let malformed = || InvalidRule::name(text, "a rule looks like `allow ada read stream:orders-*`");
        let [effect @ ("allow" | "deny"), target, actions, scope] = text.split(' ').collect::<Vec<_>>()[..] else {
            return Err(malformed());
        };
        let Resource { kind, name } = Resource::parse(scope).ok_or_else(malformed)?;
        let (scope, actions) = (Scope::written(kind, name)?, ActionSet::named(actions.split(','))?);
        Self { target: target.parse()?, scope, denies: effect == "deny", actions }.checked()
    }
}
