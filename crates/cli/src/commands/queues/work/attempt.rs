//! One attempt of one message: runs the command, and chooses the outcome.

use std::process::Command;
use std::sync::Arc;
use std::time::{Duration, Instant};

use liftbridge_client::{Job, ReceivedMessage, Settled};

use super::input::{Decoders, Input, NoInput};
use super::process::{self, Ending};
use super::{WorkArguments, environment};
use crate::failure::{Failure, warn};
use crate::output::note;

/// The codes of a shell that cannot find or run a command.
const NOT_RUN: [i32; 2] = [126, 127];
/// The variables with the worker's login.
const CREDENTIALS: [&str; 3] = ["LIFTBRIDGE_USER", "LIFTBRIDGE_PASSWORD", "LIFTBRIDGE_TOKEN"];
/// How long a message waits for its schema before it is released, and the pause between the requests.
const SCHEMA_TIMEOUT: Duration = Duration::from_secs(30);
const SCHEMA_PAUSE: Duration = Duration::from_millis(500);

/// What all attempts share.
pub(super) struct Runner {
    pub(super) arguments: WorkArguments,
    pub(super) decoders: Option<Decoders>,
}

/// The outcome of an attempt, on its way.
pub(super) struct Unconfirmed {
    attempt: String,
    settled: Settled,
}

impl Unconfirmed {
    pub(super) async fn warn_unless_confirmed(self) {
        if let Err(error) = self.settled.await {
            warn(&format!("{}: {error}", self.attempt));
        }
    }
}

impl Runner {
    /// `None` if the attempt does not count. Fails if the command cannot be run, because the other messages would only
    /// lose their attempts.
    pub(super) async fn attempt(self: Arc<Self>, job: Job) -> Result<Option<Unconfirmed>, Failure> {
        let ReceivedMessage { stream, partition, offset, .. } = job.message();
        let attempt = format!("{stream}/{partition}/{offset}, try {}", job.tries());
        let ending = tokio::select! {
            biased;
            ending = self.execute(&job) => ending,
            () = self.until_given_up(&job, &attempt) => Err(Interruption::LockLost),
        };
        let settled = match ending {
            Ok(Ending::Succeeded) => job.ack(),
            Ok(Ending::Failed { code, reason }) => {
                note!("{attempt} has failed: {}", reason.lines().last().unwrap_or_default());
                self.settle_failed(job, code, reason)?
            }
            Err(interruption) => {
                job.release();
                match interruption {
                    Interruption::LockLost => warn(&format!("{attempt}: its lock is lost, so its command was killed")),
                    Interruption::NoSchema(reason) => warn(&format!("{attempt} was not begun: {reason}")),
                    Interruption::NotRun(reason) => return Err(Failure::NotRun { reason }),
                }
                return Ok(None);
            }
        };
        Ok(Some(Unconfirmed { attempt, settled }))
    }

    async fn until_given_up(&self, job: &Job, attempt: &str) {
        job.lock_lost().await;
        // A late ack can still count, and not every command can be killed without harm.
        if !self.arguments.kill_on_lost_lock {
            warn(&format!("{attempt}: its lock is lost, so the message may come again while its command goes on"));
            std::future::pending::<()>().await;
        }
    }

    fn settle_failed(&self, job: Job, code: Option<i32>, reason: String) -> Result<Settled, Failure> {
        if code.is_some() && code == self.arguments.reject_code {
            return Ok(job.reject(reason));
        }
        if !code.is_some_and(|code| NOT_RUN.contains(&code)) {
            return Ok(job.retry(reason));
        }
        // A script may miss a program for this message alone. Released, such a message would end each worker for ever.
        if process::lacks_program(&self.arguments.exec) {
            job.release();
        } else {
            job.retry(&reason);
        }
        Err(Failure::NotRun { reason })
    }

    async fn execute(&self, job: &Job) -> Result<Ending, Interruption> {
        let Input { bytes: input, message_type } = match self.input(job.message()).await {
            Ok(input) => input,
            Err(NoInput::Outage(reason)) => return Err(Interruption::NoSchema(reason)),
            Err(NoInput::Undecodable(reason)) => {
                return Ok(Ending::Failed { code: None, reason: format!("cannot decode the value: {reason}") });
            }
        };
        let mut command = Command::new("sh");
        // The message is only ever data, never a part of the command.
        command.args(["-c", &self.arguments.exec]);
        environment::describe(job, message_type.as_deref(), &mut command);
        if self.arguments.hide_credentials {
            for name in CREDENTIALS {
                command.env_remove(name);
            }
        }
        let ending = process::run(command, &input, self.arguments.time_limit()).await;
        ending.map_err(|error| Interruption::NotRun(error.to_string()))
    }

    async fn input(&self, message: &ReceivedMessage) -> Result<Input, NoInput> {
        let Some(decoders) = &self.decoders else { return self.arguments.input.write(message, Default::default()) };
        let deadline = Instant::now() + SCHEMA_TIMEOUT;
        loop {
            match decoders.decode(message).await {
                Err(NoInput::Outage(_)) if Instant::now() < deadline => tokio::time::sleep(SCHEMA_PAUSE).await,
                decoded => return self.arguments.input.write(message, decoded?),
            }
        }
    }
}

/// An end of an attempt that says nothing about its message.
enum Interruption {
    LockLost,
    NoSchema(String),
    NotRun(String),
}
