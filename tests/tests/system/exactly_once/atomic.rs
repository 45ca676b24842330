//! The call `PublishBatch`.

use tonic::Code;

use super::Outcome::{Duplicate, Stored};
use super::*;

/// A batch whose messages have their values as ids, if `has_ids`.
pub(super) fn batch(texts: &[&str], has_ids: bool) -> v1::PublishBatchRequest {
    let message = |text: &&str| {
        let wire::PublishRequest { key, value, headers, .. } =
            if has_ids { with_id(text) } else { publish("", 0, text) };
        v1::BatchedMessage { key, value, headers }
    };
    let (messages, ack_policy) = (texts.iter().map(message).collect(), wire::AckPolicy::All.into());
    v1::PublishBatchRequest { stream: STREAM.into(), ack_policy, messages, ..Default::default() }
}

pub(super) async fn send_batch(server: &Server, batch: v1::PublishBatchRequest) -> Result<Outcome, Code> {
    let answer = producers(server).await.publish_batch(batch).await.map_err(|status| status.code())?.into_inner();
    Ok(Outcome::of(answer.ack, answer.error))
}

#[tokio::test]
async fn a_batch_is_stored_whole_or_not_at_all() {
    let (server, _directory) = serving(&Options::default().with_config("batch.max.messages: 2"), "").await;
    let (half, long_id) = ("x".repeat(600_000), "x".repeat(257));
    for (request, expected) in [
        (batch(&["a", "b", "c"], true), Ok(Stored(0))),
        (batch(&["a", "b", "c"], true), Ok(Duplicate(0, false))),
        (batch(&["c", "d"], true), Err(Code::AlreadyExists)),
        (batch(&["e", "e"], true), Err(Code::AlreadyExists)),
        (batch(&["f", &long_id], true), Err(Code::InvalidArgument)),
        (batch(&[&half, &half], false), Err(Code::InvalidArgument)),
        (batch(&[], false), Err(Code::InvalidArgument)),
        (batch(&["g"; 10_001], false), Err(Code::InvalidArgument)),
        (batch(&["d"], true), Ok(Stored(3))),
    ] {
        assert_eq!(send_batch(&server, request).await, expected);
    }
    assert_eq!(stored(&server).await, ["a", "b", "c", "d"]);
}

#[tokio::test]
async fn the_largest_batch_is_recognised_by_its_stamp() {
    let (server, _directory) = serving(&Options::default(), "").await;
    let producer = open(&server, "").await;
    let largest =
        v1::PublishBatchRequest { producer: stamp(producer, 0), ..batch(&[&*"x".repeat(104); 10_000], false) };
    assert_eq!(send_batch(&server, largest.clone()).await, Ok(Stored(0)));
    assert_eq!(send_batch(&server, largest).await, Ok(Duplicate(0, true)));
    assert_eq!(send(&server, stamped(producer, 10_000)).await, Stored(10_000));
}
