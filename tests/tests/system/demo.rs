//! `liftbridge demo`, as an installed copy runs it: outside of the checkout.

use std::net::TcpListener;
use std::path::Path;
use std::process::Stdio;

use liftbridge_tests::admin::{admin_offline, run};
use liftbridge_tests::server::{Output, binary, within};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;
use tokio::net::TcpStream;
use tokio::process::{Child, Command};

/// A demo that has printed its last line.
struct Demo {
    process: Child,
    printed: String,
    errors: Output,
    /// The working directory of the demo, and its directory for temporary files.
    directory: TempDir,
}

fn command(program: &Path, directory: &Path) -> Command {
    let mut command = Command::new(program);
    command.args(["demo", "--free-ports"]).current_dir(directory).env("TMPDIR", directory);
    // A terminal sends Ctrl-C to a process group.
    command.process_group(0).stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

impl Demo {
    async fn start() -> Self {
        let directory = TempDir::new().unwrap();
        let mut command = command(&binary("liftbridge"), directory.path());
        // Either of these would stop the demo if it took them.
        command.env("LIFTBRIDGE_TLS_CERT", "missing.pem").env("LIFTBRIDGE_TOKEN", "of another cluster");
        let mut process = command.spawn().unwrap();
        let (output, errors) =
            (Output::collect(process.stdout.take().unwrap()), Output::collect(process.stderr.take().unwrap()));
        let last = within("the last line of the demo", output.line_with("Ctrl-C")).await;
        assert!(last.is_some(), "{}", errors.all().await);
        Self { process, printed: output.so_far(), errors, directory }
    }

    fn address(&self, protocol: &str) -> String {
        self.printed.lines().find_map(|line| line.strip_prefix(protocol)).unwrap().trim().to_owned()
    }

    fn id(&self) -> Pid {
        Pid::from_raw(self.process.id().unwrap().try_into().unwrap()).unwrap()
    }

    /// Returns the exit code and the standard error, once no process and no file is left.
    async fn ended(&mut self) -> (Option<i32>, String) {
        let group = self.id();
        let status = within("the end of the demo", self.process.wait()).await.unwrap();
        assert!(rustix::process::test_kill_process_group(group).is_err(), "the server still runs");
        assert_eq!(std::fs::read_dir(self.directory.path()).unwrap().count(), 0);
        (status.code(), self.errors.all().await)
    }
}

impl Drop for Demo {
    fn drop(&mut self) {
        if self.process.id().is_some() {
            let _ = kill_process_group(self.id(), Signal::KILL);
        }
    }
}

#[tokio::test]
async fn the_demo_serves_the_sample_until_ctrl_c() {
    let mut demo = Demo::start().await;
    assert!(
        demo.printed.contains("855 acknowledged")
            && demo.printed.contains(r#","year":2013,"month":1,"day":1,"hour":1,"#),
        "{}",
        demo.printed
    );
    assert_eq!(demo.address("Console"), format!("http://{}", demo.address("HTTP")));
    for protocol in ["gRPC", "HTTP", "Kafka", "NATS"] {
        let connection = TcpStream::connect(demo.address(protocol)).await.unwrap();
        assert!(connection.peer_addr().unwrap().ip().is_loopback(), "{protocol}");
    }
    let read = admin_offline(&["--address", &demo.address("gRPC"), "subscribe", "weather", "--values"]).await;
    assert_eq!(read.succeeded().lines().count(), 855);

    kill_process_group(demo.id(), Signal::INT).unwrap();
    assert_eq!(demo.ended().await.0, Some(0));
}

#[tokio::test]
async fn a_closed_terminal_and_a_signal_to_the_demo_alone_clean_up_too() {
    for signal in [Signal::HUP, Signal::TERM] {
        let mut demo = Demo::start().await;
        kill_process(demo.id(), signal).unwrap();
        assert_eq!(demo.ended().await.0, Some(0), "{signal:?}");
    }
}

#[tokio::test]
async fn a_port_in_use_is_named() {
    // If this fails, another program has the port, which is as good.
    let _taken = TcpListener::bind("127.0.0.1:9292");
    let refused = run("liftbridge", &["demo"]).await;
    assert_eq!(refused.code, 1);
    assert!(refused.stderr.contains("port 9292") && refused.stderr.contains("`--free-ports`"), "{}", refused.stderr);
}

#[tokio::test]
async fn a_missing_server_is_named() {
    // A link needs the same file system as the program.
    let directory = TempDir::new_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let alone = directory.path().join("liftbridge");
    std::fs::hard_link(binary("liftbridge"), &alone).unwrap();
    let refused = command(&alone, directory.path()).env("PATH", directory.path()).output().await.unwrap();
    assert_eq!(refused.status.code(), Some(1));
    assert!(String::from_utf8_lossy(&refused.stderr).contains("install `liftbridged`"), "{refused:?}");
    assert_eq!(std::fs::read_dir(directory.path()).unwrap().count(), 1, "only the program is left");
}
