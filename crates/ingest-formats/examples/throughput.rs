//! Measures each parser on one core, with the same readings in every format. A text fills each row to 256 bytes.
//!
//! `cargo run --release -p liftbridge-ingest-formats --example throughput [DIRECTORY]` also writes the bodies to the
//! directory, for measurements with a server.

use std::error::Error;
use std::path::Path;
use std::time::Instant;

use liftbridge_ingest_formats::{CsvOptions, JsonOptions, Layout, LineProtocolOptions, Options, Parser};
use serde::Serialize;

const ROW_COUNT: u32 = 2_000_000;
const ROW_BYTES: usize = 256;
const ROUNDS: usize = 5;
const PIECE_BYTES: usize = 64 * 1024;

#[derive(Serialize)]
struct Reading {
    time: u64,
    sensor: String,
    site: &'static str,
    temp: f64,
    humidity: u32,
    ok: bool,
    note: String,
}

type Write = fn(&Reading) -> Vec<u8>;

fn csv(Reading { time, sensor, site, temp, humidity, ok, note }: &Reading) -> Vec<u8> {
    format!("{time},{sensor},{site},{temp},{humidity},{ok},{note}\n").into()
}

fn line(Reading { time, sensor, site, temp, humidity, ok, note }: &Reading) -> Vec<u8> {
    format!("weather,sensor={sensor},site={site} temp={temp},humidity={humidity}i,ok={ok},note=\"{note}\" {time}\n")
        .into()
}

fn msgpack(reading: &Reading) -> Vec<u8> {
    rmp_serde::to_vec_named(reading).expect("it is written to memory")
}

fn json(reading: &Reading) -> Vec<u8> {
    [serde_json::to_vec(reading).expect("it is written to memory"), vec![b'\n']].concat()
}

fn row(number: u32, write: Write) -> Vec<u8> {
    let mut reading = Reading {
        time: 1_705_305_600_000 + u64::from(number),
        sensor: format!("sensor-{:04}", number % 1000),
        site: "north-hall",
        temp: f64::from(number % 80 + 10) + 0.25,
        humidity: number % 80 + 10,
        ok: true,
        note: format!("{number:08} the quick brown fox jumps").repeat(7),
    };
    let surplus = write(&reading).len() - ROW_BYTES;
    reading.note.truncate(reading.note.len() - surplus);
    write(&reading)
}

fn main() -> Result<(), Box<dyn Error>> {
    let formats: [(Layout, &str, Write); 4] = [
        (Layout::Csv(CsvOptions::default()), "time,sensor,site,temp,humidity,ok,note\n", csv),
        (Layout::LineProtocol(LineProtocolOptions::default()), "", line),
        (Layout::Msgpack, "", msgpack),
        (Layout::Json(JsonOptions::default()), "", json),
    ];
    for (layout, header, write) in formats {
        let (name, mut body) = (layout.format().name(), Vec::from(header));
        (0..ROW_COUNT).for_each(|number| body.append(&mut row(number, write)));
        if let Some(directory) = std::env::args_os().nth(1) {
            std::fs::write(Path::new(&directory).join(name), &body)?;
        }
        let mut seconds = (0..ROUNDS).map(|_| seconds_to_parse(&layout, &body)).collect::<Result<Vec<f64>, _>>()?;
        seconds.sort_by(f64::total_cmp);
        println!("{name}: {:.0} MB/s", body.len() as f64 / 1e6 / seconds[ROUNDS / 2]);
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
