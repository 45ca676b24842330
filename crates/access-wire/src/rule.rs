//! Rules and the access mode.

use liftbridge_auth::{AccessMode, ActionSet, Named, Rule, Scope, Target};
use liftbridge_proto::v1::{self, named::Pattern, policy::Resource, policy::To};

use crate::{InvalidMessage, Wire, invalid, required};

impl Wire for Rule {
    type Message = v1::Policy;

    fn to_wire(&self) -> v1::Policy {
        let to = match &self.target {
            Target::User(name) => To::Name(name.to_string()),
            Target::Role(name) => To::Role(name.to_string()),
            Target::Everybody => To::Everybody(true),
            Target::Anonymous => To::Anonymous(true),
        };
        let resource = match &self.scope {
            Scope::Stream(named) => Resource::Stream(named.to_wire()),
            Scope::Group(named) => Resource::Group(named.to_wire()),
            Scope::Subject(named) => Resource::Subject(named.to_wire()),
            Scope::Cluster => Resource::Cluster(true),
        };
        let actions = self.actions.names().map(str::to_owned).collect();
        v1::Policy { to: Some(to), deny: self.denies, actions, resource: Some(resource) }
    }

    fn from_wire(message: v1::Policy) -> Result<Self, InvalidMessage> {
        let target = message.to.and_then(|to| match to {
            To::Name(name) => Some(Target::User(name.into())),
            To::Role(name) => Some(Target::Role(name.into())),
            To::Everybody(is_set) => is_set.then_some(Target::Everybody),
            To::Anonymous(is_set) => is_set.then_some(Target::Anonymous),
        });
        let scope = match required("resource", message.resource.filter(|it| *it != Resource::Cluster(false)))? {
            Resource::Stream(named) => Scope::Stream(Named::from_wire(named)?),
            Resource::Group(named) => Scope::Group(Named::from_wire(named)?),
            Resource::Subject(named) => Scope::Subject(Named::from_wire(named)?),
            Resource::Cluster(_) => Scope::Cluster,
        };
        let actions = ActionSet::named(message.actions.iter().map(String::as_str)).map_err(invalid("actions"))?;
        Self { target: required("to", target)?, scope, denies: message.deny, actions }
            .checked()
            .map_err(invalid("policy"))
    }
}

impl Wire for Named {
    type Message = v1::Named;

    fn to_wire(&self) -> v1::Named {
        let pattern = match self {
            Self::Name(name) => Pattern::Name(name.to_string()),
            Self::Prefix(prefix) => Pattern::Prefix(prefix.to_string()),
        };
        v1::Named { pattern: Some(pattern) }
    }

    fn from_wire(message: v1::Named) -> Result<Self, InvalidMessage> {
        Ok(match required("pattern", message.pattern)? {
            Pattern::Name(name) => Self::Name(name.into()),
            Pattern::Prefix(prefix) => Self::Prefix(prefix.into()),
        })
    }
}

impl Wire for AccessMode {
    type Message = String;

    fn to_wire(&self) -> String {
        self.name().to_owned()
    }

    fn from_wire(message: String) -> Result<Self, InvalidMessage> {
        Self::named(&message).ok_or("it is `open`, `observe` or `enforce`").map_err(invalid("mode"))
    }
}
