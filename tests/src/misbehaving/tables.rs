//! The Iceberg table that misbehaving clients read.

use std::fs;
use std::path::Path;

use liftbridge_client::{Client, NewTable};
use serde_json::Value;

use super::Failure;
use super::listeners::{Listeners, Login, Protocol};
use super::script::Scale;
use super::user::HttpLink;
use crate::server::{Options, Server, next_check, within};

/// The stream, and its table.
pub(super) const SAMPLES: &str = "samples";
pub(super) const LOAD_PATH: &str = "/iceberg/v1/namespaces/streams/tables/samples";
const MESSAGE_BYTES: usize = 64 * 1024;

/// The largest data file of the table.
#[derive(Clone, Debug)]
pub(super) struct TableFile {
    /// Its path at the HTTP listener.
    pub(super) path: String,
    /// The misbehaving user's token for it.
    pub(super) token: String,
}

/// These options with a folder for the files of tables.
pub fn with_store(options: Options, store: &Path) -> Options {
    options.with_config(format!("storage.tiered.remote: {{type: local, path: {}}}", store.display()))
}

/// Makes a table of texts that do not compress.
pub(super) async fn prepare(server: &Server, listeners: &Listeners, scale: Scale) -> Result<(), Failure> {
    let mut link = HttpLink::open(listeners, Protocol::Http1, None).await?;
    let mut state = 1_u32;
    for _ in 0..scale.backlog_bytes / MESSAGE_BYTES {
        let letters = (0..MESSAGE_BYTES).map(|_| {
            state = state.wrapping_mul(1_664_525).wrapping_add(1_013_904_223);
            b'0' + (state.to_be_bytes()[0] >> 2)
        });
        link.post(&format!("/v1/streams/{SAMPLES}/publish/raw"), letters.collect()).await?;
    }
    let client = Client::local(&server.data).connect().await?;
    client.create_table(NewTable::of(SAMPLES)).await?;
    within("the rows of the table", async {
        while client.describe_table(SAMPLES).await?.table.lag != Some(0) {
            next_check().await;
        }
        Ok(())
    })
    .await
}

impl TableFile {
    pub(super) async fn find(listeners: &Listeners, login: Option<Login>, store: &Path) -> Result<Self, Failure> {
        let loaded = HttpLink::open(listeners, Protocol::Http1, login).await?.get(LOAD_PATH).await?;
        let text_of = |value: &Value| value.as_str().map(str::to_owned).ok_or_else(|| format!("no text in {loaded}"));
        let folder = text_of(&loaded["metadata"]["location"])?.replace("s3://liftbridge/", "");
        let files = fs::read_dir(store.join(&folder).join("data"))?.flatten();
        let largest = files.max_by_key(|file| file.metadata().map_or(0, |it| it.len())).ok_or("the table is empty")?;
        Ok(Self {
            path: format!("/iceberg/files/liftbridge/{folder}/data/{}", largest.file_name().display()),
            token: text_of(&loaded["config"]["s3.session-token"])?,
        })
    }
}
