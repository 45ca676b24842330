//! Tests which rules a Casbin policy becomes.

use super::*;

const SHIPPED: &str = "[request_definition]\r\nr = sub, obj, act\r\n[policy_definition]\r\np = sub, obj, act\r\n\
    [policy_effect]\r\ne = some(where (p.eft == allow))\r\n[matchers]\r\n\
    m = r.sub == p.sub && r.obj == p.obj && r.act == p.act";
const FULL: &str = "r = sub, obj, act\np = sub, obj, act, eft\ng = _, _ # roles\n\
    e = some(where (p.eft == allow)) && !some(where (p.eft == deny))\n\
    m = g(r.sub, p.sub) && keyMatch(r.obj, p.obj) \\\n && r.act == p.act";

fn convert(model: &str, lines: &[&str]) -> Conversion {
    Conversion::of(&ConvertibleModel::read(model).unwrap(), &lines.join("\r\n"))
}

fn rules(conversion: &Conversion) -> Vec<String> {
    conversion.rules.iter().map(ToString::to_string).collect()
}

#[test]
fn the_shipped_model_has_neither_wildcards_nor_special_names() {
    let lines = [
        "# a comment",
        "p, client1, *, FetchMetadata",
        "p, client1, foo, Subscribe",
        "p, everybody, a.b, PublishToSubject",
        r#"p, "a,""b", foo, Publish"#,
        "p, client1, a.*, PublishToSubject",
        "p, client1 , foo, Publish",
        "p, client1, foo, all",
        "p, client1, foo",
        "g, client1, admins",
        "p, \"client1, foo, Publish",
    ];
    let conversion = convert(SHIPPED, &lines);
    let expected = [
        "allow a,\"b Publish stream:foo",
        "allow client1 Subscribe stream:foo",
        "allow user:everybody PublishToSubject subject:a.b",
    ];
    assert_eq!(rules(&conversion), expected);
    assert_eq!(conversion.unconverted.iter().map(|it| it.line).collect::<Vec<_>>(), [6, 7, 8, 9, 10, 11]);
    assert!(conversion.obstacle(false).is_some() && conversion.obstacle(true).is_none());
}

#[test]
fn roles_become_flat_and_a_denial_still_reaches_internal_streams() {
    let lines = [
        "p, staff, __activity, Subscribe, allow",
        "p, bob, *, Subscribe, deny",
        "g, ops, staff",
        "g, staff, ops",
        "g, bob, ops",
    ];
    let conversion = convert(FULL, &lines);
    let expected = [
        "deny bob Subscribe stream:__activity",
        "deny bob Subscribe stream:*",
        "allow role:staff Subscribe stream:__activity",
    ];
    assert_eq!(rules(&conversion), expected);
    assert_eq!(Vec::from_iter(&conversion.roles["staff"]), [&Member::User("bob".into())]);
}

#[test]
fn a_line_that_may_deny_is_never_skipped() {
    for line in ["p, bob, *-secret, Subscribe, deny", "p, bob, *, FetchMetadata, deny", "g, bob, a, b"] {
        assert_eq!(convert(FULL, &[line]).obstacle(true), Some(Obstacle::MayDeny { line: 1 }), "{line}");
    }
    let conversion = convert(FULL, &["p, bob, *-public, Subscribe, allow"]);
    assert!(conversion.rules.is_empty() && conversion.obstacle(true).is_none());
}

#[test]
fn a_root_gets_only_what_it_had() {
    let root = r#" || r.sub == "the root""#;
    let allowed = rules(&convert(&(SHIPPED.to_owned() + root), &[]));
    assert!(allowed[0].starts_with("allow the root CreateStream,") && allowed[0].ends_with(" stream:*"), "{allowed:?}");
    assert_eq!(allowed[1..], ["allow the root PublishToSubject subject:*"]);
    assert_eq!(
        rules(&convert(&(FULL.to_owned() + root), &["p, bob, a, Publish, deny"])),
        ["deny bob Publish stream:a"]
    );
}

#[test]
fn other_models_are_refused_with_their_line() {
    for (from, to, line) in [
        ("keyMatch", "regexMatch", 5),
        ("r.act == p.act", "r.act == p.act && r.sub != 'eve'", 5),
        ("&& r.act", "|| r.act", 5),
        ("r.act == p.act", "r.act == p.act || r.sub == 'a' && r.obj == 'b'", 5),
        ("some(where (p.eft == allow)) && ", "", 4),
        ("_, _", "_, _, _", 3),
    ] {
        let error = ConvertibleModel::read(&FULL.replace(from, to)).unwrap_err().to_string();
        assert!(error.starts_with(&format!("line {line} ")), "{to}: {error}");
    }
}
