//! Weather readings, which the tests use as real data.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};
use std::path::{Path, PathBuf};

use flate2::read::GzDecoder;

/// The readings of a file, and its header line.
#[derive(Clone, Debug)]
pub struct Weather {
    /// The file with the readings as text.
    pub file: PathBuf,
    /// The header line.
    pub header: String,
    /// The readings, in the order of the file, without line ends.
    pub readings: Vec<String>,
}

impl Weather {
    /// Loads the project's sample, or the file that `LIFTBRIDGE_WEATHER_CSV` names. Writes a copy as text into
    /// `directory`.
    pub fn load(directory: &Path) -> Self {
        let source = std::env::var_os("LIFTBRIDGE_WEATHER_CSV").map_or_else(Self::sample, PathBuf::from);
        let text = text(&source).unwrap_or_else(|error| panic!("cannot read {}: {error}", source.display()));
        let copy = directory.join("weather.csv");
        std::fs::write(&copy, &text).expect("the readings can be copied");
        let mut lines = text.lines().map(str::to_owned);
        let header = lines.next().expect("a header line");
        Self { file: copy, header, readings: lines.collect() }
    }

    /// The path of the project's sample.
    pub fn sample() -> PathBuf {
        Path::new(env!("CARGO_MANIFEST_DIR")).join("data/nyc-weather-sample.csv")
    }

    /// The readings of a file by airport. Those of one airport are in the order of the file.
    ///
    /// # Errors
    /// If the file cannot be read, or is not text.
    pub fn by_airport(source: &Path) -> io::Result<BTreeMap<String, Vec<String>>> {
        let mut readings: BTreeMap<String, Vec<String>> = BTreeMap::new();
        for reading in text(source)?.lines().skip(1) {
            readings.entry(Self::origin(reading).to_owned()).or_default().push(reading.to_owned());
        }
        Ok(readings)
    }

    /// The airport of a reading.
    pub fn origin(reading: &str) -> &str {
        reading.split(',').next().unwrap_or_default()
    }
}

/// The text of a file, unpacked if need be.
fn text(source: &Path) -> io::Result<String> {
    let mut file = File::open(source)?;
    let mut text = String::new();
    if source.extension().is_some_and(|extension| extension == "gz") {
        GzDecoder::new(file).read_to_string(&mut text)?;
    } else {
        file.read_to_string(&mut text)?;
    }
    Ok(text)
}
