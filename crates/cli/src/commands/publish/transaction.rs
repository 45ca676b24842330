//! `publish --transaction`: stores the whole input, or nothing of it.

use std::hash::{BuildHasher, RandomState};
use std::time::{Duration, Instant};

use liftbridge_client::{AbortCause, Client, RoundRobin, Transaction, TransactionError};
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::commands::publish::PublishArguments;
use crate::commands::publish::input::Input;
use crate::failure::Failure;
use crate::output::{Output, note};
use crate::progress;
use crate::stop_signal::stop_signal;

/// How much longer than the transaction's time-out the command waits for the outcome of its commit.
const OUTCOME_TIMEOUT: Duration = Duration::from_secs(15);
/// How long it tries to delete its name. Otherwise the name expires.
const DELETION_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, Default, Serialize)]
struct CommittedView {
    published: u64,
    bytes: u64,
    seconds: f64,
}

pub(super) async fn run(
    arguments: &PublishArguments,
    input: &mut Input,
    client: &Client,
    output: &mut Output,
) -> Result<(), Failure> {
    // Each run has its own name, so that two runs do not fence each other.
    let name = format!("publish-{:016x}", RandomState::new().hash_one(std::process::id()));
    let mut producer = client.transactional(&name).timeout(arguments.transaction_timeout).open().await?;
    let (mut transaction, started) = (producer.begin(), Instant::now());
    let sent = tokio::select! {
        // Ctrl-C also ends the program that writes into a pipe. That end of the input must not commit.
        biased;
        // Without an abort, readers would wait for the time-out.
        Ok(()) = stop_signal() => Err(Failure::Interrupted),
        sent = send_all(arguments, client, input, &mut transaction) => sent,
    };
    let stored = match sent {
        Ok(view) => tokio::select! {
            committed = transaction.commit() => match committed {
                Err(error) if !error.is_aborted() => return Err(error.into()),
                committed => committed.map(|_| view).map_err(Failure::from),
            },
            () = sleep(arguments.transaction_timeout + OUTCOME_TIMEOUT) => return Err(Failure::CommitUnknown { name }),
            Ok(()) = stop_signal() => return Err(Failure::CommitUnknown { name }),
        },
        Err(failure) => {
            // Without a commit it is aborted in any case.
            tokio::select! { _ = transaction.abort() => {}, Ok(()) = stop_signal() => {} }
            Err(failure)
        }
    };
    let seconds = started.elapsed().as_secs_f64();
    let _ = timeout(DELETION_TIMEOUT, client.delete_transactional_name(&name)).await;
    let view = CommittedView { seconds, ..stored.inspect_err(explain)? };
    output.result(&view, || format!("committed {} messages, {} bytes in {seconds:.3} s", view.published, view.bytes))
}

fn explain(failure: &Failure) {
    match failure {
        Failure::Transaction(TransactionError::Aborted(AbortCause::TimedOut)) => {
            note!("nothing was published; --transaction-timeout allows more time");
        }
        _ => note!("nothing was published"),
    }
}

async fn send_all(
    arguments: &PublishArguments,
    client: &Client,
    input: &mut Input,
    transaction: &mut Transaction<'_>,
) -> Result<CommittedView, Failure> {
    let (turns, bar, mut view) = (RoundRobin::new(), progress::messages(None), CommittedView::default());
    let mut key_check = super::KeyCheck::new(client, &arguments.stream);
    while let Some(entry) = input.next().await? {
        if arguments.hashes_key_of(&entry.message) {
            key_check.run_once().await;
        }
        view.published += 1;
        view.bytes += entry.message.value.len() as u64;
        transaction.publish(&arguments.stream, arguments.message_from(entry.message, &turns)).await?;
        bar.inc(1);
    }
    Ok(view)
}
