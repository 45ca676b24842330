//! Measures each parser on one core, with the same readings in every format. A row of CSV has 256 bytes.
//!
//! `cargo run --release -p liftbridge-ingest-formats --example throughput [DIRECTORY]` also writes the bodies to the
//! directory, for measurements with a server.

use std::error::Error;
use std::path::Path;
use std::time::Instant;

use liftbridge_ingest_formats::{CsvOptions, JsonOptions, Layout, LineProtocolOptions, Options, Parser};
use serde::Serialize;

const ROW_COUNT: usize = 2_000_000;
const ROUNDS: usize = 5;
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Serialize)]
struct Reading {
    time: u64,
    sensor: String,
    site: &'static str,
    temp: f64,
    humidity: usize,
    ok: bool,
    note: String,
}

fn reading(number: usize) -> Reading {
    Reading {
        time: 1_705_305_600_000 + number as u64,
        sensor: format!("sensor-{:04}", number % 1000),
        site: "north-hall",
        temp: (number % 400 + 100) as f64 / 10.0 + 0.25,
        humidity: number % 80 + 10,
        ok: true,
        note: format!("{number:08} the quick brown fox jumps").repeat(6),
    }
}

fn main() -> Result<(), Box<dyn Error>> {
    let mut csv = csv::Writer::from_writer(Vec::new());
    let [mut lines, mut msgpack, mut json] = [Vec::new(), Vec::new(), Vec::new()];
    for reading in (0..ROW_COUNT).map(reading) {
        csv.serialize(&reading)?;
        rmp_serde::encode::write_named(&mut msgpack, &reading)?;
        serde_json::to_writer(&mut json, &reading)?;
        json.push(b'\n');
        let Reading { time, sensor, site, temp, humidity, ok, note } = reading;
        let fields = format!("temp={temp},humidity={humidity}i,ok={ok},note=\"{note}\"");
        lines.extend(format!("weather,sensor={sensor},site={site} {fields} {time}\n").bytes());
    }
    let bodies = [
        (Layout::Csv(CsvOptions::default()), csv.into_inner()?),
        (Layout::LineProtocol(LineProtocolOptions::default()), lines),
        (Layout::Msgpack, msgpack),
        (Layout::Json(JsonOptions::default()), json),
    ];
    for (layout, body) in bodies {
        let name = layout.format().name();
        if let Some(directory) = std::env::args_os().nth(1) {
            std::fs::write(Path::new(&directory).join(name), &body)?;
        }
        let mut seconds = (0..ROUNDS).map(|_| seconds_to_parse(&layout, &body)).collect::<Result<Vec<f64>, _>>()?;
        seconds.sort_by(f64::total_cmp);
        let (median, row_bytes) = (seconds[ROUNDS / 2], body.len() / ROW_COUNT);
        let (megabytes, rows) = (body.len() as f64 / 1e6 / median, ROW_COUNT as f64 / median);
        println!("{name}: {row_bytes} bytes a row, {megabytes:.0} MB/s, {rows:.0} rows/s");
    }
    Ok(())
}

fn seconds_to_parse(layout: &Layout, body: &[u8]) -> Result<f64, Box<dyn Error>> {
    let (mut parser, began, mut count) = (Parser::new(Options::new(layout.clone())), Instant::now(), 0);
    for piece in body.chunks(PIECE_BYTES).map(Some).chain([None]) {
        match piece {
            Some(piece) => parser.push(piece),
            None => parser.finish(),
        }
        while let Some(row) = parser.next_row() {
            std::hint::black_box(row?);
            count += 1;
        }
    }
    assert_eq!(count, ROW_COUNT);
    Ok(began.elapsed().as_secs_f64())
}
