//! `DescribeAcls`, `CreateAcls` and `DeleteAcls`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use liftbridge_auth::{AccessChange, AccessMode, AccessState, Kind};
use liftbridge_kafka_codec::ErrorCode;
use liftbridge_kafka_codec::messages::create_acls::{self, AclCreation, AclCreationResult};
use liftbridge_kafka_codec::messages::delete_acls::{
    self, DeleteAclsFilter, DeleteAclsFilterResult, DeleteAclsMatchingAcl,
};
use liftbridge_kafka_codec::messages::describe_acls::{self, AclDescription, DescribeAclsResource};
use tokio::task::consume_budget;

use super::acl_mapping::{acls_of, matches, rule_of};
use crate::failure::Failure;
use crate::session::Client;

/// The most filters of one request. Each is compared with every rule.
const FILTERS_MAX: usize = 1000;

/// Tools take this code to mean that the cluster has no ACLs, and go on.
fn check_mode(client: &Client) -> Result<(), Failure> {
    match client.context.gate.mode() {
        AccessMode::Open => Err(Failure::new(
            ErrorCode::SECURITY_DISABLED,
            "the access mode is `open`: see `liftbridge-admin acl mode`",
        )),
        AccessMode::Observe | AccessMode::Enforce => Ok(()),
    }
}

fn agreed(client: &Client) -> Result<Arc<AccessState>, Failure> {
    check_mode(client)?;
    client.caller.view_access().map_err(|refusal| Failure::refused(Kind::Cluster, &refusal))
}

async fn commit(client: &Client, change: AccessChange) -> Result<(), Failure> {
    Ok(client.caller.change_access(client.broker(), change).await.map(drop)?)
}

pub(super) async fn describe(
    client: &Client,
    request: describe_acls::Request,
    _version: i16,
) -> describe_acls::Response {
    let describe_acls::Request {
        resource_type_filter,
        resource_name_filter,
        pattern_type_filter,
        principal_filter,
        host_filter,
        operation,
        permission_type,
    } = request;
    let filter = DeleteAclsFilter {
        resource_type_filter,
        resource_name_filter,
        pattern_type_filter,
        principal_filter,
        host_filter,
        operation,
        permission_type,
    };
    let state = agreed(client);
    let mut by_resource: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
    for acl in state
        .iter()
        .flat_map(|state| state.rules.iter())
        .flat_map(|rule| acls_of(rule).0)
        .filter(|acl| matches(&filter, acl))
    {
        let resource = (acl.resource_type, acl.resource_name, acl.resource_pattern_type);
        by_resource.entry(resource).or_default().insert((acl.principal, acl.host, acl.operation, acl.permission_type));
    }
    let description =
        |(principal, host, operation, permission_type)| AclDescription { principal, host, operation, permission_type };
    let resources =
        by_resource.into_iter().map(|((resource_type, resource_name, pattern_type), acls)| DescribeAclsResource {
            resource_type,
            resource_name,
            pattern_type,
            acls: acls.into_iter().map(description).collect(),
        });
    let (error_code, error_message) = Failure::fields(&state);
    describe_acls::Response { error_code, error_message, resources: resources.collect(), throttle_time_ms: 0 }
}

pub(super) async fn create(client: &Client, request: create_acls::Request, _version: i16) -> create_acls::Response {
    let checked = Vec::from_iter(request.creations.iter().map(|acl| check_mode(client).and_then(|()| rule_of(acl))));
    let rules = Vec::from_iter(checked.iter().flatten().cloned());
    let added = if rules.is_empty() {
        Ok(())
    } else {
        commit(client, AccessChange::AddRules { rules, if_version: None }).await
    };
    let results = checked.into_iter().map(|checked| {
        let (error_code, error_message) = Failure::fields(&checked.and(added.clone()));
        AclCreationResult { error_code, error_message }
    });
    create_acls::Response { results: results.collect(), throttle_time_ms: 0 }
}

pub(super) async fn delete(client: &Client, request: delete_acls::Request, _version: i16) -> delete_acls::Response {
    let mut filter_results = Vec::new();
    for (position, filter) in request.filters.iter().enumerate() {
        consume_budget().await;
        let deleted = match position < FILTERS_MAX {
            true => delete_matching(client, filter).await,
            false => Err(Failure::new(ErrorCode::INVALID_REQUEST, format!("a request may have {FILTERS_MAX} filters"))),
        };
        let (error_code, error_message) = Failure::fields(&deleted);
        filter_results.push(DeleteAclsFilterResult {
            error_code,
            error_message,
            matching_acls: deleted.unwrap_or_default(),
        });
    }
    delete_acls::Response { filter_results, throttle_time_ms: 0 }
}

async fn delete_matching(client: &Client, filter: &DeleteAclsFilter) -> Result<Vec<DeleteAclsMatchingAcl>, Failure> {
    let (mut rules, mut matching) = (Vec::new(), Vec::new());
    for rule in agreed(client)?.rules.iter() {
        let (acls, is_whole) = acls_of(rule);
        let found = Vec::from_iter(acls.iter().filter(|acl| matches(filter, acl)).cloned());
        // Removing a rule for one of its operations would take the others away, too.
        let outcome = match is_whole || found.len() == acls.len() {
            true => Ok(()),
            false => Err(Failure::new(
                ErrorCode::INVALID_REQUEST,
                format!("this is a part of the rule `{rule}`: see `liftbridge-admin acl`"),
            )),
        };
        rules.extend((outcome.is_ok() && !found.is_empty()).then(|| rule.clone()));
        matching.extend(found.into_iter().map(|acl| matching_acl(acl, &outcome)));
    }
    if !rules.is_empty() {
        commit(client, AccessChange::RevokeRules { rules, if_version: None }).await?;
    }
    Ok(matching)
}

fn matching_acl(acl: AclCreation, outcome: &Result<(), Failure>) -> DeleteAclsMatchingAcl {
    let AclCreation {
        resource_type,
        resource_name,
        resource_pattern_type,
        principal,
        host,
        operation,
        permission_type,
    } = acl;
    let ((error_code, error_message), pattern_type) = (Failure::fields(outcome), resource_pattern_type);
    DeleteAclsMatchingAcl {
        error_code,
        error_message,
        resource_type,
        resource_name,
        pattern_type,
        principal,
        host,
        operation,
        permission_type,
    }
}
