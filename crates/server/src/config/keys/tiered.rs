//! The settings of the archive in an object store.

use super::declaration::{ANY_SIZE, COUNT, MIB, unset, works};
use crate::config::key::{Key, Kind};

pub(super) const KEYS: &[Key] = &[
    works(
        "storage.tiered.enabled",
        Kind::Flag,
        "false",
        "Whether streams are uploaded to the object store and leave the local disks. Without it, a store serves only \
         backups. `streams.retention.max.*` still limit the whole log. See docs/tiered-storage.md.",
    ),
    works(
        "storage.tiered.local.retention.hours",
        COUNT,
        "24",
        "How long archived messages stay on the local disks; 0 = as long as the log keeps them.",
    ),
    works(
        "storage.tiered.local.retention.bytes",
        ANY_SIZE,
        "0",
        "Most archived bytes of a partition on a local disk; 0 = no limit.",
    ),
    unset(
        "storage.tiered.remote.type",
        Kind::Text,
        "`s3`, `gcs`, `azure` or `local`. For MinIO and other stores that speak S3: `s3` with an `endpoint`.",
    ),
    unset("storage.tiered.remote.bucket", Kind::Text, "The bucket, or the container at Azure. It must exist."),
    unset(
        "storage.tiered.remote.region",
        Kind::Text,
        "The region of an S3 bucket. Unset = `AWS_REGION`, and without that the region that the bucket reports.",
    ),
    unset("storage.tiered.remote.prefix", Kind::Text, "A folder in the bucket."),
    unset(
        "storage.tiered.remote.endpoint",
        Kind::Text,
        "The address of a store that is not the provider's own, with `https://` or `http://`.",
    ),
    unset(
        "storage.tiered.remote.ca",
        Kind::Path,
        "Authorities that sign the store's certificate, PEM, besides those that the system trusts. Unset = \
         `AWS_CA_BUNDLE` for S3.",
    ),
    unset(
        "storage.tiered.remote.path",
        Kind::Path,
        "The folder for the type `local`. It must exist, and all servers must share it.",
    ),
    unset("storage.tiered.remote.account", Kind::Text, "The storage account at Azure."),
    unset(
        "storage.tiered.remote.credentials.file",
        Kind::Path,
        "S3: a file like `~/.aws/credentials`. GCS: the JSON key of a service account. Azure: the account's key or a SAS \
         token. It is read again when it changes. Unset = the keys in the provider's variables, or the role of the \
         machine or pod.",
    ),
    works(
        "storage.tiered.upload.interval",
        Kind::Duration,
        "1h",
        "The longest wait before committed messages are uploaded, from 1s to 24h.",
    ),
    works(
        "storage.tiered.upload.newest",
        Kind::Flag,
        "true",
        "Whether the newest file of a partition is uploaded before it is full, so that a restore loses less.",
    ),
    works("storage.tiered.upload.rate", ANY_SIZE, "0", "Most bytes a second that a server uploads; 0 = no limit."),
    works(
        "storage.tiered.read.timeout",
        Kind::Duration,
        "30s",
        "How long a reader waits for the store before it gets an error, from 1s to 24h.",
    ),
    works("storage.tiered.cache.bytes", Kind::Size(MIB, i64::MAX), "256MiB", "Memory for messages from the store."),
];
