//! Between Kafka's ACLs and our rules. One ACL is one rule.

use std::ops::RangeInclusive;

use liftbridge_auth::{Action, ActionSet, Kind, Named, Resource, Rule, Scope, Target};
use liftbridge_gate::Need;
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::create_acls::AclCreation;
use liftbridge_kafka_codec::messages::delete_acls::DeleteAclsFilter;

use crate::failure::Failure;
use crate::session::Client;

/// In a filter, this matches every value of a field.
const ANY: i8 = 1;
const KINDS: [(i8, Kind); 3] = [(2, Kind::Stream), (3, Kind::Group), (CLUSTER, Kind::Cluster)];
const CLUSTER: i8 = 4;
/// From topics to users, and from `All` to `TwoPhaseCommit`.
const RESOURCE_TYPES: RangeInclusive<i8> = 2..=7;
const ALL_OPERATIONS: RangeInclusive<i8> = ALL..=15;
/// An ACL that decides nothing here, such as `IdempotentWrite`, must still be listed and deleted: tools such as
/// Terraform read it back. So it is kept as a rule about a group with this name, followed by `TYPE/OPERATION/NAME`.
/// ACLs for transactional ids are kept in the same way, and the gate knows those for `All` and `Write`.
const KEPT: &str = "__kafka-acl/";
// The types of patterns. A filter with `MATCH` finds the ACLs that apply to a name.
const MATCH: i8 = 2;
const LITERAL: i8 = 3;
const PREFIXED: i8 = 4;
const DENY: i8 = 2;
const ALLOW: i8 = 3;
const ALL: i8 = 2;
const CREATE: i8 = 5;
const CLUSTER_NAME: &str = "kafka-cluster";
const WILDCARD: &str = "*";

/// Kafka's operation, the kind of resource, its actions, those that allowing it implies, and the action that stands for
/// it.
const OPERATIONS: &[(i8, Kind, &str, &str, Action)] = &[
    (3, Kind::Stream, "Subscribe", "read", Action::Subscribe),
    (4, Kind::Stream, "Publish", "write", Action::Publish),
    (5, Kind::Stream, "CreateStream", "", Action::CreateStream),
    (6, Kind::Stream, "DeleteStream,TrimPartition", "", Action::DeleteStream),
    (7, Kind::Stream, "AlterStream,PreferLeader,MoveReplicas", "", Action::AlterStream),
    (8, Kind::Stream, "FetchPartitionMetadata,FetchMetadata", "", Action::FetchPartitionMetadata),
    (10, Kind::Stream, "FetchMetadata", "", Action::FetchMetadata),
    (11, Kind::Stream, "AlterStream", "", Action::AlterStream),
    (3, Kind::Group, "JoinConsumerGroup", "read", Action::JoinConsumerGroup),
    (6, Kind::Group, "LeaveConsumerGroup", "DescribeConsumerGroups", Action::LeaveConsumerGroup),
    (8, Kind::Group, "DescribeConsumerGroups", "", Action::DescribeConsumerGroups),
    (7, Kind::Cluster, "ManageAccess", "ViewAccess", Action::ManageAccess),
    (8, Kind::Cluster, "ViewAccess", "ClusterStatus", Action::ViewAccess),
    (10, Kind::Cluster, "ClusterStatus", "", Action::ClusterStatus),
];

/// The operations on this kind of resource, each with the actions of its rule.
fn operations(kind: Kind, denies: bool) -> impl Iterator<Item = (i8, ActionSet)> {
    let of_kind = OPERATIONS.iter().filter(move |(_, of, ..)| *of == kind);
    let named =
        of_kind.map(move |(operation, _, own, implied, _)| (*operation, *own, if denies { "" } else { *implied }));
    [(ALL, "all", "")].into_iter().chain(named).filter_map(|(operation, own, implied)| {
        Some((operation, ActionSet::named(own.split(',').chain(implied.split_terminator(','))).ok()?))
    })
}

/// One bit for each operation that the client may do. Kafka's value for "not asked" otherwise.
pub(super) fn authorized_operations(client: &Client, resource: Resource<'_>, is_asked: bool) -> i32 {
    if !is_asked {
        return i32::MIN;
    }
    let allowed = OPERATIONS.iter().filter(|(_, kind, .., action)| {
        *kind == resource.kind && client.caller.may(Need { action: *action, resource })
    });
    allowed.fold(0, |bits, (operation, ..)| bits | 1 << operation)
}

pub(super) fn rule_of(acl: &AclCreation) -> Result<Rule, Failure> {
    let invalid = |text: &dyn std::fmt::Display| Failure::new(ErrorCode::INVALID_REQUEST, text);
    if !RESOURCE_TYPES.contains(&acl.resource_type) || !ALL_OPERATIONS.contains(&acl.operation) {
        return Err(invalid(&"an ACL needs one type of resource and one operation"));
    }
    if acl.resource_name.is_empty() || (acl.resource_type == CLUSTER && acl.resource_name != CLUSTER_NAME) {
        return Err(invalid(&"a resource needs a name, and that of the cluster is `kafka-cluster`"));
    }
    if acl.host != WILDCARD {
        return Err(invalid(&"ACLs cannot depend on the client's host: use `*`"));
    }
    let named = match (acl.resource_pattern_type, acl.resource_name.as_str()) {
        (LITERAL, WILDCARD) => Named::Prefix("".into()),
        (LITERAL, name) => Named::Name(name.into()),
        (PREFIXED, prefix) => Named::Prefix(prefix.into()),
        _ => return Err(invalid(&"the pattern must be literal or prefixed")),
    };
    let target = match acl.principal.split_once(':') {
        Some(("User", WILDCARD)) => Target::Everybody,
        Some(("User", "ANONYMOUS")) => Target::Anonymous,
        Some(("User", name)) => Target::User(name.into()),
        Some(("Role", name)) => Target::Role(name.into()),
        _ => return Err(invalid(&"a principal is `User:NAME` or `Role:NAME`")),
    };
    let denies = match acl.permission_type {
        ALLOW | DENY => acl.permission_type == DENY,
        _ => return Err(invalid(&"an ACL allows or denies")),
    };
    let (scope, actions) = meaning(acl, &named, denies).unwrap_or_else(|| {
        let group = |name| format!("{KEPT}{}/{}/{name}", acl.resource_type, acl.operation).into();
        let named = match named {
            Named::Name(name) => Named::Name(group(name)),
            Named::Prefix(prefix) => Named::Prefix(group(prefix)),
        };
        (Scope::Group(named), Action::DescribeConsumerGroups.into())
    });
    Rule { target, scope, denies, actions }.checked().map_err(|error| invalid(&error))
}

/// The resources and the actions of an ACL. `None` if it decides nothing here.
fn meaning(acl: &AclCreation, named: &Named, denies: bool) -> Option<(Scope, ActionSet)> {
    if (acl.resource_type, acl.operation) == (CLUSTER, CREATE) {
        return Some((Scope::Stream(Named::Prefix("".into())), Action::CreateStream.into()));
    }
    let (_, kind) = KINDS.into_iter().find(|(number, _)| *number == acl.resource_type)?;
    let (_, actions) = operations(kind, denies).find(|(operation, _)| *operation == acl.operation)?;
    Some((Scope::new(kind, named.clone()), actions))
}

/// The ACL that is kept in this one about a group. See [`KEPT`].
fn kept_in(acl: &AclCreation) -> Option<AclCreation> {
    let (resource_type, rest) = acl.resource_name.strip_prefix(KEPT)?.split_once('/')?;
    let (operation, name) = rest.split_once('/')?;
    let (pattern, name) = if name.is_empty() { (LITERAL, WILDCARD) } else { (acl.resource_pattern_type, name) };
    Some(AclCreation {
        resource_type: resource_type.parse().ok()?,
        resource_name: name.to_owned(),
        resource_pattern_type: pattern,
        operation: operation.parse().ok()?,
        ..acl.clone()
    })
}

/// The ACLs that show a rule, and whether each of them means the whole rule.
pub(super) fn acls_of(rule: &Rule) -> (Vec<AclCreation>, bool) {
    let kind = rule.scope.kind();
    let Some((resource_type, _)) = KINDS.into_iter().find(|(_, known)| *known == kind) else {
        return (Vec::new(), false);
    };
    let (resource_pattern_type, name) = match rule.scope.named() {
        None => (LITERAL, CLUSTER_NAME),
        Some(Named::Prefix(prefix)) if prefix.is_empty() => (LITERAL, WILDCARD),
        Some(Named::Prefix(prefix)) => (PREFIXED, &**prefix),
        Some(Named::Name(name)) => (LITERAL, &**name),
    };
    let principal = match &rule.target {
        Target::User(name) => format!("User:{name}"),
        Target::Role(name) => format!("Role:{name}"),
        Target::Everybody => "User:*".to_owned(),
        Target::Anonymous => "User:ANONYMOUS".to_owned(),
    };
    let acl = |operation| AclCreation {
        resource_type,
        resource_name: name.to_owned(),
        resource_pattern_type,
        principal: principal.clone(),
        host: WILDCARD.to_owned(),
        operation,
        permission_type: if rule.denies { DENY } else { ALLOW },
    };
    if let Some(kept) = kept_in(&acl(ALL)).filter(|kept| rule_of(kept).is_ok_and(|its| its == *rule)) {
        return (vec![kept], true);
    }
    let mut whole = Vec::from_iter(
        operations(kind, rule.denies)
            .filter(|(_, actions)| *actions == rule.actions)
            .map(|(operation, _)| acl(operation)),
    );
    let on_cluster = AclCreation { resource_type: CLUSTER, resource_name: CLUSTER_NAME.to_owned(), ..acl(CREATE) };
    if kind == Kind::Stream && rule_of(&on_cluster).is_ok_and(|its| its == *rule) {
        whole.push(on_cluster);
    }
    if !whole.is_empty() {
        return (whole, true);
    }
    let included = OPERATIONS.iter().filter(|(_, of, .., action)| *of == kind && rule.actions.includes(*action));
    (included.map(|(operation, ..)| acl(*operation)).collect(), false)
}

pub(super) fn matches(filter: &DeleteAclsFilter, acl: &AclCreation) -> bool {
    let is = |wanted: i8, value: i8| wanted == ANY || wanted == value;
    let is_text = |wanted: &Option<String>, value: &str| wanted.as_ref().is_none_or(|wanted| wanted == value);
    let has_name = match (filter.pattern_type_filter, &filter.resource_name_filter) {
        (MATCH, Some(name)) if acl.resource_pattern_type == PREFIXED => name.starts_with(&acl.resource_name),
        (MATCH, name) => acl.resource_name == WILDCARD || is_text(name, &acl.resource_name),
        (pattern, name) => is(pattern, acl.resource_pattern_type) && is_text(name, &acl.resource_name),
    };
    has_name
        && is(filter.resource_type_filter, acl.resource_type)
        && is(filter.operation, acl.operation)
        && is(filter.permission_type, acl.permission_type)
        && is_text(&filter.principal_filter, &acl.principal)
        && is_text(&filter.host_filter, &acl.host)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_acl_is_shown_as_it_was_created() {
        let types = RESOURCE_TYPES.flat_map(|resource_type| ALL_OPERATIONS.map(move |it| (resource_type, it)));
        for (resource_type, operation) in types {
            let names: &[_] = match resource_type {
                CLUSTER => &[(LITERAL, CLUSTER_NAME)],
                _ => &[(LITERAL, "orders"), (PREFIXED, "orders"), (LITERAL, WILDCARD)],
            };
            for (permission_type, (pattern, name)) in names.iter().flat_map(|name| [(ALLOW, name), (DENY, name)]) {
                let acl = AclCreation {
                    resource_type,
                    resource_name: (*name).to_owned(),
                    resource_pattern_type: *pattern,
                    principal: "User:ada".to_owned(),
                    host: WILDCARD.to_owned(),
                    operation,
                    permission_type,
                };
                let rule = rule_of(&acl).unwrap();
                let (shown, is_whole) = acls_of(&rule);
                assert!(is_whole && shown.contains(&acl), "{acl:?}");
                if (resource_type, operation, permission_type) == (CLUSTER, CREATE, ALLOW) {
                    assert_eq!(rule, "allow ada CreateStream stream:*".parse().unwrap());
                }
            }
        }
    }

    #[test]
    fn a_rule_with_several_operations_is_shown_as_several_acls() {
        let (shown, is_whole) = acls_of(&"allow role:ops Publish,CreateStream stream:logs-*".parse().unwrap());
        assert_eq!(Vec::from_iter(shown.iter().map(|acl| acl.operation)), [4, 5]);
        assert_eq!(
            (shown[0].principal.as_str(), shown[0].resource_pattern_type, is_whole),
            ("Role:ops", PREFIXED, false)
        );
    }
}
