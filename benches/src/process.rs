//! Starts and stops servers as separate processes, and measures the resources that they use.

use std::fs;
use std::io::{BufRead as _, BufReader};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, ChildStderr, Command, Stdio};
use std::time::{Duration, Instant};

use liftbridge_tests::server::{Options, command_of, ready_part};
use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::{Failure, directory};

/// A running server. It is killed when this value is dropped.
pub(crate) struct ServerProcess {
    child: Child,
    address: SocketAddr,
    peer_address: Option<SocketAddr>,
    nats_address: Option<SocketAddr>,
    http_address: Option<SocketAddr>,
    kafka_address: Option<SocketAddr>,
    mqtt_address: Option<SocketAddr>,
    ready_after: Duration,
    /// The server's standard error. It must stay open, because the server would end if it wrote to a closed pipe.
    _stderr: Option<BufReader<ChildStderr>>,
}

impl ServerProcess {
    /// Starts the server that is measured on this data directory, with default settings.
    pub(crate) fn liftbridged(data: &Path) -> Result<Self, Failure> {
        Self::start(liftbridged(data)?)
    }

    /// Starts it with an endpoint for NATS clients.
    pub(crate) fn with_nats(data: &Path) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.arg("--embedded-nats").env("LIFTBRIDGE_NATS_LISTEN", "127.0.0.1:0");
        Self::start(command)
    }

    /// Starts it with a listener for this many MQTT clients.
    pub(crate) fn with_mqtt(data: &Path, connections: u32) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.args(["--mqtt-listen", "127.0.0.1:0"]).env("LIFTBRIDGE_LIMITS_CONNECTIONS", connections.to_string());
        Self::start(command)
    }

    /// Starts it with listeners for MQTT clients and Kafka clients.
    pub(crate) fn with_mqtt_and_kafka(data: &Path) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.args(["--mqtt-listen", "127.0.0.1:0", "--kafka-listen", "127.0.0.1:0"]);
        Self::start(command)
    }

    /// Starts it with a master key for encryption.
    pub(crate) fn with_master_key(data: &Path) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.env("LIFTBRIDGE_ENCRYPTION_KEY", "a key of 32 bytes, no secret one");
        Self::start(command)
    }

    /// Starts `nats-server`, the original NATS server. `None` if it is not installed.
    pub(crate) fn nats_server() -> Result<Option<Self>, Failure> {
        const LISTENS: &str = "Listening for client connections on ";
        let mut command = Command::new("nats-server");
        command.args(["--addr", "127.0.0.1", "--port", "-1"]).stderr(Stdio::piped());
        let mut child = match command.spawn() {
            Ok(child) => child,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let stderr = child.stderr.take().map(BufReader::new);
        let mut process = Self::of(child);
        let mut stderr = stderr.ok_or("its output is piped")?;
        let mut line = String::new();
        while !line.contains(LISTENS) {
            line.clear();
            if stderr.read_line(&mut line)? == 0 {
                return Err("nats-server ended".into());
            }
        }
        process.address = line.rsplit(' ').next().unwrap_or_default().trim().parse()?;
        process._stderr = Some(stderr);
        Ok(Some(process))
    }

    /// Starts Mosquitto with its defaults, which listen only on the loopback interface. `None` if it is not installed.
    pub(crate) fn mosquitto() -> Result<Option<Self>, Failure> {
        const START_TIME_MAX: Duration = Duration::from_secs(10);
        // Mosquitto inherits the limit of open files. Liftbridge raises its own in the same way.
        let limit = getrlimit(Resource::Nofile);
        setrlimit(Resource::Nofile, Rlimit { current: limit.maximum, ..limit })?;
        // Mosquitto cannot choose a free port.
        let address = TcpListener::bind("127.0.0.1:0")?.local_addr()?;
        let mut command = Command::new("mosquitto");
        command.arg("-p").arg(address.port().to_string()).stdout(Stdio::null()).stderr(Stdio::null());
        let mut process = match command.spawn() {
            Ok(child) => Self::of(child),
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error.into()),
        };
        let begun = Instant::now();
        while let Err(error) = TcpStream::connect(address) {
            if process.child.try_wait()?.is_some() || begun.elapsed() > START_TIME_MAX {
                return Err(format!("mosquitto does not listen on {address}: {error}").into());
            }
            std::thread::sleep(Duration::from_millis(10));
        }
        process.mqtt_address = Some(address);
        Ok(Some(process))
    }

    fn of(child: Child) -> Self {
        let unknown = SocketAddr::from(([127, 0, 0, 1], 0));
        let ready_after = Duration::ZERO;
        Self {
            child,
            address: unknown,
            peer_address: None,
            nats_address: None,
            http_address: None,
            kafka_address: None,
            mqtt_address: None,
            ready_after,
            _stderr: None,
        }
    }

    /// Starts a member of a cluster. It joins the cluster of the server at `seed`, or creates a new one.
    pub(crate) fn member(data: &Path, seed: Option<SocketAddr>) -> Result<Self, Failure> {
        Self::start_member(liftbridged(data)?, seed)
    }

    /// The same with a listener for MQTT clients.
    pub(crate) fn mqtt_member(data: &Path, seed: Option<SocketAddr>) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.args(["--mqtt-listen", "127.0.0.1:0"]);
        Self::start_member(command, seed)
    }

    fn start_member(mut command: Command, seed: Option<SocketAddr>) -> Result<Self, Failure> {
        command.args(["--cluster-listen", "127.0.0.1:0"]);
        if let Some(seed) = seed {
            command.arg("--join").arg(seed.to_string());
        }
        Self::start(command)
    }

    /// Restarts a member on its data, with the same address for the other servers.
    pub(crate) fn member_again(data: &Path, peer_address: SocketAddr) -> Result<Self, Failure> {
        let mut command = liftbridged(data)?;
        command.arg("--cluster-listen").arg(peer_address.to_string());
        Self::start(command)
    }

    /// Starts a server with these arguments. It writes its log anew into the file `log`.
    pub(crate) fn logging(data: &Path, log: &Path, arguments: &[String]) -> Result<Self, Failure> {
        let mut command = command_of(&directory::binaries()?.join("liftbridged"), data, &Options::default()).into_std();
        command.args(arguments).stderr(fs::File::create(log)?);
        Self::start(command)
    }

    /// Starts this `liftbridged` with a listener for Kafka clients, and with these lines in its file of settings.
    pub(crate) fn configured(program: &Path, data: &Path, settings: &str) -> Result<Self, Failure> {
        let file = data.with_extension("yaml");
        fs::write(&file, format!("logging.level: error\n{settings}"))?;
        let mut command = command_of(program, data, &Options::default()).into_std();
        command.args(["--kafka-listen", "127.0.0.1:0", "--config"]).arg(file);
        Self::start(command)
    }

    /// Starts the program that receives a plain copy of files.
    pub(crate) fn file_receiver(file: &Path) -> Result<Self, Failure> {
        let mut command = Command::new(directory::binaries()?.join("file-receiver"));
        command.arg(file);
        Self::start(command)
    }

    /// Starts the server that does no work.
    pub(crate) fn noop() -> Result<Self, Failure> {
        Self::start(Command::new(directory::binaries()?.join("noop-server")))
    }

    fn start(mut command: Command) -> Result<Self, Failure> {
        let begun = Instant::now();
        let child = command.stdin(Stdio::null()).stdout(Stdio::piped()).spawn()?;
        // From here on, an error kills the process.
        let mut process = Self::of(child);
        let line = process.ready_line()?;
        let address = |name| ready_part(&line, name).map(str::parse);
        process.address =
            address("grpc=").ok_or_else(|| format!("a server ended, or said `{}`", line.trim_end()))??;
        process.peer_address = address("peer=").transpose()?;
        process.nats_address = address("nats=").transpose()?;
        process.http_address = address("http=").transpose()?;
        process.kafka_address = address("kafka=").transpose()?;
        process.mqtt_address = address("mqtt=").transpose()?;
        process.ready_after = begun.elapsed();
        Ok(process)
    }

    /// Waits for the line with the server's addresses.
    fn ready_line(&mut self) -> Result<String, Failure> {
        let mut line = String::new();
        BufReader::new(self.child.stdout.take().ok_or("its output is piped")?).read_line(&mut line)?;
        Ok(line)
    }

    /// The address for clients.
    pub(crate) fn address(&self) -> SocketAddr {
        self.address
    }

    /// The address for other servers.
    pub(crate) fn peer_address(&self) -> Result<SocketAddr, Failure> {
        Ok(self.peer_address.ok_or("the server listens to no other servers")?)
    }

    /// The address for HTTP clients.
    pub(crate) fn http_address(&self) -> Result<SocketAddr, Failure> {
        Ok(self.http_address.ok_or("the server serves no HTTP clients")?)
    }

    /// The address for NATS clients.
    pub(crate) fn nats_address(&self) -> Result<SocketAddr, Failure> {
        Ok(self.nats_address.ok_or("the server serves no NATS clients")?)
    }

    /// The address for Kafka clients.
    pub(crate) fn kafka_address(&self) -> Result<SocketAddr, Failure> {
        Ok(self.kafka_address.ok_or("the server serves no Kafka clients")?)
    }

    /// The address for MQTT clients.
    pub(crate) fn mqtt_address(&self) -> Result<SocketAddr, Failure> {
        Ok(self.mqtt_address.ok_or("the server serves no MQTT clients")?)
    }

    /// The process id.
    pub(crate) fn id(&self) -> u32 {
        self.child.id()
    }

    /// The time from the start of the process until it was ready.
    pub(crate) fn ready_after(&self) -> Duration {
        self.ready_after
    }

    /// Asks the server to stop, and waits until it has.
    pub(crate) fn terminate(mut self) -> Result<(), Failure> {
        let id = Pid::from_raw(i32::try_from(self.child.id())?).ok_or("a process id is not 0")?;
        kill_process(id, Signal::TERM)?;
        let status = self.child.wait()?;
        if status.success() {
            Ok(())
        } else {
            Err(format!("a server that was asked to stop ended with {status}").into())
        }
    }

    /// Kills the server like `kill -9`.
    pub(crate) fn kill(mut self) -> Result<(), Failure> {
        self.child.kill()?;
        self.child.wait()?;
        Ok(())
    }

    /// The resident memory of the server.
    pub(crate) fn resident_kib(&self) -> Result<u64, Failure> {
        self.status_kib("VmRSS:")
    }

    /// The peak of the resident memory since [`ServerProcess::forget_peak`].
    pub(crate) fn peak_resident_kib(&self) -> Result<u64, Failure> {
        self.status_kib("VmHWM:")
    }

    /// Resets the peak of the resident memory.
    pub(crate) fn forget_peak(&self) -> Result<(), Failure> {
        Ok(fs::write(format!("/proc/{}/clear_refs", self.child.id()), "5")?)
    }

    fn status_kib(&self, name: &str) -> Result<u64, Failure> {
        let status = fs::read_to_string(format!("/proc/{}/status", self.child.id()))?;
        let line = status.lines().find_map(|line| line.strip_prefix(name)).ok_or("no memory in its status")?;
        Ok(line.trim().trim_end_matches("kB").trim_end().parse()?)
    }

    /// The number of open file descriptors, including sockets.
    pub(crate) fn open_files(&self) -> Result<u64, Failure> {
        Ok(fs::read_dir(format!("/proc/{}/fd", self.child.id()))?.count() as u64)
    }

    /// The processor time of the server's threads, without threads that have ended.
    pub(crate) fn processor_time(&self) -> Result<Duration, Failure> {
        processor_time_of(self.child.id())
    }
}

impl Drop for ServerProcess {
    fn drop(&mut self) {
        // The process may have ended already. Other errors could not be handled here.
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// The processor time of the threads that this process has now.
pub(crate) fn processor_time_of(process: u32) -> Result<Duration, Failure> {
    let mut nanos = 0;
    for thread in fs::read_dir(format!("/proc/{process}/task"))? {
        // A thread may end while its file is read.
        let Ok(text) = fs::read_to_string(thread?.path().join("schedstat")) else { continue };
        nanos += text.split(' ').next().unwrap_or_default().parse::<u64>()?;
    }
    Ok(Duration::from_nanos(nanos))
}

fn liftbridged(data: &Path) -> Result<Command, Failure> {
    let options = Options::default().with_argument("--level=error");
    Ok(command_of(&directory::binaries()?.join("liftbridged"), data, &options).into_std())
}
