//! The socket in the data directory. It serves the API to a superuser, so that no rule can lock an operator out.

use std::os::unix::fs::{MetadataExt as _, PermissionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::{fs, io};

use tokio::net::{UnixListener, UnixStream};
use tokio::sync::Semaphore;
use tracing::warn;

use crate::connection::Connection;
use crate::lifetime::Lifetime;
use crate::listener::Serve;

/// Further clients wait. These do not count for `limits.connections`, because a full server may need a repair.
const CONNECTIONS_MAX: usize = 8;
const ROOT: u32 = 0;

/// The bound socket. Its file is removed when this is dropped.
#[derive(Debug)]
pub struct LocalSocket {
    listener: UnixListener,
    path: PathBuf,
    owner: u32,
}

impl LocalSocket {
    /// Binds the socket. The caller has locked the directory, so an old socket there is from a server that has died.
    pub fn bind(path: &Path) -> io::Result<Self> {
        // If there is none, or it cannot be removed, binding says what matters.
        let _ = fs::remove_file(path);
        let listener = UnixListener::bind(path)?;
        fs::set_permissions(path, fs::Permissions::from_mode(0o600))?;
        Ok(Self { listener, path: path.to_owned(), owner: fs::metadata(path)?.uid() })
    }

    /// Accepts connections until the server stops.
    pub async fn run(self, lifetime: Lifetime, server: impl Serve) {
        let free = Arc::new(Semaphore::new(CONNECTIONS_MAX));
        let next = async || (Arc::clone(&free).acquire_owned().await, self.listener.accept().await);
        while let Some((place, accepted)) = lifetime.stopping.run_until_cancelled(next()).await {
            match accepted {
                Ok((stream, _)) if self.is_of_owner(&stream) => {
                    let (server, serving) = (server.clone(), lifetime.clone());
                    lifetime.tasks.spawn(async move {
                        let _place = place;
                        server.serve(Connection::local(stream, serving.stopping.clone()), serving).await;
                    });
                }
                Ok(_) => warn!("a process of another user has connected to the local socket, and was turned away"),
                Err(error) => {
                    warn!(%error, "cannot accept a connection at the local socket");
                    tokio::time::sleep(liftbridge_pool::ACCEPT_RETRY).await;
                }
            }
        }
    }

    /// The mode of the file is set only after binding, so it does not keep out a client that is quick.
    fn is_of_owner(&self, stream: &UnixStream) -> bool {
        stream.peer_cred().is_ok_and(|peer| [self.owner, ROOT].contains(&peer.uid()))
    }
}

impl Drop for LocalSocket {
    fn drop(&mut self) {
        // The next start removes it otherwise.
        let _ = fs::remove_file(&self.path);
    }
}
