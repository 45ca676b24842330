//! Checks that programs which were written against a release keep compiling and working. `cargo xtask released`
//! starts it.
//!
//! Each interface is described as a list of facts, such as the type of a field or the name of a flag. `lists/` has
//! the facts of the release. All of them must still be true. New facts may be added.

mod command_lines;
mod facts;
mod metrics;
mod protobuf;
mod routes;
mod rust_api;
#[path = "../../../crates/server/src/flags.rs"]
mod server_flags;
mod settings;
mod source_files;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode};

use clap::{CommandFactory as _, Parser};

use crate::facts::Facts;
use crate::rust_api::Crates;

type Failure = Box<dyn std::error::Error>;

/// The crates whose API is released.
const CRATES: [&str; 3] = ["liftbridge_client", "liftbridge_commitlog", "liftbridge_types"];

/// Compares the interfaces of this version with those that were released.
#[derive(Parser)]
struct Arguments {
    /// The folder with rustdoc's JSON files.
    #[arg(long, value_name = "DIRECTORY")]
    rustdoc: PathBuf,
    /// The folder with `liftbridged` and `liftbridge`.
    #[arg(long, value_name = "DIRECTORY")]
    programs: PathBuf,
    /// If nothing is broken, write the lists anew. That makes this version a release.
    #[arg(long)]
    record: bool,
}

/// One way in which programs use Liftbridge, as it is in this version.
struct Interface {
    /// The name of its list.
    name: &'static str,
    facts: Facts,
}

fn main() -> ExitCode {
    let Err(failure) = run(&Arguments::parse()) else { return ExitCode::SUCCESS };
    eprintln!("error: {failure}");
    ExitCode::FAILURE
}

fn run(arguments: &Arguments) -> Result<(), Failure> {
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let list_of = |interface: &Interface| package.join(format!("lists/{}.txt", interface.name));
    let interfaces = interfaces(&package.join("../.."), arguments)?;
    let (mut findings, mut count) = (Vec::new(), 0);
    for interface in &interfaces {
        let released = Facts::parse(&source_files::read(&list_of(interface))?)?;
        findings.extend(interface.facts.breaks_of(&released));
        if !arguments.record {
            findings.extend(rust_api::new_exhaustive_types(&interface.facts, &released));
        }
        count += released.len();
    }
    if !findings.is_empty() {
        let findings = findings.join("\n");
        return Err(format!("this version does not keep what was released: see CONTRIBUTING.md\n{findings}").into());
    }
    println!("all {count} released facts hold");
    if arguments.record {
        interfaces.iter().try_for_each(|interface| fs::write(list_of(interface), interface.facts.to_string()))?;
    }
    Ok(())
}

fn interfaces(root: &Path, arguments: &Arguments) -> Result<Vec<Interface>, Failure> {
    let printed = |program: &str, flag: &str| -> Result<String, Failure> {
        let output = Command::new(arguments.programs.join(program)).arg(flag).output();
        Ok(String::from_utf8(output.map_err(|error| format!("cannot start `{program}`: {error}"))?.stdout)?)
    };
    let mut flags = command_lines::facts(&[server_flags::Arguments::command(), liftbridge_cli::Arguments::command()]);
    command_lines::add_listed_commands(&mut flags, "liftbridge", &printed("liftbridge", "--help")?);
    let openapi = source_files::read(&root.join("crates/http/src/openapi.json"))?;
    let mut interfaces = vec![
        Interface { name: "protobuf", facts: protobuf::facts(&root.join("proto"))? },
        Interface { name: "flags", facts: flags },
        Interface { name: "settings", facts: settings::facts(&printed("liftbridged", "--settings")?) },
        Interface { name: "metrics", facts: metrics::facts(&[root.join("crates"), root.join("bins")])? },
        Interface { name: "routes", facts: routes::facts(&serde_json::from_str(&openapi)?) },
    ];
    let crates = Crates::read(&arguments.rustdoc)?;
    for name in CRATES {
        let mut facts = crates.facts(name)?;
        let manifest = root.join(format!("crates/{}/Cargo.toml", name.trim_start_matches("liftbridge_")));
        rust_api::add_features(&mut facts, name, &source_files::read(&manifest)?);
        interfaces.push(Interface { name, facts });
    }
    Ok(interfaces)
}
