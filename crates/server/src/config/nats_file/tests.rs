use liftbridge_nats::SubjectRules;
use liftbridge_types::Subject;

use super::*;

fn read(text: &str) -> Result<NatsFile> {
    NatsFile::read(text, &|name| (name == "NATS_PASSWORD").then(|| "from outside".to_owned()))
}

#[track_caller]
fn check_refused(text: &str, expected: &str) {
    assert_eq!(read(text).unwrap_err().to_string(), expected, "{text}");
}

fn users<const N: usize>(users: [(&str, &str); N]) -> Authorization {
    let user = |password| EndpointUser { password: EndpointSecret::new(password), permissions: Arc::default() };
    Authorization::Users(users.map(|(name, password)| (name.to_owned(), user(password))).into())
}

#[test]
fn a_configuration_as_people_have_it_is_understood() {
    let file = read(
        "# A server for tests.
listen: 0.0.0.0:4333
server_name: front
max_payload: 2MB, max_pending = 10MiB; max_connections 100
max_control_line: 8k
max_subscriptions: 0
ping_interval: \"30s\"
ping_max: 3
write_deadline: 5
authorization {
  timeout: 0.5
  users = [
    {user: ada, password: one}
    {user: bob, password: $NATS_PASSWORD}
  ]
}
tls {
  cert_file: \"./cert.pem\"
  key_file:  './key.pem'
  ca_file: ca.pem
  verify: yes
  timeout: 2
}
debug: false
",
    )
    .unwrap();
    assert_eq!(
        (file.host.as_deref(), file.port, file.server_name.as_deref()),
        (Some("0.0.0.0"), Some(4333), Some("front"))
    );
    let limits = EndpointLimits {
        payload_bytes_max: 2 * 1024 * 1024,
        pending_bytes_max: 10 * 1024 * 1024,
        connections_max: 100,
        line_bytes_max: 8000,
        ..EndpointLimits::default()
    };
    assert_eq!(file.limits, limits);
    let seconds = |seconds| Some(Duration::from_secs(seconds));
    assert_eq!(
        (file.ping_interval, file.unanswered_pings_max, file.write_time_max),
        (seconds(30), Some(3), seconds(5))
    );
    assert_eq!(file.authorization, users([("ada", "one"), ("bob", "from outside")]));
    assert_eq!(file.authorization_time_max, Some(Duration::from_millis(500)));
    let tls = file.tls.unwrap();
    assert_eq!(tls.files.client_authorities, Some(ClientAuthorities::File("ca.pem".into())));
    assert_eq!((tls.files.certificate, tls.handshake_time_max), ("./cert.pem".into(), seconds(2)));
    assert_eq!(file.warnings.len(), 1);
    assert!(file.warnings[0].contains("debug"), "{:?}", file.warnings);
}

#[test]
fn a_configuration_that_a_program_wrote_is_understood() {
    let file =
        read(r#"{"listen":"0.0.0.0:4333","max_payload":2048,"authorization":{"users":[{"user":"a","password":"b"}]}}"#);
    let file = file.unwrap();
    assert_eq!((file.host.as_deref(), file.port), (Some("0.0.0.0"), Some(4333)));
    assert_eq!((file.limits.payload_bytes_max, file.authorization), (2048, users([("a", "b")])));
}

#[test]
fn clients_connect_freely_or_with_a_password_or_with_a_token() {
    assert_eq!(read("port: 1").unwrap().authorization, Authorization::Open);
    assert_eq!(read("authorization: cluster").unwrap().authorization, Authorization::Cluster);
    check_refused("authorization: secret", "line 1: `authorization` must be `cluster`, or a block in `{ }`");
    assert_eq!(read("authorization {user: a, pass: b}").unwrap().authorization, users([("a", "b")]));
    let token = Authorization::Token(EndpointSecret::new("t"));
    assert_eq!(read("TOKEN: t\nauthorization {token: $TOKEN}").unwrap().authorization, token);
    check_refused("authorization {\nuser: a}", "line 1: a user needs `user` and `password`");
    check_refused(
        "authorization {token: t, user: a, password: b}",
        "line 1: `authorization` has a token and users, keep one of them",
    );
}

#[test]
fn a_file_that_says_nothing_is_taken_with_a_warning() {
    for text in ["", "# only a comment\n"] {
        let file = read(text).unwrap();
        assert!(file.is_empty && file.warnings.len() == 1);
    }
    assert!(!read("port: 1").unwrap().is_empty);
}

#[test]
fn tls_may_come_before_anything_is_said() {
    let first = |value: &str| {
        let file = read(&format!("tls {{cert_file: a, key_file: b, handshake_first: {value}}}"));
        file.map(|file| file.tls.unwrap().handshake_first)
    };
    assert_eq!(first("true"), Ok(HandshakeFirst::Yes));
    assert_eq!(first("false"), Ok(HandshakeFirst::No));
    assert_eq!(first("auto"), Ok(HandshakeFirst::Within(Duration::from_millis(50))));
    assert_eq!(first("300ms"), Ok(HandshakeFirst::Within(Duration::from_millis(300))));
    assert!(first("soon").is_err());
}

#[test]
fn incomplete_users_and_users_named_twice_are_refused() {
    let half = "line 1: a user needs `user` and `password`";
    for text in ["{users: [{}]}", "{users: [{user: a, password: b}, {}]}", "{user: \"\", password: \"\"}"] {
        check_refused(&format!("authorization {text}"), half);
    }
    let twice = "line 1: there is a user `a` already, keep one of them";
    check_refused("authorization {users: [{user: a, password: b}, {user: a, password: c}]}", twice);
    check_refused("authorization {user: a, password: b, users: [{user: a, password: b}]}", twice);
}

#[test]
fn users_have_permissions_of_their_own_or_the_default_ones() {
    let file = read(
        "authorization {
  default_permissions: { publish: \"a.>\", subscribe: [b, \"_INBOX.>\"] }
  users: [
    {user: a, password: p}
    {user: b, password: p, permissions: { publish: {deny: \"x.*\"}, subscribe: {allow: [b, c], deny: d} }}
    {user: c, password: p, permissions: {}}
  ]
}",
    );
    let Authorization::Users(users) = file.unwrap().authorization else { panic!("there are users") };
    let subjects = |subjects: &[&str]| subjects.iter().map(|text| Subject::new(text).unwrap()).collect::<Vec<_>>();
    let rules = |allow: Option<&[&str]>, deny| SubjectRules { allow: allow.map(subjects), deny: subjects(deny) };
    let expected = [
        Permissions { publish: rules(Some(&["a.>"]), &[]), subscribe: rules(Some(&["b", "_INBOX.>"]), &[]) },
        Permissions { publish: rules(None, &["x.*"]), subscribe: rules(Some(&["b", "c"]), &["d"]) },
        Permissions::default(),
    ];
    assert_eq!(users.values().map(|user| &*user.permissions).collect::<Vec<_>>(), expected.iter().collect::<Vec<_>>());

    let of_user = |permissions| format!("authorization {{user: a, password: b, permissions: {permissions}}}");
    let subjects = "must be at least one subject, such as `orders.>`, without a queue group";
    for text in ["[]", "\"a q\"", "\"a.>.b\"", "{allow: []}", "[a, \"\"]"] {
        let name = if text.starts_with('{') { "allow" } else { "publish" };
        check_refused(&of_user(format!("{{publish: {text}}}")), &format!("line 1: `{name}` {subjects}"));
    }
    let responses = read(&of_user("{allow_responses: true}".to_owned())).unwrap_err().to_string();
    assert!(responses.contains("`allow_responses`: who responds needs a permission"), "{responses}");
    check_refused(
        "authorization {token: t, permissions: {publish: a}}",
        "line 1: permissions need users, and none are defined: name them in `users`",
    );
}

#[test]
fn permissions_have_names_of_their_own_where_several_users_share_them() {
    let file = read(
        "authorization {
  READER = { publish: {deny: \">\"}, subscribe: $SHARED }
  SHARED = [a, b]
  users = [ {user: a, password: p, permissions: $READER}, {user: b, password: p, permissions: $READER} ]
}",
    );
    let Authorization::Users(users) = file.unwrap().authorization else { panic!("there are users") };
    let subjects = |subjects: &[&str]| subjects.iter().map(|text| Subject::new(text).unwrap()).collect::<Vec<_>>();
    let expected = Permissions {
        publish: SubjectRules { allow: None, deny: subjects(&[">"]) },
        subscribe: SubjectRules { allow: Some(subjects(&["a", "b"])), deny: Vec::new() },
    };
    assert!(users.len() == 2 && users.values().all(|user| *user.permissions == expected));
    let misspelt = "authorization {READR = {}, user: a, password: b, permissions: $READER}";
    let missing = "line 1: `permissions` is `$READER`, which is neither set above nor in the environment";
    check_refused(misspelt, missing);
}

#[test]
fn clients_of_other_servers_can_be_sent_elsewhere_or_not_at_all() {
    let advertised = |text: &str| read(text).unwrap().advertised;
    let address = |host: &str, port| Some(AdvertisedAddress { host: host.to_owned(), port });
    assert_eq!(advertised("client_advertise: nats.example"), address("nats.example", None));
    assert_eq!(advertised("client_advertise: \"[::1]:7\""), address("::1", Some(7)));
    for text in ["0.0.0.0:7", "\":7\"", "host:0", "\"a b\""] {
        assert!(read(&format!("client_advertise: {text}")).is_err(), "{text}");
    }
    assert!(read("cluster {no_advertise: true}").unwrap().is_hidden && !read("port: 1").unwrap().is_hidden);
    let refused = read("cluster {no_advertise: true, port: 6222}").unwrap_err().to_string();
    assert!(refused.starts_with("line 1: `cluster`: servers find each other"), "{refused}");
}

#[test]
fn a_port_may_stand_alone() {
    let file = read("port: 4333").unwrap();
    assert_eq!((file.host, file.port), (None, Some(4333)));
    for port in ["7", "\"7\""] {
        assert_eq!(NatsFile::read("port: $PORT", &|_| Some(port.to_owned())).unwrap().port, Some(7));
    }
    let file = read("listen: 4333").unwrap();
    assert_eq!((file.host, file.port), (None, Some(4333)));
    assert_eq!((read("port: -1").unwrap().port, read("listen: \"a:-1\"").unwrap().port), (Some(0), Some(0)));
}

#[test]
fn unsupported_settings_are_refused_with_their_line_and_advice() {
    check_refused(
        "port: 1\njetstream {}",
        "line 2: `jetstream` must be `enabled` or `disabled`: streams are kept in the data directory",
    );
    check_refused("\n\nhttp: 8222", "line 3: `http`: health and metrics are served at `http.listen`: remove it");
    check_refused("mqtt {}", "line 1: `mqtt` is not a supported nats-server setting: remove it");
    check_refused("tls {cert_file: a}", "line 1: `tls` needs `cert_file` and `key_file`");
    check_refused("listen: [1]", "line 1: `listen` must be a single value");
    check_refused("host: $UNSET", "line 1: `host` is `$UNSET`, which is neither set above nor in the environment");
    let number = "a whole number that is neither too small nor too large, such as `65536`, `64KB` or `1M`";
    for text in ["max_payload: 0", "max_payload: -1", "max_payload: much", "max_payload: 99999999999G"] {
        check_refused(text, &format!("line 1: `max_payload` must be {number}"));
    }
    check_refused("max_payload: 65MB", "line 1: `max_payload` must be at most `64MB`");
    let hashed = read("authorization {user: a, password: $2a$11$hidden}").unwrap_err().to_string();
    assert!(hashed.contains("`password` is a hash") && !hashed.contains("hidden"), "{hashed}");
}
