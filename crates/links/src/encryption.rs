//! Keeps the messages of an encrypted source from being stored as plain text here.
//!
//! Each piece says whether its stream is encrypted, and a fetcher stores no such piece until the controller has turned
//! encryption on here. A link never turns it off, because the source's older messages stay encrypted.

use std::collections::BTreeSet;
use std::time::Duration;

use liftbridge_broker::{LinkError, LinkRefusal};
use liftbridge_metadata_raft::{AlterStream, Command};
use liftbridge_proto::v1::{LinkQuestion, StoredSource, StoredStream};
use liftbridge_types::SettingOverrides;
use prost::Message;
use tokio::time::timeout;

use crate::Links;
use crate::copy_call::ReceivedPiece;
use crate::fetcher::Fetcher;
use crate::rules::names::SIDE_SUFFIXES;
use crate::rules::settings::allows_plain_text;
use crate::state::{CopyStatus, waiting};
use crate::stored::Stream;

/// How long a server may take to give new settings to its replicas.
const CATCHING_UP_TIMEOUT: Duration = Duration::from_secs(5);

pub(crate) fn no_master_key() -> LinkError {
    LinkRefusal::NeedsEncryption.because(
        "it is encrypted there, and this cluster has no master key: set `encryption.key.file`, or link it with \
         `--unencrypted`",
    )
}

fn encryption_on() -> SettingOverrides {
    SettingOverrides { encryption: Some(true), ..SettingOverrides::default() }
}

fn source_mut(stream: &mut StoredStream, identity: i64) -> Option<&mut StoredSource> {
    stream.mirrored.iter_mut().chain(&mut stream.merged).find(|source| source.identity == identity)
}

impl Links {
    /// Whether the stream is encrypted now. Each piece asks, so it decodes nothing.
    pub(crate) fn is_encrypted(&self, name: &str) -> bool {
        let own = self.local().state(|state| state.streams().get(name)?.overrides.encryption);
        own.unwrap_or_else(|| self.local().effective_settings(&SettingOverrides::default()).encryption)
    }

    /// Encrypts a stream whose source with this identity is encrypted. Another controller can go on after any step.
    pub(crate) async fn follow_encryption(&self, name: &str, identity: i64) -> Result<(), LinkError> {
        let awaits_encryption = !self.is_encrypted(name);
        // It is noted even without a master key. That stops the fetchers of an older source, whose pieces do not tell.
        let noting = self.change_stream(name, |own| {
            if let Some(source) = source_mut(&mut own.stored, identity) {
                source.is_encrypted = true;
                source.awaits_encryption |= awaits_encryption;
            }
            Ok(())
        });
        let mut own = noting.await?;
        if !self.local().has_master_key() {
            return Err(no_master_key());
        }
        // The streams of conflicts and of saved strays hold the source's messages too.
        for suffix in SIDE_SUFFIXES {
            self.encrypt(&format!("{name}{suffix}")).await?;
        }
        if source_mut(&mut own.stored, identity).is_none_or(|source| !source.awaits_encryption) {
            return Ok(());
        }

        self.encrypt(name).await?;
        // The fetchers go on only after this. A replica that has not heard of the setting would store plain text.
        self.wait_for_replicas(&own).await;
        self.update_stream(name, |stored| {
            if let Some(source) = source_mut(stored, identity) {
                source.awaits_encryption = false;
            }
        })
        .await
    }

    /// Turns encryption on, if there is such a stream.
    pub(crate) async fn encrypt(&self, name: &str) -> Result<(), LinkError> {
        let Some(stream) = self.stream(name) else { return Ok(()) };
        if self.is_encrypted(name) {
            return Ok(());
        }
        let command = AlterStream { name: stream.agreed.name.clone(), changes: encryption_on(), unset: Vec::new() };
        self.local().commit(Command::AlterStream(command)).await
    }

    /// Each replica encrypts by the settings that its own server knows. A server that is down must not stop the copy.
    async fn wait_for_replicas(&self, stream: &Stream) {
        let partitions = stream.agreed.numbered_partitions();
        let servers = BTreeSet::from_iter(partitions.flat_map(|(_, partition)| partition.replicas.iter().cloned()));
        let question = LinkQuestion { awaited_version: Some(self.local().version()), ..LinkQuestion::default() };
        self.local().ask(&servers, question.encode_to_vec().into()).await;
    }

    /// The other side of [`Self::wait_for_replicas`].
    pub(crate) async fn catch_up_to(&self, version: u64) {
        let _ = timeout(CATCHING_UP_TIMEOUT, self.local().version_after(version.saturating_sub(1))).await;
    }
}

impl Fetcher {
    /// Fails if these pieces are encrypted in the source, and would not be here.
    pub(crate) fn check_encryption(&self, pieces: &[ReceivedPiece]) -> Result<(), CopyStatus> {
        let links = &self.links;
        let source = &self.assignment.source;
        let is_encrypted_there = source.is_encrypted || pieces.iter().any(|received| received.piece.is_encrypted);
        if !is_encrypted_there || allows_plain_text(source) {
            return Ok(());
        }
        if !links.local().has_master_key() {
            return Err(CopyStatus::from(no_master_key()).caused_by_user());
        }

        // The assignment may be older than the setting, so both are read from the metadata.
        if links.is_encrypted(self.stream.name())
            && let Some(mut own) = links.stream(self.stream.name())
            && source_mut(&mut own.stored, source.identity).is_some_and(|source| !source.awaits_encryption)
        {
            return Ok(());
        }
        Err(waiting("the source is encrypted now, and the controller has yet to turn encryption on here"))
    }
}
