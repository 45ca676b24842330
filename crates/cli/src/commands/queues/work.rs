//! `queues work`: a worker that runs a command for each message.

mod attempt;
mod environment;
mod guard;
mod input;
mod platform;
mod process;

use std::sync::Arc;
use std::time::Duration;

use liftbridge_client::{Client, Queue};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::failure::{Failure, warn};
use crate::output::note;
use crate::values;
use attempt::{Runner, Unconfirmed};
use input::{Decoders, InputForm};

/// How long a worker that has to end at once waits for the confirmation of its outcomes.
const HURRIED_CLOSE_TIMEOUT: Duration = Duration::from_secs(2);

#[derive(Debug, clap::Args)]
pub(crate) struct WorkArguments {
    /// The name of the queue.
    queue: String,
    /// The command, for `sh -c`. The end of its standard error is the reason of a failure. It gets LIFTBRIDGE_STREAM,
    /// LIFTBRIDGE_PARTITION, LIFTBRIDGE_OFFSET and LIFTBRIDGE_TRIES. If they are text, it also gets LIFTBRIDGE_KEY,
    /// LIFTBRIDGE_MESSAGE_ID, and headers: `Trace-Id` is LIFTBRIDGE_HEADER_TRACE_ID. LIFTBRIDGE_OMITTED_HEADERS counts
    /// those that only `--input json` has. The exit codes 126 and 127 end the worker.
    #[arg(long, value_name = "COMMAND")]
    exec: String,
    /// What the command gets on standard input.
    #[arg(long, value_enum, default_value_t = InputForm::Value, value_name = "FORM")]
    input: InputForm,
    /// Turn each value that has a schema into JSON. If that fails, so does the attempt.
    #[arg(long)]
    decode: bool,
    /// Keep LIFTBRIDGE_USER, LIFTBRIDGE_PASSWORD and LIFTBRIDGE_TOKEN from the command. Use it unless the command logs
    /// in.
    #[arg(long)]
    hide_credentials: bool,
    /// How many commands run side by side.
    #[arg(long, default_value = "1", value_parser = clap::value_parser!(u16).range(1..=256), value_name = "COUNT")]
    at_once: u16,
    /// After this exit code, the message becomes a dead letter without further attempts.
    #[arg(long, value_parser = clap::value_parser!(i32).range(1..=255), value_name = "CODE")]
    reject_code: Option<i32>,
    /// A command that runs for longer is killed, and its attempt has failed: 1h by default. It can be days.
    #[arg(long, value_parser = time_limit, value_name = "TIME")]
    job_timeout: Option<Duration>,
    /// After `work`, the older name of --job-timeout. Before `work`, the wait for servers, as in all commands.
    #[arg(long = "timeout", value_parser = time_limit, value_name = "TIME", conflicts_with = "job_timeout")]
    older_job_timeout: Option<Duration>,
    /// How long to wait for a connection or an answer: the same as --timeout before `work`.
    // It has the id of the global flag. So clap gives its value to that one, and leaves the name `--timeout` free here.
    #[arg(id = "timeout", long = "server-timeout", value_parser = values::duration, value_name = "TIME")]
    _server_timeout: Option<Duration>,
    /// Kill a command whose message has lost its lock, as after a crash of the server. Otherwise it may run beside the
    /// next attempt.
    #[arg(long)]
    kill_on_lost_lock: bool,
    /// End after so many attempts.
    #[arg(long, visible_alias = "limit")]
    count: Option<u64>,
    /// End when no message has come for this long, and no command runs. Retries and delayed messages may still wait.
    #[arg(long, value_parser = values::duration, value_name = "TIME")]
    idle: Option<Duration>,
}

impl WorkArguments {
    fn time_limit(&self) -> Duration {
        self.job_timeout.or(self.older_job_timeout).unwrap_or(Duration::from_hours(1))
    }
}

fn time_limit(text: &str) -> Result<Duration, String> {
    let time = values::duration(text).map_err(|error| error.to_string())?;
    if time.is_zero() {
        return Err("it must be more than 0".to_owned());
    }
    Ok(time)
}

pub(super) async fn run(arguments: WorkArguments, client: &Client) -> Result<(), Failure> {
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stop = async || tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} };
    let member = format!("{}-{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id());
    let builder = client.queue(&arguments.queue).member(member).at_once(arguments.at_once.into());
    // The time limit of the command bounds the extensions.
    let mut queue = builder.independent_jobs().extend_for(Duration::MAX).open().await?;
    let runner = Arc::new(Runner { decoders: arguments.decode.then(|| Decoders::new(client)), arguments });
    let mut worker = Worker { runner, running: JoinSet::new(), confirming: JoinSet::new(), failure: None };

    let end = tokio::select! {
        biased;
        () = stop() => End::Signal,
        end = worker.take_jobs(&mut queue) => end,
    };
    if end == End::Signal && !worker.running.is_empty() {
        note!("waiting for the commands that run; a second signal kills them");
    }

    // The worker takes no more messages while its commands end.
    let closed = queue.close();
    let has_finished = end != End::NoServer && tokio::select! { () = worker.finish() => true, () = stop() => false };
    if has_finished {
        tokio::select! { () = closed => {}, () = stop() => {} }
    } else {
        worker.running.shutdown().await;
        if tokio::time::timeout(HURRIED_CLOSE_TIMEOUT, closed).await.is_err() {
            warn("not all outcomes were confirmed, so their messages may come again");
        }
    }
    if end == End::Idle {
        note_remaining(client, &worker.runner.arguments.queue).await;
    }
    worker.failure.map_or(Ok(()), Err)
}

/// Why the worker takes no more messages.
#[derive(Clone, Copy, PartialEq, Eq)]
enum End {
    Signal,
    Count,
    Idle,
    NoServer,
    Failure,
}

struct Worker {
    runner: Arc<Runner>,
    running: JoinSet<Result<Option<Unconfirmed>, Failure>>,
    confirming: JoinSet<()>,
    /// The first one.
    failure: Option<Failure>,
}

impl Worker {
    async fn take_jobs(&mut self, queue: &mut Queue) -> End {
        let idle = self.runner.arguments.idle;
        let mut left = self.runner.arguments.count.unwrap_or(u64::MAX);
        while self.failure.is_none() {
            if left == 0 {
                return End::Count;
            }
            tokio::select! {
                biased;
                Some(ended) = self.running.join_next() => self.on_ended(ended.unwrap_or(Ok(None))),
                job = queue.next() => match job {
                    Ok(job) => {
                        self.running.spawn(Arc::clone(&self.runner).attempt(job));
                        left -= 1;
                    }
                    Err(error) => self.failure = Some(error.into()),
                },
                () = tokio::time::sleep(idle.unwrap_or_default()), if idle.is_some() && self.running.is_empty() => {
                    // Without a server, silence does not mean that the queue is empty.
                    if let Some(error) = queue.trouble() {
                        self.failure = Some(error.into());
                        return End::NoServer;
                    }
                    // With order by key, the next message comes only when the outcome before it is stored.
                    while self.confirming.try_join_next().is_some() {}
                    if self.confirming.is_empty() {
                        return End::Idle;
                    }
                }
            }
        }
        End::Failure
    }

    fn on_ended(&mut self, ended: Result<Option<Unconfirmed>, Failure>) {
        while self.confirming.try_join_next().is_some() {}
        match ended {
            Ok(Some(outcome)) => {
                self.confirming.spawn(outcome.warn_unless_confirmed());
            }
            Ok(None) => {}
            Err(failure) => {
                self.failure.get_or_insert(failure);
            }
        }
    }

    /// Waits for the commands that run, and for the answers to their outcomes.
    async fn finish(&mut self) {
        while let Some(ended) = self.running.join_next().await {
            self.on_ended(ended.unwrap_or(Ok(None)));
        }
        while self.confirming.join_next().await.is_some() {}
    }
}

/// An idle worker does not prove that the queue is empty.
async fn note_remaining(client: &Client, queue: &str) {
    // A worker needs no right to describe its queue.
    let Ok(info) = client.describe_queue(queue).await else { return };
    let count: u64 = info.partitions.iter().map(|it| it.waiting + it.delayed + it.backlog.unwrap_or_default()).sum();
    if count > 0 {
        note!("no message has come in time, but the queue still has {count}: see `queues describe`");
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use crate::Arguments;
    use crate::commands::Command;
    use crate::commands::queues::QueuesCommand;

    #[track_caller]
    fn check(line: &str, server_seconds: u64, job_seconds: u64) {
        let arguments = Arguments::try_parse_from(format!("admin {line} q --exec true").split(' ')).unwrap();
        let Command::Queues(QueuesCommand::Work(work)) = arguments.command else { panic!("another command") };
        assert_eq!(arguments.connection.timeout.as_secs(), server_seconds);
        assert_eq!(work.time_limit().as_secs(), job_seconds);
    }

    #[test]
    fn the_wait_for_servers_and_the_time_of_a_job_are_apart() {
        check("queues work", 10, 3600);
        check("--timeout 3s queues work", 3, 3600);
        check("queues --timeout 3s work", 3, 3600);
        check("queues work --timeout 5s", 10, 5);
        check("--timeout 3s queues work --timeout 5s", 3, 5);
        check("queues work --server-timeout 3s --job-timeout 2h", 3, 7200);
    }
}
