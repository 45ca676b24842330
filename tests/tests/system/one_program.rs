//! `liftbridge`, which has the commands of `liftbridge-admin` and starts `liftbridged`.

use liftbridge_tests::admin::{Ran, run};
use liftbridge_tests::cluster::Cluster;
use liftbridge_tests::server::{Options, Server};
use tempfile::TempDir;

/// A command behind `liftbridge admin`, its columns one space apart.
async fn admin(server: &Server, line: &str) -> Ran {
    let address = server.grpc.to_string();
    let mut arguments = vec!["admin", "--address", &address];
    arguments.extend(line.split(' '));
    let ran = run("liftbridge", &arguments).await;
    let lines = ran.stdout.lines().map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "));
    Ran { stdout: lines.collect::<Vec<_>>().join("\n"), ..ran }
}

#[tokio::test]
async fn admin_does_what_the_command_line_of_its_own_does() {
    let data = TempDir::new().unwrap();
    let server = Server::start(data.path()).await;
    let created = admin(&server, "streams create --name foo --partitions 3").await.succeeded();
    assert_eq!(created, "created stream `foo`, partitions: 3");
    let listed = admin(&server, "streams list").await.succeeded();
    assert!(listed.contains("\nfoo foo 3 1 "), "{listed}");
    assert!(admin(&server, "groups list").await.succeeded().starts_with("GROUP MEMBERS"));
    assert!(admin(&server, "cluster status").await.succeeded().contains("controller"));
    // There is no terminal, and so no question.
    assert_eq!(admin(&server, "streams delete --name foo").await.succeeded(), "deleted: stream `foo`");
    let missing = admin(&server, "streams describe foo").await;
    assert_eq!(missing.code, 1);
    assert!(missing.stderr.contains("(`liftbridge admin streams list` shows what there is)"), "{}", missing.stderr);
}

#[tokio::test]
async fn the_flags_of_the_server_are_completed() {
    let script = run("liftbridge", &["admin", "completions", "bash"]).await.succeeded();
    let server = script.split("liftbridge__subcmd__server)").nth(1).expect("the command has a part of its own");
    assert!(server.split(";;").next().is_some_and(|part| part.contains("--embedded-nats ")), "{script}");
}

#[tokio::test]
async fn server_hands_its_flags_and_exit_code_on() {
    let version = run("liftbridge", &["server", "--version"]).await;
    assert_eq!(version.succeeded(), run("liftbridged", &["--version"]).await.succeeded());
    let refused = run("liftbridge", &["server", "--no-such-flag"]).await;
    assert_eq!((refused.code, refused.stderr.starts_with("liftbridged: ")), (2, true), "{}", refused.stderr);
}

#[tokio::test]
async fn programs_and_members_show_the_release_and_the_commit() {
    let printed = run("liftbridged", &["--version"]).await.succeeded();
    let version = printed.trim().strip_prefix("liftbridged ").unwrap();
    let revision = version.strip_prefix(concat!(env!("CARGO_PKG_VERSION"), " (")).unwrap().strip_suffix(')').unwrap();
    for program in ["liftbridge", "liftbridge-admin"] {
        assert_eq!(run(program, &["--version"]).await.succeeded(), format!("{program} {version}\n"));
    }

    let mut cluster = Cluster::start(3, &Options::default()).await;
    let shown = admin(cluster.members[0].running(), "cluster members").await.succeeded();
    if revision != "unknown commit" {
        let is_commit = revision.len() == 8 && revision.chars().all(|digit| digit.is_ascii_hexdigit());
        assert!(is_commit || (cfg!(debug_assertions) && revision == "dev"), "{revision}");
        assert_eq!(shown.matches(version).count(), 3, "{shown}");
    }

    cluster.members[2].kill().await;
    let shown = admin(cluster.members[0].running(), "cluster members --format json").await.succeeded();
    let members: Vec<serde_json::Value> = serde_json::from_str(&shown).unwrap();
    let releases = Vec::from_iter(members.iter().map(|member| member["release"].as_str()));
    assert_eq!(releases, [Some(env!("CARGO_PKG_VERSION")), Some(env!("CARGO_PKG_VERSION")), None]);
}
