//! Reads one partition and continues after damaged messages. The caller reports the damage and chooses the first and
//! the last position.

use std::future::poll_fn;
use std::io::{Write, stderr};

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use liftbridge_client::{Client, Offset, PartitionId, ReceivedMessage, SubscribeError, Subscription};

use crate::commands::subscribe::SubscribeArguments;
use crate::failure::Failure;
use crate::output::printable;

/// The messages of a partition between the requested positions. A damaged range appears as an error in its place,
/// and the messages after it follow. Any other error is the last item. `behind` replaces the first position.
pub(super) fn messages<'a>(
    arguments: &'a SubscribeArguments,
    client: &'a Client,
    partition: PartitionId,
    behind: Option<Offset>,
) -> BoxStream<'a, Result<ReceivedMessage, Failure>> {
    let read =
        PartitionRead { arguments, client, partition, behind, interruption: String::new(), phase: Phase::Beginning };
    stream::unfold(read, |mut read| async move { read.next().await.map(|item| (item, read)) }).boxed()
}

struct PartitionRead<'a> {
    arguments: &'a SubscribeArguments,
    client: &'a Client,
    partition: PartitionId,
    /// The offset at which reading last continued after damage.
    behind: Option<Offset>,
    /// The last reason for an interruption that was shown.
    interruption: String,
    phase: Phase,
}

enum Phase {
    Beginning,
    Reading(Box<Subscription>),
    Ended,
}

impl PartitionRead<'_> {
    async fn next(&mut self) -> Option<Result<ReceivedMessage, Failure>> {
        loop {
            self.phase = match &mut self.phase {
                Phase::Beginning => match self.arguments.begin(self.client, self.partition, self.behind).await {
                    Ok(Some(subscription)) => Phase::Reading(Box::new(subscription)),
                    Ok(None) => Phase::Ended,
                    Err(failure) => return Some(Err(self.after(failure))),
                },
                Phase::Reading(subscription) => match next_message(subscription, &mut self.interruption).await {
                    Some(Ok(message)) => return Some(Ok(message)),
                    Some(Err(error)) => return Some(Err(self.after(error.into()))),
                    None => Phase::Ended,
                },
                Phase::Ended => return None,
            };
        }
    }

    /// Handles an error. Damage makes the reader continue after it; any other error ends the reading.
    fn after(&mut self, failure: Failure) -> Failure {
        let go_on = match &failure {
            Failure::Subscribe(SubscribeError::DataLoss { go_on, .. }) => *go_on,
            _ => None,
        };
        // A server might return the same offset again and again. Continuing there would never end.
        let next = go_on.filter(|next| match self.behind {
            Some(behind) if self.arguments.reverse => *next < behind,
            Some(behind) => *next > behind,
            None => true,
        });
        self.phase = if next.is_some() { Phase::Beginning } else { Phase::Ended };
        self.behind = next;
        failure
    }
}

/// Says why it waits, because the subscription may try again for hours.
async fn next_message(
    subscription: &mut Subscription,
    shown: &mut String,
) -> Option<Result<ReceivedMessage, SubscribeError>> {
    poll_fn(|context| {
        let polled = subscription.poll_next_unpin(context);
        if let Some(error) = subscription.take_interruption().filter(|error| error.message != *shown) {
            let _ = writeln!(stderr(), "trying again: {}", printable(&error.to_string()));
            *shown = error.message;
        }
        polled
    })
    .await
}
