//! Everything in this crate that differs between operating systems.

use std::io;
use std::path::Path;

/// Connects to the Unix socket in the data directory of a server on this machine.
#[cfg(unix)]
pub(crate) async fn connect_to_socket(path: &Path) -> io::Result<tokio::net::UnixStream> {
    tokio::net::UnixStream::connect(path).await
}

/// Always fails, because no server runs on this system.
#[cfg(not(unix))]
pub(crate) async fn connect_to_socket(path: &Path) -> io::Result<tokio::net::TcpStream> {
    let reason = format!("cannot open `{}`: this system has no Unix sockets, so connect by TCP", path.display());
    Err(io::Error::new(io::ErrorKind::Unsupported, reason))
}
