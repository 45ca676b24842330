//! `queues work`: a worker that runs a command for each message.

use std::io::{self, Read, Write};
use std::os::unix::process::{CommandExt, ExitStatusExt};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use liftbridge_client::{Client, Job, ReceivedMessage};
use liftbridge_types::duration_text;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::signal::unix::{SignalKind, signal};
use tokio::task::JoinSet;

use crate::failure::{Failure, warn};
use crate::output::note;
use crate::values;

/// So much of the end of standard error is the reason of a failure. Servers keep no more.
const REASON_BYTES_MAX: usize = 1024;
/// How long the end of standard error may take after the command has ended. A process that it has started may hold it.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);
/// A longer key is not put into the environment, which has a limit.
const KEY_BYTES_MAX: usize = 32 * 1024;
/// The codes of a shell that cannot find or run a command.
const NOT_RUN: [i32; 2] = [126, 127];

/// The variables with the worker's login.
const CREDENTIALS: [&str; 3] = ["LIFTBRIDGE_USER", "LIFTBRIDGE_PASSWORD", "LIFTBRIDGE_TOKEN"];

#[derive(Debug, clap::Args)]
pub(crate) struct WorkArguments {
    /// The name of the queue.
    queue: String,
    /// The command, for `sh -c`. The end of its standard error is the reason of a failure. It gets LIFTBRIDGE_STREAM,
    /// LIFTBRIDGE_PARTITION, LIFTBRIDGE_OFFSET, LIFTBRIDGE_TRIES, and LIFTBRIDGE_KEY if the key is text.
    #[arg(long, value_name = "COMMAND")]
    exec: String,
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
    /// A command that runs for longer is killed, and its attempt has failed. At most 1h.
    #[arg(long, default_value = "1h", value_parser = time_limit, value_name = "TIME")]
    timeout: Duration,
    /// End after so many attempts.
    #[arg(long, visible_alias = "limit")]
    count: Option<u64>,
    /// End when no message has come for this long, and no command runs.
    #[arg(long, value_parser = values::duration, value_name = "TIME")]
    idle: Option<Duration>,
}

/// The client extends a lock for an hour. After that, another worker would get the message.
fn time_limit(text: &str) -> Result<Duration, String> {
    let time = values::duration(text).map_err(|error| error.to_string())?;
    if time.is_zero() || time > Duration::from_hours(1) {
        return Err("it is at most 1h".to_owned());
    }
    Ok(time)
}

pub(super) async fn run(arguments: WorkArguments, client: &Client) -> Result<(), Failure> {
    let arguments = Arc::new(arguments);
    let mut running = JoinSet::new();
    let mut interrupt = signal(SignalKind::interrupt())?;
    let mut terminate = signal(SignalKind::terminate())?;
    let mut stop = async || tokio::select! { _ = interrupt.recv() => {}, _ = terminate.recv() => {} };
    let member = format!("{}-{}", rustix::system::uname().nodename().to_string_lossy(), std::process::id());
    let mut queue = client.queue(&arguments.queue).member(member).at_once(arguments.at_once.into()).open().await?;
    let mut left = arguments.count.unwrap_or(u64::MAX);
    let mut result = Ok(());
    while left > 0 && result.is_ok() {
        tokio::select! {
            biased;
            () = stop() => {
                if !running.is_empty() {
                    note!("waiting for the commands that run; a second signal kills them");
                }
                break;
            }
            Some(ended) = running.join_next() => result = ended.unwrap_or(Ok(())),
            job = queue.next() => match job {
                Ok(job) => {
                    running.spawn(work_on(job, Arc::clone(&arguments)));
                    left -= 1;
                }
                Err(error) => result = Err(error.into()),
            },
            () = tokio::time::sleep(arguments.idle.unwrap_or_default()), if arguments.idle.is_some() && running.is_empty() => {
                // Without a server, silence does not mean that the queue is empty.
                result = queue.trouble().map_or(Ok(()), |error| Err(error.into()));
                break;
            }
        }
    }

    // The worker takes no more messages while its commands end.
    let closed = queue.close();
    let ending = async {
        while let Some(ended) = running.join_next().await {
            result = std::mem::replace(&mut result, Ok(())).and(ended.unwrap_or(Ok(())));
        }
    };
    tokio::select! { () = ending => {}, () = stop() => {} }
    running.shutdown().await;
    closed.await;
    result
}

/// Fails if the command cannot be run. The other messages would only lose their attempts.
async fn work_on(job: Job, arguments: Arc<WorkArguments>) -> Result<(), Failure> {
    let ReceivedMessage { stream, partition, offset, .. } = job.message();
    let attempt = format!("{stream}/{partition}/{offset}, try {}", job.tries());
    let (code, reason) = match execute(&job, &arguments).await {
        Ok(Some((status, stderr))) => (status.code(), if stderr.is_empty() { describe(status) } else { stderr }),
        Ok(None) => (None, format!("the command has not ended within {}", duration_text(arguments.timeout))),
        Err(error) => {
            job.release();
            return Err(Failure::NotRun { reason: error.to_string() });
        }
    };
    if code != Some(0) {
        note!("{attempt} has failed: {}", reason.lines().last().unwrap_or_default());
    }

    let is_not_run = code.is_some_and(|code| NOT_RUN.contains(&code)) && code != arguments.reject_code;
    let settled = match code {
        Some(0) => job.ack(),
        Some(_) if code == arguments.reject_code => job.reject(&reason),
        _ => job.retry(&reason),
    };
    if is_not_run {
        return Err(Failure::NotRun { reason });
    }
    if let Err(error) = settled.await {
        warn(&format!("{attempt}: {error}"));
    }
    Ok(())
}

fn describe(status: ExitStatus) -> String {
    match status.signal() {
        Some(signal) => format!("the command was ended by signal {signal}"),
        None => format!("the command has ended with exit code {}", status.code().unwrap_or_default()),
    }
}

/// Kills a command with all that it has started, unless it has ended.
struct Killing(Option<Pid>);

impl Drop for Killing {
    fn drop(&mut self) {
        if let Some(group) = self.0 {
            let _ = kill_process_group(group, Signal::KILL);
        }
    }
}

/// The exit status and the end of standard error. `None` if the time is over.
async fn execute(job: &Job, arguments: &WorkArguments) -> io::Result<Option<(ExitStatus, String)>> {
    let ReceivedMessage { stream, partition, offset, key, value, .. } = job.message();
    let key = key.as_deref().filter(|key| key.len() <= KEY_BYTES_MAX && !key.contains(&0)).map(str::from_utf8);
    let mut command = Command::new("sh");
    // The message is only ever data, never a part of the command. In its own group, Ctrl-C does not reach it.
    command.args(["-c", &arguments.exec]).process_group(0).stdin(Stdio::piped()).stderr(Stdio::piped());
    command.env("LIFTBRIDGE_STREAM", stream).env("LIFTBRIDGE_PARTITION", partition.to_string());
    command.env("LIFTBRIDGE_OFFSET", offset.to_string()).env("LIFTBRIDGE_TRIES", job.tries().to_string());
    command.env_remove("LIFTBRIDGE_KEY").envs(key.and_then(Result::ok).map(|key| ("LIFTBRIDGE_KEY", key)));
    if arguments.hide_credentials {
        for name in CREDENTIALS {
            command.env_remove(name);
        }
    }

    let child = command.spawn()?;
    let value = value.clone();
    let mut killing = Killing(Some(Pid::from_child(&child)));
    let waiting = tokio::task::spawn_blocking(move || feed_and_wait(child, value));
    let Ok(ended) = tokio::time::timeout(arguments.timeout, waiting).await else { return Ok(None) };
    killing.0 = None;
    ended?.map(Some)
}

fn feed_and_wait(mut child: Child, value: bytes::Bytes) -> io::Result<(ExitStatus, String)> {
    let stdin = child.stdin.take();
    let stderr = child.stderr.take();
    let (sender, ends) = mpsc::channel();
    // A command need not read its input.
    std::thread::Builder::new().spawn(move || stdin.map(|mut stdin| stdin.write_all(&value)))?;
    std::thread::Builder::new().spawn(move || stderr.map(|stderr| sender.send(pass_on(stderr))))?;
    Ok((child.wait()?, ends.recv_timeout(STDERR_TIMEOUT).unwrap_or_default()))
}

/// Copies the command's standard error to ours, and returns its end.
fn pass_on(mut stderr: impl Read) -> String {
    let mut buffer = [0; 4096];
    let mut end = Vec::new();
    while let Ok(count @ 1..) = stderr.read(&mut buffer) {
        let _ = io::stderr().write_all(&buffer[..count]);
        end.extend_from_slice(&buffer[..count]);
        end.drain(..end.len().saturating_sub(REASON_BYTES_MAX));
    }
    String::from_utf8_lossy(&end).trim_start_matches(char::REPLACEMENT_CHARACTER).trim().to_owned()
}
