//! Requests about transactions. The coordinator checks whose name it is, and each write needs its usual right.

use std::fmt::Display;

use liftbridge_auth::{Action, Authorized, Resource, Rule, Scope};
use liftbridge_transactions::{Change, ChangeName, EndTransaction, JoinTransaction, ListNames, OpenName, Outcome};

use crate::caller::Caller;
use crate::needs::{Governed, Need, shortened};
use crate::refusal::Refusal;
use crate::standing::forges_records;

/// Every client that has logged in has this right.
const LOGIN: Need<'_> = Need::on_cluster(Action::FetchMetadata);

/// Kafka's ACLs with the operations `All` and `Write` on a transactional id are kept as rules about groups. The name of
/// such a group is one of these, followed by the id.
const ACL_PREFIXES: [&str; 2] = ["__kafka-acl/5/2/", "__kafka-acl/5/4/"];

/// A right, for a request that the audit log knows by another name.
struct Named<'a>(&'static str, Need<'a>);

impl Governed for Named<'_> {
    fn need(&self) -> Need<'_> {
        self.1
    }

    fn call(&self) -> &'static str {
        self.0
    }
}

/// The door checks the right to each partition or group, because only it knows their names.
impl Governed for JoinTransaction {
    fn need(&self) -> Need<'_> {
        LOGIN
    }

    fn call(&self) -> &'static str {
        "JoinTransaction"
    }
}

/// A client that has lost its right to publish can still abort its transaction, for which readers wait.
impl Governed for EndTransaction {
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

    /// Lets the client open a transactional name. With an ACL that allows the name, it may be another user's.
    ///
    /// # Errors
    /// See [`Self::check_name`] and [`Self::admit_publisher`].
    pub fn admit_open_name(&self, request: OpenName) -> Result<Authorized<OpenName>, Refusal> {
        const CALL: &str = "OpenTransactional";
        self.check_name(&request.name)?;
        let standing = self.standing();
        let allows = |rule: &Rule| !rule.denies && group_of_acl(rule, &request.name).is_some();
        if standing.view.file.is_some() || !standing.rights.rules().any(allows) {
            return self.admit_publisher(CALL, request);
        }
        // The client's streams need not exist yet.
        self.admit(Named(CALL, LOGIN))?;
        Ok(Authorized::by_gate(OpenName { takes_over: true, ..request }, self.owner()))
    }

    /// Checks the ACLs for a transactional name.
    ///
    /// # Errors
    /// When one of them denies the name to the client.
    pub fn check_name(&self, name: &str) -> Result<(), Refusal> {
        let standing = self.standing();
        let mut denying = standing.rights.rules().filter(|rule| rule.denies && standing.view.file.is_none());
        let group = denying.find_map(|rule| group_of_acl(rule, name));
        group.map_or(Ok(()), |group| self.ask(Need::on(Action::DescribeConsumerGroups, group)).map(drop))
    }

    /// Lets the client list its own transactional names, or all with `ClusterStatus`. Fills in `of_client`.
    ///
    /// # Errors
    /// When the client is not logged in.
    pub fn admit_list_names(&self, request: ListNames) -> Result<Authorized<ListNames>, Refusal> {
        let need = self.wider_than_login(Action::ClusterStatus);
        self.admit(Named("ListTransactions", need.unwrap_or(LOGIN)))?;
        let of_client = need.is_none().then(|| self.owner().clone());
        Ok(Authorized::by_gate(ListNames { of_client, ..request }, self.owner()))
    }

    /// Like [`Self::change`], for the client's own transactional name, or for any with `MaintainCluster`.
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
        let call = match change {
            Change::Abort => "AbortTransaction",
            Change::Delete => "DeleteTransactionalName",
        };
        let mut record = self.begin_record(call, Resource::CLUSTER);
        record.after = format!("name={}", shortened(&name));
        let of_client = need.is_none().then(|| self.owner().clone());
        let outcome = carry_out(Authorized::by_gate(ChangeName { name, of_client, change }, self.owner())).await;
        record.finish(outcome.as_ref().err().map(ToString::to_string)).await;
        Ok(outcome)
    }

    /// The right that reaches the names of other users, if the client has it.
    fn wider_than_login(&self, action: Action) -> Option<Need<'static>> {
        Some(Need::on_cluster(action)).filter(|need| self.may(*need))
    }
}

/// The group of a rule that is an ACL for this transactional name. A rule about all groups is none.
fn group_of_acl<'a>(rule: &'a Rule, name: &str) -> Option<&'a str> {
    use liftbridge_auth::Named::{Name, Prefix};
    let Scope::Group(named @ (Name(group) | Prefix(group))) = &rule.scope else { return None };
    let id = ACL_PREFIXES.iter().find_map(|prefix| group.strip_prefix(prefix))?;
    (id == name || matches!(named, Prefix(_)) && name.starts_with(id)).then_some(group)
}
