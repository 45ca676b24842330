//! The topics that begin with `$`. Section 4.7.2 leaves them to the server.

use crate::refusal::{Reason, Refusal};

/// Whether a Mosquitto bridge reports here whether it is connected. It does so by default, also in its will.
///
/// If the rules deny that, the report is dropped and the connection stays. A refusal would keep the whole bridge out.
pub(crate) fn is_bridge_status(topic: &str) -> bool {
    topic.strip_prefix("$SYS/broker/connection/").is_some_and(|rest| rest.ends_with("/state"))
}

pub(crate) fn bridge_status_denied() -> Refusal {
    Reason::NotAuthorized.because(
        "the status of a bridge is dropped: let its user write `$SYS.broker.connection.{client}.state`, or set \
         `notifications false` in Mosquitto",
    )
}

/// Subscribers take `$SYS` for the word of the server, so clients cannot publish there.
pub(crate) fn check_writable(topic: &str) -> Result<(), Refusal> {
    let is_of_server = topic == "$SYS" || topic.starts_with("$SYS/");
    if is_of_server && !is_bridge_status(topic) {
        return Err(Reason::NotAuthorized.because("clients cannot publish below `$SYS`"));
    }
    Ok(())
}

/// What to use instead, if EMQX gives this topic or filter a meaning. Here it is an ordinary one.
pub(super) fn foreign_feature(topic: &str) -> Option<&'static str> {
    if topic.starts_with("$delayed/") {
        Some("`$delayed/` delays nothing: set the user property `Liftbridge-Delay`, and read through a queue")
    } else if topic.starts_with("$queue/") {
        Some("`$queue/` shares nothing: subscribe to `$share/NAME/FILTER`")
    } else {
        None
    }
}
