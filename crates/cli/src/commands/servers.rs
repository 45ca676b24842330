//! Finds the servers that a command is for.

use liftbridge_client::{Client, Member, TroubledPage};

use crate::failure::Failure;

/// The member with this id, or all that clients can reach.
pub(super) async fn chosen(client: &Client, id: Option<&str>) -> Result<Vec<Member>, Failure> {
    let mut members = client.cluster_status(TroubledPage { skipped: 0, max: 1 }).await?.members;
    members.retain(|member| member.port != 0);
    match id {
        Some(id) if members.iter().all(|member| member.id != id) => {
            Err(no_such(id, members.iter().map(|member| &member.id)))
        }
        _ => Ok(members.into_iter().filter(|member| id.is_none_or(|id| member.id == id)).collect()),
    }
}

pub(super) fn no_such<'a>(id: &str, known: impl Iterator<Item = &'a String>) -> Failure {
    Failure::NoSuchServer { id: id.to_owned(), known: Vec::from_iter(known.map(String::as_str)).join("`, `") }
}
