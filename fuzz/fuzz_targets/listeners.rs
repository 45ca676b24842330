//! Any bytes from a client without a login, at a listener of a whole server that runs in this process. No task of the
//! server may panic. This reaches the parsers that have no target of their own: the requests of SASL, the framing of
//! gRPC, the parameters of HTTP, the frames of a WebSocket, NATS's `CONNECT`, and the greeting between servers.
//!
//! The client may read and write one stream, and nothing else. So no input can make the server connect to an address.
//! The first byte chooses the listener, unless the variable `LISTENER` names one.

#![no_main]

use std::io::{Read as _, Write as _};
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::Path;
use std::process::ExitCode;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use libfuzzer_sys::fuzz_target;
use liftbridge_auth::{Password, Rule, UserWrite, Verifiers};
use liftbridge_client::{Client, NewStream};
use socket2::{Domain, Socket, Type};
use tokio::signal::unix::{SignalKind, signal};

/// A listener, and how an input becomes the bytes for it.
struct Listener {
    name: &'static str,
    setting: &'static str,
    wrap: fn(&[u8]) -> Vec<u8>,
}

const LISTENERS: [Listener; 7] = [
    Listener { name: "http", setting: "http.listen", wrap: <[u8]>::to_vec },
    Listener { name: "websocket", setting: "http.listen", wrap: websocket },
    Listener { name: "http2", setting: "listen", wrap: |frames| [PREFACE, frames].concat() },
    Listener { name: "grpc", setting: "listen", wrap: grpc },
    Listener { name: "kafka", setting: "kafka.listen", wrap: kafka },
    Listener { name: "nats", setting: "nats.listen", wrap: <[u8]>::to_vec },
    Listener { name: "peer", setting: "clustering.listen", wrap: grpc },
];
const ADDRESS_KEYS: [&str; 5] = ["listen", "http.listen", "kafka.listen", "nats.listen", "clustering.listen"];
const SETTINGS: &str = "auth.required: true
nats.embedded: true
clustering.raft.bootstrap.seed: true
clustering.secret: a secret that no input knows
logging.level: error
";

/// The beginning of an HTTP/2 connection, with empty settings.
const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";
/// The byte between two frames of an input.
const SEPARATOR: u8 = 0xf7;
/// An input ends when the server has been silent for this long.
const SILENCE: Duration = Duration::from_millis(2);
/// The most reads for one input. A subscription may have no end.
const READS_MAX: usize = 16;

/// The addresses of [`ADDRESS_KEYS`].
static ADDRESSES: LazyLock<[SocketAddr; 5]> = LazyLock::new(start_server);
static CHOSEN: LazyLock<Option<&Listener>> = LazyLock::new(|| {
    let name = std::env::var("LISTENER").ok()?;
    Some(LISTENERS.iter().find(|listener| listener.name == name).expect("`LISTENER` names a listener"))
});

fuzz_target!(|data: &[u8]| {
    let [selector, input @ ..] = data else { return };
    let listener = CHOSEN.unwrap_or(&LISTENERS[usize::from(*selector) % LISTENERS.len()]);
    let mut socket = connect(ADDRESSES[ADDRESS_KEYS.iter().position(|setting| *setting == listener.setting).unwrap()]);
    // The server may close the connection at any byte.
    let _ = socket.write_all(&(listener.wrap)(input));
    let mut answer = [0; 16 * 1024];
    let _ = (0..READS_MAX).find(|_| !matches!(socket.read(&mut answer), Ok(1..)));
});

/// Each input comes from another address of loopback. Otherwise failed logins would lock all further ones out.
fn connect(server: SocketAddr) -> Socket {
    static COUNT: AtomicU16 = AtomicU16::new(0);
    let [high, low] = COUNT.fetch_add(1, Ordering::Relaxed).to_be_bytes();
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    socket.bind(&SocketAddr::from(([127, high, low, 2], 0)).into()).unwrap();
    socket.set_linger(Some(Duration::ZERO)).unwrap();
    socket.set_read_timeout(Some(SILENCE)).unwrap();
    socket.connect(&server.into()).expect("the server still listens");
    socket
}

fn pieces(input: &[u8]) -> impl Iterator<Item = &[u8]> {
    input.split(|byte| *byte == SEPARATOR)
}

fn length_of(piece: &[u8]) -> [u8; 4] {
    u32::try_from(piece.len()).unwrap().to_be_bytes()
}

/// Each piece is a request. The last one is sent as it is, so it has a length of its own.
fn kafka(input: &[u8]) -> Vec<u8> {
    let mut pieces: Vec<&[u8]> = pieces(input).collect();
    let last = pieces.pop().unwrap_or_default();
    pieces.iter().flat_map(|piece| [&length_of(piece), *piece].concat()).chain(last.iter().copied()).collect()
}

/// The first piece is the query, and each further one a text frame.
fn websocket(input: &[u8]) -> Vec<u8> {
    const REST: &[u8] = b" HTTP/1.1\r\nhost: localhost\r\nconnection: upgrade\r\nupgrade: websocket\r\n\
        sec-websocket-version: 13\r\nsec-websocket-key: AAAAAAAAAAAAAAAAAAAAAA==\r\n\r\n";
    let mut pieces = pieces(input);
    let mut bytes = [b"GET /v1/streams/s/messages?", pieces.next().unwrap_or_default(), REST].concat();
    bytes.extend(pieces.flat_map(|piece| [&[0x81, 0xff, 0, 0, 0, 0][..], &length_of(piece), &[0; 4], piece].concat()));
    bytes
}

/// The first piece has the path, and lines with further headers. Each further piece is a `DATA` frame.
fn grpc(input: &[u8]) -> Vec<u8> {
    let frame =
        |kind: u8, flags: u8, payload: &[u8]| [&length_of(payload)[1..], &[kind, flags, 0, 0, 0, 1], payload].concat();
    let mut pieces = pieces(input);
    let head = [b":method\nPOST\n:scheme\nhttp\n:authority\nx\n:path\n", pieces.next().unwrap_or_default()].concat();
    let mut block = Vec::new();
    for (index, line) in head.split(|byte| *byte == b'\n').enumerate() {
        // Names and values take turns, as literals that are not indexed.
        let text = &line[..line.len().min(126)];
        block.extend((index % 2 == 0).then_some(0).into_iter().chain([length_of(text)[3]]));
        block.extend_from_slice(text);
    }
    let data: Vec<u8> = pieces.flat_map(|piece| frame(0, 0, piece)).collect();
    [PREFACE, &frame(1, 4, &block), &data, &frame(0, 1, &[])].concat()
}

fn start_server() -> [SocketAddr; 5] {
    // At an address of its own, no other process takes a free port before the server does.
    let [.., high, low] = std::process::id().to_be_bytes();
    let host = Ipv4Addr::new(127, high, low, 3);
    let addresses = ADDRESS_KEYS.map(|_| TcpListener::bind((host, 0)).unwrap()).map(|it| it.local_addr().unwrap());
    let data = std::env::temp_dir().join(format!("liftbridge-fuzz-{}", std::process::id()));
    let lines: String = ADDRESS_KEYS.iter().zip(addresses).map(|(setting, it)| format!("{setting}: {it}\n")).collect();
    let file = data.with_extension("yaml");
    std::fs::write(&file, lines + SETTINGS).unwrap();
    let words = ["liftbridged", "--data-dir", data.to_str().unwrap(), "--config", file.to_str().unwrap()];
    let words = words.map(str::to_owned);
    std::thread::spawn(move || {
        let build = liftbridge_server::Build { version: env!("CARGO_PKG_VERSION"), revision: None };
        assert_eq!(liftbridge_server::run(words, build), ExitCode::SUCCESS);
        // A signal has stopped the server, and the fuzzer did not get it.
        std::process::exit(0);
    });
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(prepare(&data));
    addresses
}

/// Adds the stream `s`, its rules, and the user `u` with the password `password`.
async fn prepare(data: &Path) {
    // Without Rust's own `main`, a write to a closed socket would end the process. The handler stays for good.
    drop(signal(SignalKind::pipe()).unwrap());
    let mut tries = tokio::time::interval(Duration::from_millis(100));
    let client = loop {
        tries.tick().await;
        if let Ok(client) = Client::local(data).connect().await
            && client.create_stream(NewStream::new("s")).await.is_ok()
        {
            break client;
        }
    };
    let verifiers = Verifiers::new(&Password::new("password").unwrap(), &[7; _], 4096);
    client.access().put_user("u", &verifiers, UserWrite::Any).await.unwrap();
    let rules = ["allow anonymous read,write stream:s", "allow anonymous read,write subject:s"];
    client.access().add_rules(&rules.map(|rule| rule.parse::<Rule>().unwrap()), None).await.unwrap();
}
