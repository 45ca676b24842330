//! The flags of `liftbridged`, with their help texts. `liftbridge` includes this file too, for its completion scripts.

use std::path::PathBuf;

use clap::{ArgAction, Parser};

/// The Liftbridge server: durable, replicated streams of messages.
///
/// Starts without any flag. Settings come from flags, then LIFTBRIDGE_ environment variables, then the file; see
/// docs/reference/configuration.md.
#[derive(Clone, Debug, Default, Parser)]
#[command(name = "liftbridged", version, disable_version_flag = true)]
pub(crate) struct Arguments {
    /// YAML file with settings.
    #[arg(short, long, value_name = "FILE")]
    pub(crate) config: Option<PathBuf>,
    /// `data.dir`: directory everything is kept in.
    #[arg(short, long, value_name = "DIRECTORY")]
    pub(crate) data_dir: Option<String>,
    /// `listen`: address the API is served on.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) listen: Option<String>,
    /// `port`: port of the API.
    #[arg(short, long, value_name = "PORT")]
    pub(crate) port: Option<String>,
    /// `http.listen`: address of health, metrics and the HTTP API, or `off`.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) http_listen: Option<String>,
    /// `kafka.listen`: address for Kafka's clients, or `on` for 127.0.0.1:9092.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) kafka_listen: Vec<String>,
    /// `mqtt.listen`: address for MQTT's clients, or `on` for 127.0.0.1:1883.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) mqtt_listen: Option<String>,
    /// `logging.level`: debug, info, warn or error.
    #[arg(short, long, value_name = "LEVEL")]
    pub(crate) level: Option<String>,
    /// `tls.cert`: certificate chain of both listeners.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_cert: Option<String>,
    /// `tls.key`: key of that certificate.
    #[arg(long, value_name = "FILE")]
    pub(crate) tls_key: Option<String>,
    /// `clustering.server.id`: the server's id when its data directory has none yet.
    #[arg(long, visible_alias = "id", value_name = "ID")]
    pub(crate) server_id: Option<String>,
    /// `clustering.namespace`: name of the cluster.
    #[arg(long, visible_alias = "ns", value_name = "NAME")]
    pub(crate) namespace: Option<String>,
    /// `clustering.listen`: address other servers of the cluster find this one at.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) cluster_listen: Option<String>,
    /// `clustering.join`: addresses of servers to join the cluster of.
    #[arg(long, value_name = "HOST:PORT")]
    pub(crate) join: Vec<String>,
    /// `clustering.rack`: this server's failure domain.
    #[arg(long, value_name = "NAME")]
    pub(crate) rack: Option<String>,
    /// `clustering.raft.bootstrap.seed`: found the cluster.
    #[arg(long)]
    pub(crate) raft_bootstrap_seed: bool,
    /// `clustering.raft.bootstrap.peers`: ids of the servers that found the cluster.
    #[arg(long, value_name = "ID")]
    pub(crate) raft_bootstrap_peers: Vec<String>,
    /// `nats.servers`: NATS servers to attach to.
    #[arg(short, long, value_name = "URL")]
    pub(crate) nats_servers: Vec<String>,
    /// `nats.embedded`: serve NATS clients from this process.
    #[arg(short, long)]
    pub(crate) embedded_nats: bool,
    /// `nats.embedded.config`: configuration of that service, in the syntax of nats-server.
    #[arg(long, visible_alias = "nc", value_name = "FILE")]
    pub(crate) embedded_nats_config: Option<String>,
    /// Check the settings and the files that they name, list all mistakes, and exit. Nothing is started or written.
    #[arg(long)]
    pub(crate) check_config: bool,
    /// Print every setting with its default and its meaning.
    #[arg(long)]
    pub(crate) settings: bool,
    /// Print the version.
    #[arg(short = 'v', short_alias = 'V', long, action = ArgAction::Version)]
    pub(crate) version: Option<bool>,
}
