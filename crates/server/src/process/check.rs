//! `--check-config`: reads every file that a start would read. It opens no port, takes no lock and writes nothing, so
//! it can run beside the server.

use std::path::Path;
use std::sync::Arc;
use std::time::SystemTime;

use liftbridge_listener::Tls;
use liftbridge_peer::PeerTls;
use rustix::fs::{Access, access};

use super::guard::Guard;
use super::start_error::StartError;
use super::{nats_endpoint, peer_listener, registry};
use crate::config::Config;

/// All mistakes, one line each.
pub(crate) fn check_files(config: &Config) -> Vec<String> {
    let peers = config.clustering.peers.as_ref();
    let tls = config.tls.clone().map(|files| Tls::load(files).map(Arc::new)).transpose();
    let peer_tls = peers.and_then(|peers| peers.tls.clone()).map(PeerTls::load).transpose();
    let (own, of_peers) = (tls.as_ref().ok().and_then(Option::as_ref), peer_tls.as_ref().ok().and_then(Option::as_ref));
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs().cast_signed();
    let expired = own.filter(|tls| tls.expires_at().is_some_and(|end| end < now));
    let expired = expired.map(|_| "a certificate in `tls.cert` has expired".to_owned());
    let nats_file = config.embedded_nats.as_ref().and_then(|nats| nats.file.as_deref());
    let mistakes = [
        check_writable(&config.data_directory).err(),
        nats_file.and_then(|path| nats_endpoint::check(path, own).err()),
        of_peers.and_then(|tls| tls.check(config.server_id.as_ref()).err()).map(StartError::PeerTls),
        tls.err().map(StartError::Tls),
        peer_tls.err().map(StartError::PeerTls),
        peers.and_then(|peers| peer_listener::read_secret(peers.secret.as_ref()?).err()),
        config.master_keys.is_any().then(|| config.master_keys.read_all().err()).flatten().map(StartError::from),
        registry::open(&config.schemas).err(),
        super::runtime()
            .map_err(StartError::Runtime)
            .and_then(|it| it.block_on(async { Guard::open(config).map(drop) }))
            .err(),
    ];
    mistakes.iter().flatten().map(ToString::to_string).chain(expired).collect()
}

/// The directory need not exist. Then this user must be able to create it.
fn check_writable(directory: &Path) -> Result<(), StartError> {
    let existing = directory.ancestors().find(|folder| folder.exists()).unwrap_or(Path::new("."));
    // With the dot, a file that is no directory fails.
    let checked = access(existing.join("."), Access::WRITE_OK | Access::EXEC_OK);
    checked.map_err(|error| StartError::DataDirectory { directory: directory.to_owned(), error: error.into() })
}
