//! What each server decides requests by, and whether its audit log works.

use liftbridge_client::{AccessStanding, Client, Code, ServerAccess};

/// The servers that have answered.
#[derive(Debug, Default)]
pub(super) struct AccessViews {
    servers: Vec<AccessView>,
    /// Why there are none, unless the cluster is too old for the question.
    pub(super) warning: Option<String>,
}

#[derive(Debug)]
struct AccessView {
    id: String,
    policy_file: Option<String>,
    audit_trouble: Option<String>,
}

impl AccessView {
    fn policy(&self) -> String {
        self.policy_file.as_ref().map_or_else(|| "agreed".to_owned(), |hash| format!("file:{hash}"))
    }
}

impl AccessViews {
    pub(super) async fn ask(client: &Client) -> Self {
        let standing = |ServerAccess { id, standing, .. }| {
            standing.map(|AccessStanding { policy_file, audit_trouble, .. }| AccessView {
                id,
                policy_file,
                audit_trouble,
            })
        };
        match client.access().status().await {
            Ok(status) => Self { servers: status.servers.into_iter().filter_map(standing).collect(), warning: None },
            Err(error) if error.code == Code::Unimplemented => Self::default(),
            Err(error) => Self {
                servers: Vec::new(),
                warning: Some(format!("policy files and audit logs were not checked: {error}")),
            },
        }
    }

    /// What a server decides by. `None` if no server has a policy file.
    pub(super) fn policy_of(&self, id: &str) -> Option<String> {
        let policy = self.servers.iter().find(|server| server.id == id).map(AccessView::policy);
        let has_files = self.servers.iter().any(|server| server.policy_file.is_some());
        has_files.then(|| policy.unwrap_or_else(|| "unknown".to_owned()))
    }

    pub(super) fn troubles(&self) -> Vec<String> {
        let mut troubles = Vec::new();
        if self.servers.windows(2).any(|pair| pair[0].policy_file != pair[1].policy_file) {
            let policies: Vec<_> = self.servers.iter().map(|it| format!("`{}` by `{}`", it.id, it.policy())).collect();
            troubles.push(format!("the servers decide by different policies: {}", policies.join(", ")));
        }
        let of_audit = |it: &AccessView| {
            Some(format!("the audit log of `{}` loses records: {}", it.id, it.audit_trouble.as_ref()?))
        };
        troubles.extend(self.servers.iter().filter_map(of_audit));
        troubles
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn access_views(files: [Option<&str>; 2]) -> AccessViews {
        let standing = |(id, file): (&str, Option<&str>)| AccessView {
            id: id.to_owned(),
            policy_file: file.map(str::to_owned),
            audit_trouble: None,
        };
        AccessViews { servers: ["a", "b"].into_iter().zip(files).map(standing).collect(), warning: None }
    }

    #[test]
    fn different_policies_and_lost_records_are_troubles() {
        assert!(
            access_views([None, None]).troubles().is_empty() && access_views([Some("1f"); 2]).troubles().is_empty()
        );
        let mut mixed = access_views([Some("1f"), None]);
        mixed.servers[1].audit_trouble = Some("disk full".to_owned());
        let different = "the servers decide by different policies: `a` by `file:1f`, `b` by `agreed`";
        assert_eq!(mixed.troubles(), [different, "the audit log of `b` loses records: disk full"]);
    }

    #[test]
    fn policies_are_shown_only_where_a_server_has_a_file() {
        assert_eq!(access_views([None, None]).policy_of("a"), None);
        let mixed = access_views([Some("1f"), None]);
        assert_eq!(["a", "b", "c"].map(|id| mixed.policy_of(id).unwrap()), ["file:1f", "agreed", "unknown"]);
    }
}
