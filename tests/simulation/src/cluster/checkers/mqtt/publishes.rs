//! Rules about the messages in the streams.

use liftbridge_test_mqtt_client::Qos;

use super::{History, Verdict};
use crate::cluster::mqtt::stream_of_topic;

/// A message is committed in the stream of its topic before its publisher gets the ack.
pub(super) fn check_committed(history: &History) -> Verdict {
    for (&number, &acked_at) in &history.acked_at {
        let stream = stream_of_topic(history.topic(number));
        if !history.copies_of(number).iter().any(|copy| copy.stream == stream && copy.committed_at <= acked_at) {
            return Err(format!("{} is acknowledged without a commit in `{stream}`", history.describe(number)));
        }
    }
    Ok(())
}

/// Only a message with QoS 1 that its client has sent again can be stored twice. That leaves out QoS 2 and wills.
pub(super) fn check_stored_once(history: &History) -> Verdict {
    for (&number, sent) in &history.sent {
        let is_unique = sent.message.qos == Qos::ExactlyOnce || !history.resent.contains(&number);
        if is_unique && history.copies_of(number).len() > 1 {
            return Err(format!("the streams have a duplicate of {}", history.describe(number)));
        }
    }
    Ok(())
}
