//! The global options of all commands. Each command has its own options in its own file.

use std::path::PathBuf;
use std::time::Duration;

use clap::Parser;

use crate::commands::Command;
use crate::credentials::CredentialArguments;
use crate::output::Format;
use crate::values;

const EXIT_CODES: &str = "\
Exit codes:
  0  done
  1  refused or failed: the message says by whom and why
  2  the command line makes no sense
  3  no broker could be reached
`cluster health` has its own, see its help.";

/// The heading of the global options in help texts, which separates them from a command's own options.
const GLOBAL_OPTIONS: &str = "Connection and output";

/// The environment variable with the brokers to ask if the command line names none.
const ADDRESS_VARIABLE: &str = "LIFTBRIDGE_ADDRESS";
const ADDRESS_DEFAULT: &str = "127.0.0.1:9292";

/// Manage a Liftbridge cluster, publish, subscribe, measure, and look into the files of a stopped server.
#[derive(Debug, Parser)]
#[command(name = "liftbridge-admin", version)]
#[command(after_help = EXIT_CODES, arg_required_else_help = true)]
pub struct Arguments {
    #[command(flatten)]
    pub(crate) connection: ConnectionArguments,

    /// How results are written: tables for people, JSON for programs.
    #[arg(long, global = true, value_enum, default_value_t = Format::Table, help_heading = GLOBAL_OPTIONS)]
    pub(crate) format: Format,

    #[command(subcommand)]
    pub(crate) command: Command,
}

/// How the cluster is reached.
#[derive(Debug, clap::Args)]
#[command(next_help_heading = GLOBAL_OPTIONS)]
pub(crate) struct ConnectionArguments {
    /// Broker to ask first, HOST:PORT. Repeat it, or separate several by commas; one that answers is enough. Without it
    /// the environment variable LIFTBRIDGE_ADDRESS says which.
    #[arg(
        long = "address",
        short = 'a',
        global = true,
        default_values_t = default_addresses(),
        value_delimiter = ',',
        value_name = "HOST:PORT"
    )]
    pub(crate) addresses: Vec<String>,

    /// Use TLS, trusting the authorities of the operating system.
    #[arg(long, global = true)]
    pub(crate) tls: bool,

    /// Use TLS, trusting only the authorities in this PEM file.
    #[arg(long, global = true, value_name = "FILE")]
    pub(crate) tls_ca: Option<PathBuf>,

    /// Use TLS, showing the client certificate in this PEM file.
    #[arg(long, global = true, value_name = "FILE", requires = "tls_key")]
    pub(crate) tls_cert: Option<PathBuf>,

    /// Private key of the client certificate, a PEM file.
    #[arg(long, global = true, value_name = "FILE", requires = "tls_cert")]
    pub(crate) tls_key: Option<PathBuf>,

    #[command(flatten)]
    pub(crate) credentials: CredentialArguments,

    /// Name of this program, for which the cluster may have a quota.
    #[arg(long, global = true, value_name = "ID")]
    pub(crate) client_id: Option<String>,

    /// Act as a superuser, through the socket in the data directory of a running server. This reaches no other server.
    #[arg(long, global = true, value_name = "DIR")]
    pub(crate) local: Option<PathBuf>,

    /// How long to wait for a connection, an answer, or an ack.
    #[arg(long, global = true, default_value = "10s", value_parser = values::duration)]
    pub(crate) timeout: Duration,
}

/// Reads the environment variable here rather than through clap. Otherwise the usage lines in clap's errors would
/// show `--address` as if it was required.
fn default_addresses() -> Vec<String> {
    let given = std::env::var(ADDRESS_VARIABLE).unwrap_or_default();
    let addresses: Vec<String> = given.split(',').filter(|address| !address.is_empty()).map(str::to_owned).collect();
    if addresses.is_empty() { vec![ADDRESS_DEFAULT.to_owned()] } else { addresses }
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    use super::*;

    #[test]
    fn the_command_line_is_consistent() {
        Arguments::command().debug_assert();
    }

    /// The flags below `command` that have one of these ids.
    fn flags_with_ids(command: &clap::Command, ids: &[&clap::Id]) -> Vec<String> {
        let mut found = Vec::new();
        for inner in command.get_subcommands() {
            for flag in inner.get_arguments().filter(|flag| ids.contains(&flag.get_id())) {
                found.push(format!("{} --{}", inner.get_name(), flag.get_long().unwrap_or(flag.get_id().as_str())));
            }
            found.extend(flags_with_ids(inner, ids));
        }
        found
    }

    /// Clap gives such flags one value.
    #[test]
    fn only_another_name_of_a_global_flag_has_its_id() {
        let command = Arguments::command();
        let ids = Vec::from_iter(command.get_arguments().filter(|flag| flag.is_global_set()).map(clap::Arg::get_id));
        assert_eq!(flags_with_ids(&command, &ids), ["work --server-timeout"]);
    }

    #[test]
    fn options_go_by_the_names_people_try_first() {
        for line in [
            "liftbridge-admin streams pause weather --partitions 0,1",
            "liftbridge-admin streams set-readonly weather --partitions 0 --partition 1",
            "liftbridge-admin bench publish --messages 10",
        ] {
            assert!(Arguments::try_parse_from(line.split(' ')).is_ok(), "{line}");
        }
    }

    #[test]
    fn addresses_are_repeated_or_separated_by_commas() {
        let line = ["liftbridge-admin", "-a", "a:1,b:2", "--address", "c:3", "cluster", "status"];
        assert_eq!(Arguments::parse_from(line).connection.addresses, ["a:1", "b:2", "c:3"]);
    }
}
