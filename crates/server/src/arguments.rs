//! Reads the command line. Each flag stands for one setting.

use clap::CommandFactory as _;

use crate::config::{Config, ConfigError, Listed, Raw, Settings};
pub(crate) use crate::flags::Arguments;

impl Arguments {
    /// The settings on the command line: the flag, the name of the setting, and its value.
    pub(crate) fn given(&self) -> Vec<(&'static str, &'static str, Raw)> {
        let text = |value: &Option<String>| value.clone().map(Raw::Text);
        let list = |values: &Vec<String>| (!values.is_empty()).then(|| Raw::List(values.clone()));
        let flag = |given: bool| given.then(|| Raw::Text("true".to_owned()));
        let given = [
            ("--data-dir", "data.dir", text(&self.data_dir)),
            ("--listen", "listen", text(&self.listen)),
            ("--port", "port", text(&self.port)),
            ("--http-listen", "http.listen", text(&self.http_listen)),
            ("--mqtt-listen", "mqtt.listen", text(&self.mqtt_listen)),
            ("--kafka-listen", "kafka.listen", list(&self.kafka_listen)),
            ("--level", "logging.level", text(&self.level)),
            ("--tls-cert", "tls.cert", text(&self.tls_cert)),
            ("--tls-key", "tls.key", text(&self.tls_key)),
            ("--server-id", "clustering.server.id", text(&self.server_id)),
            ("--namespace", "clustering.namespace", text(&self.namespace)),
            ("--cluster-listen", "clustering.listen", text(&self.cluster_listen)),
            ("--join", "clustering.join", list(&self.join)),
            ("--rack", "clustering.rack", text(&self.rack)),
            ("--raft-bootstrap-seed", "clustering.raft.bootstrap.seed", flag(self.raft_bootstrap_seed)),
            ("--raft-bootstrap-peers", "clustering.raft.bootstrap.peers", list(&self.raft_bootstrap_peers)),
            ("--nats-servers", "nats.servers", list(&self.nats_servers)),
            ("--embedded-nats", "nats.embedded", flag(self.embedded_nats)),
            ("--embedded-nats-config", "nats.embedded.config", text(&self.embedded_nats_config)),
        ];
        given.into_iter().filter_map(|(flag, name, raw)| Some((flag, name, raw?))).collect()
    }

    /// Reads the whole configuration. If that fails, there is at least one mistake.
    pub(crate) fn configure(&self) -> Result<(Config, Listed), Vec<ConfigError>> {
        let mut settings = Settings::collect_all(self.config.as_deref(), std::env::vars_os(), self.given());
        let (mistakes, listed) = (settings.take_mistakes().into_iter().map(ConfigError::from), settings.listed());
        match Config::new(settings, |name| std::env::var_os(name)) {
            Ok(config) if mistakes.len() == 0 => Ok((config, listed)),
            outcome => Err(mistakes.chain(outcome.err()).collect()),
        }
    }
}

/// Every flag as the user types it, with its description.
pub(crate) fn flags() -> Vec<(String, String)> {
    let command = Arguments::command();
    let document = |argument: &clap::Arg| {
        let long = argument.get_long_and_visible_aliases().unwrap_or_default().into_iter().map(|n| format!("--{n}"));
        let short = argument.get_short().map(|name| format!("-{name}"));
        let names: Vec<String> = long.chain(short).collect();
        (names.join("`, `"), argument.get_help().map(ToString::to_string).unwrap_or_default())
    };
    command.get_arguments().filter(|argument| argument.get_id() != "help").map(document).collect()
}

#[cfg(test)]
mod tests {
    use clap::Parser as _;

    use super::*;

    #[track_caller]
    fn check(line: &str, expected: &[(&str, &str)]) {
        let arguments = Arguments::try_parse_from(line.split_whitespace()).unwrap();
        let given = arguments.given();
        let given: Vec<(&str, String)> = given.iter().map(|(_, name, raw)| (*name, raw.to_string())).collect();
        let given: Vec<(&str, &str)> = given.iter().map(|(name, raw)| (*name, raw.as_str())).collect();
        assert_eq!(given, expected, "{line}");
    }

    #[test]
    fn the_definition_is_sound() {
        Arguments::command().debug_assert();
    }

    #[test]
    fn no_flag_sets_nothing() {
        check("liftbridged", &[]);
    }

    #[test]
    fn short_and_long_forms_and_aliases_set_the_same() {
        check("liftbridged -d /x -p 1 -l debug", &[("data.dir", "/x"), ("port", "1"), ("logging.level", "debug")]);
        check("liftbridged --id a --ns b", &[("clustering.server.id", "a"), ("clustering.namespace", "b")]);
        check("liftbridged -e --nc f", &[("nats.embedded", "true"), ("nats.embedded.config", "f")]);
        check("liftbridged --kafka-listen on", &[("kafka.listen", "[on]")]);
        check("liftbridged -n a,b -n c", &[("nats.servers", "[a,b, c]")]);
        check("liftbridged --raft-bootstrap-seed", &[("clustering.raft.bootstrap.seed", "true")]);
    }
}
