//! What `links check` may see in a source, and what it shows to whom.

use super::*;

/// A cluster that mirrors `ada-far` of `source`, and logs in there as `bob`.
async fn mirror_of(source: &Teams, files: &TempDir) -> Teams {
    std::fs::create_dir(files.path().join("eu")).unwrap();
    std::fs::write(files.path().join("eu/login"), format!("bob:{}", password("bob"))).unwrap();
    let mirror =
        Teams::start_with(enforcing().with_config(format!("links.directory: {}", files.path().display()))).await;
    source.run("root", "streams create ada-far").await;
    source.root.add(&["allow bob read,AlterStream stream:ada-*"]).await;
    mirror.run("root", &format!("links add eu --servers {}", source.server.grpc)).await;
    mirror.run("root", "links mirror eu ada-far").await;
    mirror
}

#[tokio::test]
async fn what_the_link_may_not_see_is_unknown_and_leaves_no_denial_in_the_source() {
    let files = TempDir::new().unwrap();
    let source = Teams::start().await;
    let mirror = mirror_of(&source, &files).await;
    source.run("ada", "queues create ada-q --streams ada-far --dead-letter drop").await;
    let output = mirror.until_output("links check", "takeover: unknown").await;
    assert!(output.contains("acl add bob --allow ViewAccess --cluster"), "{output}");
    assert!(output.contains("DescribeConsumerGroups") && !output.contains("ada-q"), "{output}");

    let page = within("the metric", async {
        loop {
            let page = mirror.get("root", "/metrics").await.body;
            if page.contains("liftbridge_link_failover_ready{") {
                return page;
            }
            next_check().await;
        }
    })
    .await;
    assert!(!page.contains("kind=\"takeover\""), "{page}");
    assert!(!source.run("root", "acl denied").await.contains("bob"));

    source.root.add(&["allow bob ViewAccess cluster", "allow bob DescribeConsumerGroups group:*"]).await;
    mirror.until_output("links check", "takeover: ready").await;
}

#[tokio::test]
async fn a_caller_without_rights_gets_the_verdict_and_no_names() {
    let files = TempDir::new().unwrap();
    let source = Teams::start().await;
    let mirror = mirror_of(&source, &files).await;
    source
        .root
        .add(&["allow bob ViewAccess cluster", "allow bob read group:*", "allow carol read stream:ada-far"])
        .await;
    source.run("ada", "queues create ada-q --streams ada-far").await;
    let output = mirror.until_output("links check", "acl add link:eu --allow Publish --stream ada-q.dead").await;
    assert!(output.contains("carol"), "{output}");

    mirror.root.add(&["allow bob ClusterStatus cluster"]).await;
    let ran = mirror.admin("bob", "links check --format json").await;
    assert_eq!(ran.code, 1);
    assert!(ran.stdout.contains("hidden") && !ran.stdout.contains("ada") && !ran.stdout.contains("carol"), "{ran:?}");

    mirror.run("root", "links rules eu --apply").await;
    mirror.root.add(&["allow link:eu read,write stream:ada-*"]).await;
    mirror.until_output("links check", "takeover: ready").await;
}
