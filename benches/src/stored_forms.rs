//! Publishes weather readings line by line into streams that compress or encrypt them. It measures the messages per
//! second and the bytes per message, and compares them with a plain stream.
//!
//! Each publisher has its own connection and sends without waiting for acks. So the server decides which messages it
//! compresses together.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::TryStreamExt as _;
use futures_util::future::try_join_all;
use liftbridge_client::{AckPolicy, Client, NewStream, Outgoing, Producer, Start, Stop, Subscribe};
use liftbridge_types::SettingOverrides;
use tokio::runtime::Runtime;

use crate::figures::{median, per_second, to_f64};
use crate::partition_files::{log_bytes, partition};
use crate::process::ServerProcess;
use crate::table::{Bound, Row, Unit};
use crate::{Failure, Scale, directory};

const PUBLISHERS: usize = 4;
/// The environment variable with a text file of other readings. Without it, those of the project are used.
const READINGS: &str = "LIFTBRIDGE_WEATHER_CSV";

/// A way to store messages, with its promised results compared to the plain one.
struct Form {
    name: &'static str,
    compression: &'static str,
    encryption: bool,
    rate_min: f64,
    /// How many times smaller the messages become.
    shrinks: Option<f64>,
}

const PLAIN: Form = Form { name: "plain", compression: "none", encryption: false, rate_min: 1.0, shrinks: None };
const FORMS: [Form; 3] = [
    Form { name: "zstd:1", compression: "zstd:1", rate_min: 0.8, shrinks: Some(3.0), ..PLAIN },
    Form { name: "lz4", compression: "lz4", rate_min: 0.9, ..PLAIN },
    Form { name: "encrypted", encryption: true, rate_min: 0.85, ..PLAIN },
];

/// The results of a round.
#[derive(Clone, Copy)]
struct Stored {
    publish_rate: f64,
    read_rate: f64,
    message_bytes: f64,
}

/// Measures each way to store messages.
///
/// # Errors
/// If a server fails, or the readings cannot be read.
pub fn measure(scale: &Scale) -> Result<Vec<Row>, Failure> {
    let readings = readings()?;
    let (directory, runtime) = (directory::scratch()?, Runtime::new()?);
    let server = ServerProcess::with_master_key(directory.path())?;
    let mut rounds: [Vec<Stored>; 4] = Default::default();
    for number in 0..scale.rounds {
        let mut forms: Vec<(&Form, &mut Vec<Stored>)> = [&PLAIN].into_iter().chain(&FORMS).zip(&mut rounds).collect();
        // The first measurement of a round finds the machine in another state than the last one, so the order
        // changes.
        let first = number % forms.len();
        forms.rotate_left(first);
        for (form, stored) in forms {
            let stream = format!("{}-{number}", form.name.replace(':', "-"));
            let store = store(&server, directory.path(), &stream, form, &readings, scale.publish_time);
            stored.push(runtime.block_on(store)?);
        }
    }
    let figure = |stored: &[Stored], of: fn(&Stored) -> f64| median(stored.iter().map(of).collect());
    let [plain, others @ ..] = &rounds;
    let mut rows = Vec::new();
    for (Form { name, encryption, rate_min, shrinks, .. }, stored) in FORMS.iter().zip(others) {
        let beside_plain = |what: &str, of: fn(&Stored) -> f64, unit| {
            Row::new(format!("weather, {name}: {what}"), figure(stored, of), unit).beside(figure(plain, of))
        };
        let published = beside_plain("published", |stored| stored.publish_rate, Unit::MessagesPerSecond);
        rows.push(published.bound(Bound::AtLeast(*rate_min)));
        if let Some(shrinks) = shrinks {
            let bytes = beside_plain("bytes of a message on disk", |stored| stored.message_bytes, Unit::Count);
            rows.push(bytes.bound(Bound::AtMost(1.0 / shrinks)));
        }
        if *encryption {
            let read = beside_plain("read", |stored| stored.read_rate, Unit::MessagesPerSecond);
            rows.push(read.bound(Bound::AtLeast(*rate_min)));
        }
    }
    Ok(rows)
}

fn readings() -> Result<Arc<[Bytes]>, Failure> {
    let sample = concat!(env!("CARGO_MANIFEST_DIR"), "/../tests/data/nyc-weather-sample.csv");
    let text = std::fs::read_to_string(std::env::var_os(READINGS).unwrap_or_else(|| sample.into()))?;
    Ok(text.lines().skip(1).map(|line| Bytes::from(line.to_owned())).collect())
}

async fn store(
    server: &ServerProcess,
    data: &Path,
    stream: &str,
    form: &Form,
    readings: &Arc<[Bytes]>,
    time: Duration,
) -> Result<Stored, Failure> {
    let settings = SettingOverrides {
        compression: Some(form.compression.parse()?),
        encryption: Some(form.encryption),
        ..SettingOverrides::default()
    };
    // The server does not compress messages of different idempotent producers together.
    let builder = Client::builder([server.address().to_string()]).without_batches().without_idempotence();
    let connecting = (0..PUBLISHERS).map(|_| builder.clone().connect());
    let clients = try_join_all(connecting).await?;
    let first = clients.first().ok_or("there are publishers")?;
    first.create_stream(NewStream::new(stream).settings(settings)).await?;

    let begun = Instant::now();
    let publish = |(number, client): (usize, &Client)| {
        let producer = client.producer();
        tokio::spawn(publish_for(producer, stream.to_owned(), Arc::clone(readings), number, time))
    };
    let counts = try_join_all(clients.iter().enumerate().map(publish)).await?;
    let count = counts.into_iter().sum::<Result<u64, Failure>>()?;
    let publish_rate = per_second(count, begun.elapsed());
    let message_bytes = to_f64(log_bytes(&partition(data, stream)?)) / to_f64(count);

    let begun = Instant::now();
    let mut subscription = first.subscribe(Subscribe::new(stream).start(Start::Earliest).stop(Stop::Latest)).await?;
    let mut read = 0;
    while subscription.try_next().await?.is_some() {
        read += 1;
    }
    let read_rate = per_second(read, begun.elapsed());
    first.delete_stream(stream).await?;
    Ok(Stored { publish_rate, read_rate, message_bytes })
}

/// Publishes readings one after another for this time. Each publisher begins at another reading. Returns the number
/// of messages sent.
async fn publish_for(
    producer: Producer,
    stream: String,
    readings: Arc<[Bytes]>,
    number: usize,
    time: Duration,
) -> Result<u64, Failure> {
    let (begun, mut count) = (Instant::now(), 0);
    let begins_at = readings.len() * number / PUBLISHERS;
    for reading in readings.iter().cycle().skip(begins_at) {
        if begun.elapsed() >= time {
            break;
        }
        drop(producer.publish(&stream, Outgoing::new(reading.clone()).ack(AckPolicy::All)).await?);
        count += 1;
    }
    producer.flush().await;
    Ok(count)
}
