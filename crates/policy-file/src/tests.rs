use std::sync::Arc;

use liftbridge_auth::{AccessState, Action, Identity, Member, Policy, Resource, Source};
use proptest::prelude::*;

use super::*;

const EQUAL: &str = "r.sub == p.sub && r.obj == p.obj && r.act == p.act";
const ANY_ALLOW: &str = "some(where (p.eft == allow))";

/// The fields are in line 4, the effect in line 9 and the matcher in line 11.
fn model(fields: &str, effect: &str, matcher: &str) -> String {
    format!(
        "[request_definition]\nr = sub, obj, act\n[policy_definition]\np = {fields}\n[role_definition]\ng = _, _\n\
         g2 = _, _\n[policy_effect]\ne = {effect}\n[matchers]\nm = {matcher}\n"
    )
}

fn matching(matcher: &str) -> String {
    model("sub, obj, act", ANY_ALLOW, matcher)
}

fn load(model: &str, policy: impl AsRef<[u8]>) -> Result<PolicyFile, PolicyFileError> {
    let directory = tempfile::tempdir().unwrap();
    let paths = PolicyPaths { model: directory.path().join("model.conf"), policy: directory.path().join("policy.csv") };
    std::fs::write(&paths.model, model).unwrap();
    std::fs::write(&paths.policy, policy).unwrap();
    PolicyFile::load(&paths)
}

#[test]
fn files_from_windows_decide_and_hash_alike() {
    let policy = "p, ada, *, FetchMetadata\n# RemoveMember\n\np,\"a, \"\"b\"\"\", foo, Publish\n";
    let windows = |text: &str| format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let file = load(&windows(&matching(EQUAL)), windows(policy)).unwrap();
    assert!(file.allows("ada", "*", Action::FetchMetadata) && !file.allows("ada", "foo", Action::FetchMetadata));
    assert!(file.allows("a, \"b\"", "foo", Action::Publish));
    assert!(file.names(Action::Publish) && !file.names(Action::RemoveMember) && file.warnings().is_empty());
    assert_eq!(file.hash(), load(&matching(EQUAL), policy).unwrap().hash());
    assert_ne!(file.hash(), load(&matching(EQUAL), "").unwrap().hash());
}

#[test]
fn a_mistake_is_refused_with_its_file_and_line() {
    let refusal = |model: &str, policy: &[u8]| load(model, policy).unwrap_err().to_string();
    for (model, line, reason) in [
        (model("sub, obj, act", "subjectPriority(p.eft) || deny", EQUAL), 9, "not supported"),
        (model("priority, sub, obj, act", ANY_ALLOW, EQUAL), 4, "`priority`"),
        (matching("regexMatch(r.obj, '(')"), 11, "not a valid pattern"),
        (matching("regexMatch(p.obj, r.obj)"), 11, "comes from the request"),
        (matching("eval(p.sub)"), 11, "`eval`"),
        (matching("r.sub == root"), 11, "not a field"),
        (matching("r.sub"), 11, "not a condition"),
        (matching("r.sub == "), 11, "not a valid expression"),
        (matching(&"(".repeat(100)), 11, "brackets"),
    ] {
        let error = refusal(&model, b"");
        assert!(error.contains(&format!("model.conf`, line {line}: ")) && error.contains(reason), "{error}");
    }
    for (line, reason) in [
        (&b"p, a, b"[..], "needs 3 fields, not 2"),
        (b"p, a, b, c,", "needs 3 fields, not 4"),
        (b"g, a", "needs 2 fields"),
        (b"q, a, b, c", "kind `q`"),
        (b"p, a, *, c", "not a valid pattern"),
        (b"p, \"a, b, c", "no closing quote"),
        (b"p, \xfc, b, c", "not UTF-8"),
    ] {
        let error = refusal(&matching("regexMatch(r.obj, p.obj)"), &[b"p, a, b, c\n", line].concat());
        assert!(error.contains("policy.csv`, line 2: ") && error.contains(reason), "{error}");
    }
}

#[test]
fn a_space_before_a_comma_is_ignored_with_a_warning() {
    let file = load(&matching(EQUAL), "p, ada , foo, Publish").unwrap();
    assert!(file.allows("ada", "foo", Action::Publish));
    assert!(matches!(file.warnings(), [warning] if warning.contains("line 1") && warning.contains("Go")));
}

#[test]
fn a_space_that_a_spreadsheet_has_put_in_quotes_is_kept_with_a_warning() {
    let file = load(&matching(EQUAL), r#""p"," ada","foo","Publish""#).unwrap();
    assert!(!file.allows("ada", "foo", Action::Publish));
    assert!(matches!(file.warnings(), [warning] if warning.contains("` ada`")));
}

#[test]
fn matchers_mean_what_they_mean_in_go() {
    for (matcher, policy, allowed, denied) in [
        ("r.obj in ('a', \\\n 'p.b') # two streams", "", "p.b", "c"),
        ("keyMatch(r.obj, p.obj)", "p, ada, a*, x", "aü", "ü"),
        ("keyMatch2(r.obj, p.obj)", "p, ada, /a/:id, x", "/a/1", "/a/1/2"),
        ("keyMatch3(r.obj, p.obj)", "p, ada, /a/{id}/*, x", "/a/1/2", "/a"),
        ("regexMatch(r.obj, p.obj)", "p, ada, ^a\\d$, x", "a1", "a\u{661}"),
        ("g2(r.obj, p.obj)", "p, ada, all, x\ng2, a, all\ng, b, all", "a", "b"),
    ] {
        let file = load(&matching(matcher), policy).unwrap();
        assert!(file.allows("ada", allowed, Action::Publish), "{matcher}");
        assert!(!file.allows("ada", denied, Action::Publish), "{matcher}");
    }
}

#[test]
fn of_repeated_lines_the_first_one_has_priority() {
    let model = model("sub, obj, act, eft", "priority(p.eft)||deny", EQUAL);
    let file = load(&model, "p, a, b, Publish, deny\np, a, b, Publish, allow\np, a, b, Publish, deny").unwrap();
    assert!(!file.allows("a", "b", Action::Publish));
}

#[test]
fn the_longest_and_the_deepest_matcher_fit_on_the_stack() {
    for matcher in [["true"; 256].join("=="), format!("{}true{}", "!(".repeat(16), ")".repeat(16))] {
        assert!(load(&matching(&matcher), "").unwrap().allows("a", "b", Action::Publish));
    }
}

proptest! {
    #[test]
    fn no_matcher_and_no_line_panics(
        matcher in r#"((r\.obj|p\.obj|'ü'|true|keyMatch\(r\.obj,p\.obj\)|g|in|==|&&|[!(),\[\]'\\]) ){1,5}"#,
        policy in r#"([pg](,[ a*ü"(\\]{0,3}){2,3}\n){0,2}"#,
    ) {
        match load(&matching(&matcher), policy) {
            Ok(file) => prop_assert_eq!(file.allows("a", "üü", Action::Publish), file.allows("a", "üü", Action::Subscribe)),
            Err(error) => prop_assert!(error.to_string().contains(", line ")),
        }
    }

    #[test]
    fn the_rules_of_a_cluster_decide_like_casbin(
        rules in prop::collection::vec(("allow|allow|deny", "ada|bob|role:staff", "Publish|Subscribe", "[ab]{1,2}|[ab]{0,2}\\*"), 0..12),
        requests in prop::collection::vec(("ada|bob|carl", "[ab]{1,3}"), 8),
    ) {
        let effect = "some(where (p.eft == allow)) && !some(where (p.eft == deny))";
        let model = model("sub, obj, act, eft", effect, "g(r.sub, p.sub) && keyMatch(r.obj, p.obj) && r.act == p.act");
        let lines: String = rules.iter().map(|(eft, to, act, name)| format!("p, {to}, {name}, {act}, {eft}\n")).collect();
        let file = load(&model, lines + "g, ada, role:staff").unwrap();
        let rules = rules.iter().map(|(eft, to, act, name)| format!("{eft} {to} {act} stream:{name}").parse().unwrap());
        let roles = Arc::new([("staff".into(), [Member::User("ada".into())].into())].into());
        let policy = Policy::new(&AccessState { rules: Arc::new(rules.collect()), roles, ..AccessState::default() });
        for (user, stream) in requests {
            let rights = policy.rights_of(&Identity::new(Source::Agreed, &user));
            for action in [Action::Publish, Action::Subscribe] {
                prop_assert_eq!(rights.allows(action, Resource::stream(&stream)), file.allows(&user, &stream, action));
            }
        }
    }
}
