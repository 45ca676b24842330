//! Ends a command and its children with the worker, even after SIGKILL.
//!
//! Each command has a guard: a shell that leads its process group, and reads a pipe from the worker. The system closes
//! that pipe however the worker ends. The guard starts first, so the command is never without one.

use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process_group};

/// The last line of its input is the id of the command, or empty. It walks the tree below the command, because programs
/// such as `timeout` leave the group. It ignores the signals that the whole group may get.
const SCRIPT: &str = r#"
trap '' HUP INT QUIT TERM USR1 USR2 TSTP TTIN TTOU
tree() {
    echo "$1"
    for child in $(cat /proc/"$1"/task/*/children || pgrep -P "$1"); do tree "$child"; done
}
root=
while read -r line; do root=$line; done
if [ -n "$root" ]; then
    for process in $(tree "$root"); do
        kill -s KILL -- "-$process" || kill -s KILL "$process"
    done
fi
kill -s KILL 0
"#;
/// How long the worker waits for a guard that kills.
const KILL_TIMEOUT: Duration = Duration::from_secs(5);
const KILL_CHECK_INTERVAL: Duration = Duration::from_millis(1);

/// Dropping it kills the command with all that it has started.
pub(super) struct Guard {
    /// `None` once it is dismissed.
    shell: Option<Child>,
    group: Pid,
}

impl Guard {
    pub(super) fn start() -> io::Result<Self> {
        let mut shell = Command::new("sh");
        // In a group of its own, Ctrl-C reaches neither it nor the command.
        shell.args(["-c", SCRIPT, "liftbridge-job-guard"]).process_group(0);
        let shell = shell.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null()).spawn()?;
        Ok(Self { group: Pid::from_child(&shell), shell: Some(shell) })
    }

    /// Starts the command in the guard's group, as a child of the worker.
    pub(super) fn spawn(&mut self, mut command: Command) -> io::Result<Child> {
        let child = command.process_group(self.group.as_raw_pid()).spawn()?;
        self.tell(&format!("{}\n", child.id()));
        Ok(child)
    }

    /// The command has ended, so another process can get its id.
    pub(super) fn forget_command(&mut self) {
        self.tell("\n");
    }

    fn tell(&mut self, line: &str) {
        if let Some(pipe) = self.shell.as_mut().and_then(|shell| shell.stdin.as_mut()) {
            // If the guard was killed, the drop still ends the group.
            let _ = pipe.write_all(line.as_bytes());
        }
    }

    /// Ends only the guard.
    pub(super) fn dismiss(mut self) {
        if let Some(mut shell) = self.shell.take() {
            let _ = shell.kill();
            let _ = shell.wait();
        }
    }
}

impl Drop for Guard {
    fn drop(&mut self) {
        let Some(mut shell) = self.shell.take() else { return };
        drop(shell.stdin.take());
        // The message must not be free for its next attempt before this one has ended.
        tokio::task::block_in_place(|| {
            let deadline = Instant::now() + KILL_TIMEOUT;
            while matches!(shell.try_wait(), Ok(None)) && Instant::now() < deadline {
                std::thread::sleep(KILL_CHECK_INTERVAL);
            }
            let _ = kill_process_group(self.group, Signal::KILL);
            let _ = shell.wait();
        });
    }
}
