//! Runs the command once, and says how it has ended.

use std::io::{self, Read, Seek, Write};
use std::os::unix::process::ExitStatusExt;
use std::process::{Command, ExitStatus, Stdio};
use std::sync::Mutex;
use std::time::Duration;

use liftbridge_types::duration_text;
use rustix::process::Signal;
use tokio::sync::watch;
use tokio::time::timeout;

use super::guard::Guard;
use super::platform;

/// The most bytes of the reason of a failure. Servers would cut off the end of a longer one.
const REASON_BYTES_MAX: usize = 1024;
/// How long the end of standard error may take after the command has ended. A process that it has started may hold it.
const STDERR_TIMEOUT: Duration = Duration::from_secs(1);
/// When a signal ends a program, its shell exits with this plus the number of the signal.
const SIGNAL_CODE_BASE: i32 = 128;

/// On macOS, a process can inherit a pipe that another thread is just making. It would keep a guard's pipe open.
static SPAWNING: Mutex<()> = Mutex::new(());

pub(super) enum Ending {
    Succeeded,
    Failed { code: Option<i32>, reason: String },
}

/// Dropping the future kills the command.
pub(super) async fn run(mut command: Command, input: &[u8], time_limit: Duration) -> io::Result<Ending> {
    // Not a pipe: if the worker died while it feeds one, the command would take a part of the message for all of it.
    let mut file = platform::unnamed_file()?;
    file.write_all(input)?;
    file.rewind()?;
    command.stdin(file).stderr(Stdio::piped());

    let mut guard;
    let mut child = {
        let _alone = SPAWNING.lock();
        guard = Guard::start()?;
        guard.spawn(command)?
    };
    let stderr = child.stderr.take();
    let waiting = tokio::task::spawn_blocking(move || child.wait());
    let (sender, stderr_end) = watch::channel(Vec::new());
    if let Some(stderr) = stderr {
        std::thread::Builder::new().spawn(move || pass_on(stderr, &sender))?;
    }

    let Ok(status) = timeout(time_limit, waiting).await else {
        drop(guard);
        let cause = format!("the command has not ended within {}", duration_text(time_limit));
        let reason = end_of(&format!("{}\n{cause}", last_text(stderr_end).await));
        return Ok(Ending::Failed { code: None, reason });
    };
    guard.forget_command();
    let status = status??;
    let stderr = last_text(stderr_end).await;
    if status.success() {
        // To start a service can be the job. What a failed command leaves would run beside the next attempt.
        guard.dismiss();
        return Ok(Ending::Succeeded);
    }
    Ok(Ending::Failed { code: status.code(), reason: reason(status, &stderr) })
}

/// Copies the command's standard error to ours, and keeps its end.
fn pass_on(mut stderr: impl Read, end: &watch::Sender<Vec<u8>>) {
    let mut buffer = [0; 4096];
    while let Ok(count @ 1..) = stderr.read(&mut buffer) {
        end.send_modify(|end| {
            end.extend_from_slice(&buffer[..count]);
            end.drain(..end.len().saturating_sub(REASON_BYTES_MAX));
        });
        let _ = io::stderr().write_all(&buffer[..count]);
    }
}

async fn last_text(mut end: watch::Receiver<Vec<u8>>) -> String {
    let until_closed = async { while end.changed().await.is_ok() {} };
    let _ = timeout(STDERR_TIMEOUT, until_closed).await;
    String::from_utf8_lossy(&end.borrow()).trim_start_matches(char::REPLACEMENT_CHARACTER).trim().to_owned()
}

/// The cause is in the last line, which is the one that lists show.
fn reason(status: ExitStatus, stderr: &str) -> String {
    let code = status.code().unwrap_or_default();
    let cause = if let Some(signal) = status.signal() {
        let name = signal_name(signal).map(|name| format!(" ({name})")).unwrap_or_default();
        format!("the command was ended by signal {signal}{name}")
    } else if let Some(name) = signal_name(code - SIGNAL_CODE_BASE) {
        format!("exit code {code}, as after signal {} ({name})", code - SIGNAL_CODE_BASE)
    } else if stderr.is_empty() {
        format!("the command has ended with exit code {code}")
    } else {
        String::new()
    };
    end_of(&format!("{stderr}\n{cause}"))
}

fn end_of(text: &str) -> String {
    let text = text.trim();
    text[text.ceil_char_boundary(text.len().saturating_sub(REASON_BYTES_MAX))..].to_owned()
}

fn signal_name(number: i32) -> Option<&'static str> {
    Some(match Signal::from_named_raw(number)? {
        Signal::HUP => "SIGHUP",
        Signal::INT => "SIGINT",
        Signal::QUIT => "SIGQUIT",
        Signal::ILL => "SIGILL",
        Signal::TRAP => "SIGTRAP",
        Signal::ABORT => "SIGABRT",
        Signal::BUS => "SIGBUS",
        Signal::FPE => "SIGFPE",
        Signal::KILL => "SIGKILL",
        Signal::USR1 => "SIGUSR1",
        Signal::SEGV => "SIGSEGV",
        Signal::USR2 => "SIGUSR2",
        Signal::PIPE => "SIGPIPE",
        Signal::ALARM => "SIGALRM",
        Signal::TERM => "SIGTERM",
        Signal::XCPU => "SIGXCPU",
        Signal::XFSZ => "SIGXFSZ",
        Signal::SYS => "SIGSYS",
        _ => return None,
    })
}

/// Whether a command begins with a program that is missing or not executable. `false` if its first word needs a shell
/// to be understood.
pub(super) fn lacks_program(command: &str) -> bool {
    const CHECK: &str = r#"case $1 in */*) [ -f "$1" ] && [ -x "$1" ];; *) command -v "$1";; esac"#;
    let is_plain = |word: &&str| word.chars().all(|it| it.is_alphanumeric() || "/._-+".contains(it));
    let Some(program) = command.split_whitespace().next().filter(is_plain) else { return false };
    let checked = Command::new("sh").args(["-c", CHECK, "sh", program]).output();
    checked.is_ok_and(|checked| !checked.status.success())
}
