//! The rules of a source for what a link copies. They are only shown, or the source's administrator would rule here.

use std::collections::BTreeSet;

use liftbridge_access_wire::Wire;
use liftbridge_auth::{Named, Resource, Rule, Scope, Target};
use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_client::CallError;
use liftbridge_proto::v1::{LinkRulesResponse, Role};

use crate::Links;

use crate::source::{group_name, positions_from_wire, positions_request};

impl Links {
    /// The source's rules for the linked streams and their groups, with the roles that they name. A renamed stream has
    /// none, because those rules would mean another stream here.
    ///
    /// # Errors
    /// When the source does not answer, or does not show its rules to the link.
    pub async fn rules(&self, link: &str) -> Result<LinkRulesResponse, LinkError> {
        let link = self.link(link)?;
        let remote = self.remote(&link);
        let mut streams = self.linked_streams();
        streams.retain(|own| own.sources_in(&link.stored.cluster_id).any(|it| it.stream == own.name()));
        let request = positions_request(streams.iter().map(|it| it.name().to_owned()).collect());
        let positions = remote.ask(|it| it.positions(request)).await?.groups;
        let groups = BTreeSet::from_iter(
            positions.into_iter().filter_map(positions_from_wire).map(|it| group_name(&it).to_owned()),
        );

        let access =
            remote.builder(&remote.current_server())?.connect().await.map_err(LinkError::unavailable)?.access();
        let refusal_of = |error: CallError| {
            let refusal = if error.retryable() { LinkRefusal::SourceUnreachable } else { LinkRefusal::SourceRefused };
            refusal.because(error)
        };
        let rules = access.rules(None, None).await.map_err(refusal_of)?.rules;
        let mut roles = access.roles().await.map_err(refusal_of)?;

        let linked =
            streams.iter().map(|it| Resource::stream(it.name())).chain(groups.iter().map(|it| Resource::group(it)));
        let linked = Vec::from_iter(linked);
        // A rule for a prefix would also reach streams that are not linked.
        let narrowed = |rule: &Rule| {
            let reached = linked.iter().filter(|it| rule.reaches(**it)).map(|it| Named::Name(it.name.into()));
            let scope = if matches!(rule.scope, Scope::Stream(_)) { Scope::Stream } else { Scope::Group };
            Vec::from_iter(reached.map(|name| Rule { scope: scope(name), ..rule.clone() }))
        };
        let rules = BTreeSet::from_iter(rules.iter().flat_map(narrowed));

        roles
            .retain(|role| rules.iter().any(|rule| matches!(&rule.target, Target::Role(name) if **name == *role.name)));
        let roles = roles
            .into_iter()
            .map(|it| Role { name: it.name, members: it.members.iter().map(ToString::to_string).collect() });
        Ok(LinkRulesResponse { rules: rules.iter().map(Rule::to_wire).collect(), roles: roles.collect() })
    }
}
