use super::*;

fn from_file(text: &str) -> Result<Settings, SettingError> {
    let mut settings = Settings::default();
    settings.add_file(Path::new("lift.yaml"), text)?;
    Ok(settings)
}

fn collect(
    variables: &[(&str, &str)],
    flags: Vec<(&'static str, &'static str, Raw)>,
) -> Result<Settings, SettingError> {
    let variables = variables.iter().map(|(name, value)| ((*name).into(), (*value).into()));
    Settings::collect(None, variables.collect::<Vec<_>>(), flags)
}

#[track_caller]
fn check_refused(text: &str, expected: &str) {
    assert_eq!(from_file(text).unwrap_err().to_string(), expected);
}

#[test]
fn an_unknown_setting_is_refused_with_the_nearest_known_one() {
    check_refused("prot: 1", "Unknown configuration setting \"prot\" in `lift.yaml`; did you mean \"port\"?");
    check_refused(
        "streams.retention.max.byte: 1",
        "Unknown configuration setting \"streams.retention.max.byte\" in `lift.yaml`; did you mean \
         \"streams.retention.max.bytes\"?",
    );
    check_refused("zzzzzzzz: 1", "Unknown configuration setting \"zzzzzzzz\" in `lift.yaml`");
}

#[test]
fn a_name_of_kafka_is_answered_with_the_setting_that_does_the_same() {
    let error = from_file("log.retention.hours: 24").unwrap_err().to_string();
    assert!(error.ends_with("did you mean \"streams.retention.max.age\"?"), "{error}");
    let warnings = collect(&[("LIFTBRIDGE_LOG_DIRS", "/data")], Vec::new()).unwrap().warnings;
    assert!(warnings[0].ends_with("did you mean `LIFTBRIDGE_DATA_DIR`?"), "{warnings:?}");
}

#[test]
fn a_path_may_begin_with_the_home_directory() {
    let settings = collect(&[("LIFTBRIDGE_DATA_DIR", "~/lb"), ("HOME", "/home/ada")], Vec::new()).unwrap();
    assert_eq!(settings.path("data.dir"), Some("/home/ada/lb".into()));
    assert!(from_file("tls.cert: ~bob/cert.pem").unwrap_err().to_string().contains("write the whole path"));
}

#[test]
fn a_setting_out_of_range_says_what_would_be_in_range() {
    check_refused("port: 70000", "`port` in `lift.yaml` is `70000`, it must be a whole number from 0 to 65535");
    check_refused(
        "streams.retention.max.bytes: much",
        "`streams.retention.max.bytes` in `lift.yaml` is `much`, it must be a size such as `64MiB`, or a number of bytes",
    );
    check_refused(
        "limits.read.bytes: 0",
        "`limits.read.bytes` in `lift.yaml` is `0`, it must be a size such as `64MiB`, or a number of bytes, from `1MiB`",
    );
    check_refused(
        "logging.level: loud",
        "`logging.level` in `lift.yaml` is `loud`, it must be one of `debug`, `info`, `warn`, `error`",
    );
    check_refused(
        "batch.max.time: soon",
        "`batch.max.time` in `lift.yaml` is `soon`, it must be a duration such as `7d`, `1h30m` or `250ms`, or a number of \
         nanoseconds",
    );
    check_refused("port: [1]", "`port` in `lift.yaml` is `[1]`, it must be a whole number from 0 to 65535");
}

#[test]
fn sizes_and_durations_have_units_in_the_file_and_in_the_environment() {
    let file = from_file("streams: {retention.max: {bytes: 10GiB, age: 7days}}\nlog.sync: 1 s\n").unwrap();
    let variables = [("LIFTBRIDGE_STREAMS_RETENTION_MAX_BYTES", "10g"), ("LIFTBRIDGE_STREAMS_RETENTION_MAX_AGE", "1w")];
    for settings in [file, collect(&variables, Vec::new()).unwrap()] {
        assert_eq!(settings.number("streams.retention.max.bytes"), 10 << 30);
        assert_eq!(settings.duration("streams.retention.max.age"), Duration::from_hours(168));
        assert_eq!(settings.warnings, Vec::<String>::new());
    }
}

#[test]
fn a_duration_of_a_few_nanoseconds_draws_a_warning() {
    let settings = from_file("log.scrub.interval: 3600\nbatch.max.time: 5000000\n").unwrap();
    assert_eq!(settings.duration("log.scrub.interval"), Duration::from_nanos(3600));
    assert_eq!(
        settings.warnings,
        ["`log.scrub.interval` in `lift.yaml` is `3600`, which is read as nanoseconds; for seconds write `3600s`"]
    );
}

#[test]
fn a_retention_age_of_a_few_nanoseconds_is_refused_wherever_it_is_given() {
    let deletes = |place: &str, value: &str| {
        format!(
            "{place} is `{value}`, which is read as nanoseconds, and messages would be deleted at once; write \
             `{value}s` for seconds, or `{value}ms` for milliseconds"
        )
    };
    let in_file = deletes("`streams.retention.max.age` in `lift.yaml`", "604800");
    check_refused("streams.retention.max.age: 604800", &in_file);
    let variable = "LIFTBRIDGE_STREAMS_RETENTION_MAX_AGE";
    let refused = collect(&[(variable, " 604800000 ")], Vec::new()).unwrap_err().to_string();
    assert_eq!(refused, deletes(&format!("`{variable}` in the environment"), "604800000"));
    let flag = ("--age", "streams.retention.max.age", Raw::Text("604800".to_owned()));
    assert_eq!(collect(&[], vec![flag]).unwrap_err().to_string(), deletes("`--age`", "604800"));
    for (text, age) in [("0", 0), ("-1", 0), ("1000000000", 1000), ("604800000000000", 604_800_000), ("10ms", 10)] {
        let settings = from_file(&format!("streams.retention.max.age: {text}")).unwrap();
        assert_eq!(settings.duration("streams.retention.max.age"), Duration::from_millis(age), "{text}");
        assert_eq!(settings.warnings, [""; 0], "{text}");
    }
}

#[test]
fn a_setting_given_twice_is_refused() {
    check_refused("port: 1\nPORT: 2\n", "`port` in `lift.yaml` is given twice, keep one of them");
    check_refused("data.dir: a\ndata: {dir: b}\n", "`data.dir` in `lift.yaml` is given twice, keep one of them");
}

#[test]
fn features_that_are_switched_off_are_taken() {
    let off = "nats: {embedded: no, servers: []}\nactivity.stream.enabled: false\n\
               streams: {compact.enabled: false, encryption: false, auto.pause.time: 0}\n\
               tls.client.authz.enabled: false\ntelemetry.enabled: true\nclustering.raft.bootstrap.seed: true\n";
    from_file(off).unwrap();
}

#[test]
fn the_key_of_encrypted_streams_is_no_setting() {
    let settings = collect(&[("LIFTBRIDGE_ENCRYPTION_KEY", "hunter2")], Vec::new()).unwrap();
    assert!(settings.warnings.is_empty() && !format!("{settings:?}").contains("hunter2"), "{settings:?}");
}

#[test]
fn the_environment_overrides_the_file_and_flags_override_both() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("lift.yaml");
    std::fs::write(&path, "port: 1\nhost: file\nlogging.level: warn\n").unwrap();
    let environment = [("LIFTBRIDGE_PORT", "2"), ("LIFTBRIDGE_HOST", "environment"), ("PORT", "9")];
    let environment = environment.map(|(name, value)| (name.into(), value.into()));
    let flags = vec![("--port", "port", Raw::Text("3".to_owned()))];
    let settings = Settings::collect(Some(&path), environment, flags).unwrap();
    assert_eq!(settings.number("port"), 3);
    assert_eq!(settings.text("host").as_deref(), Some("environment"));
    assert_eq!(settings.text("logging.level").as_deref(), Some("warn"));
    assert_eq!(settings.number("batch.max.messages"), 1024);
}

#[test]
fn the_environment_works_without_a_file_in_its_documented_form() {
    let settings = collect(&[("LIFTBRIDGE_LOGGING_LEVEL", "debug"), ("LIFTBRIDGE_DATA_DIR", "")], Vec::new()).unwrap();
    assert_eq!(settings.text("logging.level").as_deref(), Some("debug"));
    assert_eq!(settings.text("data.dir"), None);
    let refused = collect(&[("LIFTBRIDGE_TLS_CLIENT_AUTHZ_ENABLED", "maybe")], Vec::new()).unwrap_err().to_string();
    assert!(refused.starts_with("`LIFTBRIDGE_TLS_CLIENT_AUTHZ_ENABLED` in the environment is `maybe`"), "{refused}");
}

#[test]
fn an_unknown_variable_is_ignored_with_a_warning() {
    let settings =
        collect(&[("LIFTBRIDGE_LOGGING_LEVELS", "debug"), ("LIFTBRIDGE_ADDRESS", "a:1"), ("OTHER", "x")], Vec::new())
            .unwrap();
    assert_eq!(
        settings.warnings,
        ["`LIFTBRIDGE_LOGGING_LEVELS` in the environment is no setting and is ignored; did you mean \
          `LIFTBRIDGE_LOGGING_LEVEL`?"]
    );
}

#[test]
fn the_variable_kubernetes_sets_is_explained() {
    let refused = collect(&[("LIFTBRIDGE_PORT", "tcp://10.0.0.1:9292")], Vec::new()).unwrap_err().to_string();
    assert!(refused.contains("enableServiceLinks: false"), "{refused}");
}

#[test]
fn a_missing_file_is_named() {
    let refused = Settings::collect(Some(Path::new("/nowhere/lift.yaml")), [], Vec::new()).unwrap_err().to_string();
    assert!(refused.starts_with("Failed to load configuration file: `/nowhere/lift.yaml`: "), "{refused}");
}

#[test]
fn a_flag_without_a_value_is_refused() {
    for nothing in ["", " "] {
        let refused = collect(&[], vec![("--data-dir", "data.dir", Raw::Text(nothing.to_owned()))]).unwrap_err();
        assert_eq!(refused.to_string(), "`--data-dir` is given without a value; leave it out to have the default");
    }
}
