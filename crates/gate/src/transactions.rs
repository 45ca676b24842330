//! Requests about transactions. This file finds out what the rules grant a client for a transactional name. The
//! coordinator decides with that and with the name's owner. Each write also needs its usual right.

use std::fmt::Display;

use liftbridge_auth::{AccessMode, Action, Authorized, Resource, Rule, Scope};
use liftbridge_transactions::{
    Change, ChangeName, EndTransaction, Grants, JoinTransaction, ListNames, NamePattern, OpenName, Outcome,
};

use crate::caller::Caller;
use crate::needs::{Need, NeedsRights, shortened};
use crate::permissions::forges_records;
use crate::refusal::Refusal;

/// Every client that has logged in has this right.
const LOGIN: Need<'_> = Need::on_cluster(Action::FetchMetadata);

// Kafka's ACLs on a transactional id are kept as rules about groups. The name of such a group is one of these, followed
// by the id.
const ALL: &str = "__kafka-acl/5/2/";
const WRITE: &str = "__kafka-acl/5/4/";
const DESCRIBE: &str = "__kafka-acl/5/8/";

#[derive(Clone, Copy, PartialEq, Eq)]
enum Effect {
    Allow,
    Deny,
}

/// A right, for a request that the audit log knows by another name.
struct Named<'a>(&'static str, Need<'a>);

impl NeedsRights for Named<'_> {
    fn need(&self) -> Need<'_> {
        self.1
    }

    fn call(&self) -> &'static str {
        self.0
    }
}

/// The listener checks the right to each partition or group, because only it knows their names.
impl NeedsRights for JoinTransaction {
    fn need(&self) -> Need<'_> {
        LOGIN
    }

    fn call(&self) -> &'static str {
        "JoinTransaction"
    }
}

/// A client that has lost its right to publish can still abort its transaction, for which readers wait.
impl NeedsRights for EndTransaction {
    fn need(&self) -> Need<'_> {
        LOGIN
    }

    fn call(&self) -> &'static str {
        "EndTransaction"
    }

    // A vote resumes its partition.
    fn needs(&self, _by_file: bool) -> impl Iterator<Item = Need<'_>> {
        let voters = self.last_messages.iter().filter(|_| self.outcome == Outcome::Commit);
        std::iter::once(LOGIN).chain(voters.map(|last| Need::on(Action::Publish, &last.stream)))
    }
}

impl Caller {
    /// Lets a request for the name of a producer pass. Names take memory, so only publishers get them.
    ///
    /// # Errors
    /// When the client may publish to no stream.
    pub fn admit_publisher<T>(&self, call: &'static str, request: T) -> Result<Authorized<T>, Refusal> {
        let stream = self.gate().broker()?.publishing().find_stream(|stream| {
            let need = Need::on(Action::Publish, stream);
            self.may(need) && !forges_records(self.gate(), need)
        });
        self.admit(Named(call, Need::on(Action::Publish, stream.as_ref().map_or("*", |it| it.as_str()))))?;
        Ok(Authorized::by_gate(request, self.owner()))
    }

    /// Lets the client open a transactional name.
    ///
    /// # Errors
    /// See [`Self::grants_for`] and [`Self::admit_publisher`].
    pub fn admit_open_name(&self, request: OpenName) -> Result<Authorized<OpenName>, Refusal> {
        const CALL: &str = "OpenTransactional";
        let request = OpenName { grants: self.grants_for(&request.name)?, ..request };
        if !self.acls(Effect::Allow, &[ALL, WRITE]).iter().any(|pattern| pattern.matches(&request.name)) {
            return self.admit_publisher(CALL, request);
        }
        // The client's streams need not exist yet.
        self.admit(Named(CALL, LOGIN))?;
        Ok(Authorized::by_gate(request, self.owner()))
    }

    /// Lets the client end the transaction of a name.
    ///
    /// # Errors
    /// See [`Self::grants_for`]. Also when a commit names a stream to which the client may not publish.
    pub fn admit_end(&self, request: EndTransaction) -> Result<Authorized<EndTransaction>, Refusal> {
        self.admit(EndTransaction { grants: self.grants_for(&request.name)?, ..request })
    }

    /// What the rules grant the client for a transactional name. Every request that names one needs this.
    ///
    /// # Errors
    /// When an ACL denies the name to the client.
    pub fn grants_for(&self, name: &str) -> Result<Grants, Refusal> {
        let permissions = self.permissions();
        let mut denying = permissions.rights.rules().filter(|rule| rule.denies && permissions.view.file.is_none());
        let is_about_it = |(_, pattern): &(&str, NamePattern)| pattern.matches(name);
        if let Some((group, _)) = denying.find_map(|rule| acl_in(rule, &[ALL, WRITE]).filter(is_about_it)) {
            self.ask(Need::on(Action::DescribeConsumerGroups, group))?;
        }
        let is_enforced = permissions.view.mode == AccessMode::Enforce || permissions.view.file.is_some();
        let is_allowed = !is_enforced || self.acls(Effect::Allow, &[ALL, WRITE]).iter().any(|it| it.matches(name));
        Ok(Grants {
            is_superuser: is_enforced && permissions.is_superuser,
            allowed: Vec::from_iter(is_allowed.then(|| NamePattern::Name(name.to_owned()))),
            // A join goes by the producer's id, so its name may be another one than the request says.
            denied: if is_enforced { self.acls(Effect::Deny, &[ALL, WRITE]) } else { Vec::new() },
        })
    }

    /// The names in the client's ACLs with this effect and one of these operations.
    fn acls(&self, effect: Effect, operations: &[&str]) -> Vec<NamePattern> {
        let permissions = self.permissions();
        let counts = |rule: &&Rule| rule.denies == (effect == Effect::Deny) && permissions.view.file.is_none();
        permissions.rights.rules().filter(counts).filter_map(|rule| Some(acl_in(rule, operations)?.1)).collect()
    }

    /// Lets the client list its own transactional names and those that an ACL lets it describe, or all with
    /// `ClusterStatus`. Fills in `of_client` and `grants`.
    ///
    /// # Errors
    /// When the client is not logged in.
    pub fn admit_list_names(&self, request: ListNames) -> Result<Authorized<ListNames>, Refusal> {
        let need = self.wider_than_login(Action::ClusterStatus);
        self.admit(Named("ListTransactions", need.unwrap_or(LOGIN)))?;
        let of_client = need.is_none().then(|| self.owner().clone());
        // As in Kafka, the right to write includes the right to describe, and its denial does not.
        let grants = Grants {
            allowed: self.acls(Effect::Allow, &[ALL, WRITE, DESCRIBE]),
            denied: self.acls(Effect::Deny, &[ALL, DESCRIBE]),
            ..Grants::default()
        };
        Ok(Authorized::by_gate(ListNames { of_client, grants, ..request }, self.owner()))
    }

    /// Like [`Self::change`], for a transactional name that the client may use, or for any with `MaintainCluster`.
    ///
    /// # Errors
    /// When the client is not logged in, or the audit log refuses changes.
    pub async fn change_name<E: Display, F: Future<Output = Result<(), E>>>(
        &self,
        name: String,
        change: Change,
        carry_out: impl FnOnce(Authorized<ChangeName>) -> F,
    ) -> Result<Result<(), E>, Refusal> {
        let need = self.wider_than_login(Action::MaintainCluster);
        self.admit_change(&need.unwrap_or(LOGIN))?;
        let grants = if need.is_some() { Grants::default() } else { self.grants_for(&name)? };
        let call = match change {
            Change::Abort => "AbortTransaction",
            Change::Delete => "DeleteTransactionalName",
        };
        let mut record = self.begin_record(call, Resource::CLUSTER);
        record.after = format!("name={}", shortened(&name));
        let of_client = need.is_none().then(|| self.owner().clone());
        let request = ChangeName { name, of_client, grants, change };
        let outcome = carry_out(Authorized::by_gate(request, self.owner())).await;
        record.finish(outcome.as_ref().err().map(ToString::to_string)).await;
        Ok(outcome)
    }

    /// The right that reaches the names of other users, if the client has it.
    fn wider_than_login(&self, action: Action) -> Option<Need<'static>> {
        Some(Need::on_cluster(action)).filter(|need| self.may(*need))
    }
}

/// The group of a rule that is an ACL with one of these operations, and the transactional names that it is about. A
/// rule about all groups is no such ACL.
fn acl_in<'a>(rule: &'a Rule, operations: &[&str]) -> Option<(&'a str, NamePattern)> {
    use liftbridge_auth::Named::{Name, Prefix};
    let Scope::Group(named @ (Name(group) | Prefix(group))) = &rule.scope else { return None };
    let id = operations.iter().find_map(|prefix| group.strip_prefix(prefix))?.to_owned();
    Some((group, if matches!(named, Prefix(_)) { NamePattern::Prefix(id) } else { NamePattern::Name(id) }))
}

/// Whether a rule keeps one of Kafka's ACLs on transactional ids.
pub fn is_about_transactional_ids(rule: &Rule) -> bool {
    acl_in(rule, &[ALL, WRITE, DESCRIBE]).is_some()
}
