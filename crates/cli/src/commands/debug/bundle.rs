//! `debug bundle`: one archive with what a report about a problem needs. Each server sends its own part, so the command
//! needs no login on the machines.

use std::fs::File;
use std::io;
use std::os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _};
use std::path::PathBuf;
use std::time::{Duration, SystemTime};

use flate2::write::GzEncoder;
use futures_util::future::join_all;
use liftbridge_client::{CallError, Client, Member, TroubledPage};
use serde::Serialize;
use tokio::time::{sleep, timeout};

use crate::commands::config::SettingRow;
use crate::commands::{cluster, partitions, servers};
use crate::failure::{Failure, warn};
use crate::output::Output;
use crate::values;

/// How long each question may take.
const TIMEOUT: Duration = Duration::from_secs(5);
/// The time between the two metrics pages of a server. Their difference gives rates.
const METRICS_INTERVAL: Duration = Duration::from_secs(10);
/// The most bytes of all files, before compression.
const BYTES_MAX: usize = 64 * 1024 * 1024;
/// How many partitions in trouble are explained.
const EXPLAINED_MAX: u32 = 20;

#[derive(Debug, clap::Args)]
pub(crate) struct BundleArguments {
    /// The archive to write, as tar with gzip.
    #[arg(short, long, value_name = "FILE", default_value = "liftbridge-debug.tar.gz")]
    output: PathBuf,
    /// Only this server. Default: all.
    #[arg(long, value_name = "ID")]
    server: Option<String>,
    /// Only log lines of this last time. Default: all that the servers have in memory.
    #[arg(long, value_name = "DURATION", value_parser = values::duration)]
    log_since: Option<Duration>,
}

/// The name of a file, and its content or the reason why it is missing.
type Part = (String, Result<Vec<u8>, String>);

#[derive(Debug, Serialize)]
struct Manifest {
    time: String,
    tool_release: &'static str,
    files: Vec<String>,
    missing: Vec<String>,
}

pub(super) async fn run(arguments: &BundleArguments, client: &Client, output: &mut Output) -> Result<(), Failure> {
    let members = servers::chosen(client, arguments.server.as_deref()).await?;
    let unwritten = |source| Failure::WriteFile { path: arguments.output.clone(), source };
    let file = File::options()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(0o600)
        .open(&arguments.output)
        .map_err(unwritten)?;
    // A file that was there has kept its mode. Some drives have no modes, and take the bundle all the same.
    if file.metadata().is_ok_and(|it| it.is_file())
        && let Err(error) = file.set_permissions(std::fs::Permissions::from_mode(0o600))
    {
        warn(&format!("other users may read `{}`: {error}", arguments.output.display()));
    }
    let of_servers = join_all(members.iter().map(|member| of_server(client, member, arguments.log_since)));
    let (mut parts, of_servers) = tokio::join!(of_cluster(client), of_servers);
    let has_server = of_servers.iter().flatten().any(|(_, content)| content.is_ok());
    parts.extend(of_servers.into_iter().flatten());
    let manifest = write(file, parts).map_err(unwritten)?;
    manifest.missing.iter().for_each(|missing| warn(&format!("missing: {missing}")));
    output
        .result(&manifest, || format!("wrote {} files to {}", manifest.files.len() + 1, arguments.output.display()))?;
    if has_server { Ok(()) } else { Err(Failure::EmptyBundle) }
}

async fn of_cluster(client: &Client) -> Vec<Part> {
    let explain = async |output: &mut Output| {
        for troubled in client.cluster_status(TroubledPage { skipped: 0, max: EXPLAINED_MAX }).await?.troubled {
            partitions::explain_one(&troubled.stream, troubled.partition, client, output).await?;
        }
        Ok(())
    };
    let parts = tokio::join!(
        of_command("cluster.json", async |output| cluster::show_status(client, output).await),
        of_command("health.json", async |output| cluster::show_health(client, output).await),
        of_command("releases.json", async |output| cluster::show_upgrade(client, output).await),
        of_command("partitions.json", explain),
    );
    <[Part; 4]>::from(parts).into()
}

/// What a command prints as JSON. A command that reports trouble fails after it has printed its result.
async fn of_command(name: &str, command: impl AsyncFnOnce(&mut Output) -> Result<(), Failure>) -> Part {
    let mut output = Output::in_memory();
    let outcome = timeout(3 * TIMEOUT, command(&mut output)).await;
    let content = match (output.into_bytes(), outcome) {
        (bytes, Ok(Err(failure))) if bytes.is_empty() => Err(failure.to_string()),
        (bytes, Err(_)) if bytes.is_empty() => Err("no answer in time".to_owned()),
        (bytes, _) => Ok(bytes),
    };
    (name.to_owned(), content)
}

async fn of_server(client: &Client, member: &Member, log_time: Option<Duration>) -> Vec<Part> {
    let (server, name) = (client.server(member), |file: &str| format!("{}/{file}", member.id));
    let (settings, diagnosis) = tokio::join!(in_time(server.settings()), in_time(server.diagnose(log_time)));
    let diagnosis = match diagnosis {
        Ok(diagnosis) => diagnosis,
        Err(reason) => return vec![(name(""), Err(reason))],
    };
    sleep(METRICS_INTERVAL).await;
    let settings =
        settings.and_then(|it| serde_json::to_string_pretty(&SettingRow::all(it)).map_err(|error| error.to_string()));
    let parts = [
        ("config.json", settings),
        ("process.txt", Ok(diagnosis.process)),
        ("log.txt", Ok(diagnosis.log)),
        ("metrics-1.txt", Ok(diagnosis.metrics)),
        ("metrics-2.txt", in_time(server.metrics()).await),
        ("files.txt", Ok(diagnosis.files)),
    ];
    parts.map(|(file, content)| (name(file), content.map(String::into_bytes))).into()
}

async fn in_time<T>(call: impl Future<Output = Result<T, CallError>>) -> Result<T, String> {
    timeout(TIMEOUT, call).await.map_err(|_| "no answer in time".to_owned())?.map_err(|error| error.to_string())
}

fn write(file: File, mut parts: Vec<Part>) -> io::Result<Manifest> {
    let mut archive = tar::Builder::new(GzEncoder::new(file, flate2::Compression::default()));
    let mut add = |name: &str, content: &[u8]| {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(0o600);
        header.set_mtime(SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_secs());
        archive.append_data(&mut header, format!("liftbridge-debug/{name}"), content)
    };
    let (time, tool_release) = (values::time_text(values::now()), env!("CARGO_PKG_VERSION"));
    let (mut manifest, mut room) = (Manifest { time, tool_release, files: Vec::new(), missing: Vec::new() }, BYTES_MAX);
    // If there is not room for all, only the largest files are left out.
    parts.sort_by_key(|(_, content)| content.as_ref().map_or(0, Vec::len));
    for (name, content) in parts {
        match content {
            Ok(content) if content.len() <= room => {
                room -= content.len();
                add(&name, &content)?;
                manifest.files.push(name);
            }
            Ok(_) => manifest.missing.push(format!("{name}: the bundle is full; ask for one server with --server")),
            Err(reason) => manifest.missing.push(format!("{name}: {reason}")),
        }
    }
    manifest.files.sort();
    add("manifest.json", &serde_json::to_vec_pretty(&manifest)?)?;
    archive.into_inner()?.finish()?.sync_all()?;
    Ok(manifest)
}
