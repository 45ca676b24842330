//! Serializers find the versions that were registered for them.

use super::*;

fn order(members: &str, field: &str) -> SchemaDefinition {
    definition(Avro, &format!("{{'type':'record','name':'shop.Order',{members}'fields':[{{'name':'a',{field}}}]}}"))
}

#[test]
fn a_file_is_found_as_java_prints_it() {
    let plain = || order("", "'type':'int'");
    for [file, printed] in [
        [order("", "'type':'int','order':'ascending','aliases':[],'doc':null"), plain()],
        [order("", "'type':{'type':'int','doc':'A count.'}"), plain()],
        [order("'aliases':['shop.Old'],", "'type':'int'"), order("'aliases':['Old'],", "'type':'int'")],
        [
            order("", "'type':{'type':'map','values':'int','name':'m'}"),
            order("", "'type':{'type':'map','values':'int'}"),
        ],
    ] {
        let mut registry = Logged::default();
        registry.put("a", file).unwrap();
        assert_eq!(registry.put("a", printed), Ok((1, 1)));
        let other = asked("a", order("", "'type':'int','doc':'A count.'"));
        assert!(registry.view().look_up(&other, Deleted::Excluded).is_err());
    }
}

#[test]
fn a_schema_with_references_is_found_with_its_types_written_out() {
    let zip = "{'type':'fixed','name':'Zip','namespace':'post','size':4}";
    let mut registry = Logged::default();
    registry.put("zip", definition(Avro, zip)).unwrap();
    registry.put("a", referring(order("", "'type':'post.Zip'"), "zip", 1)).unwrap();
    assert_eq!(registry.put("a", order("", &format!("'type':{zip}"))), Ok((2, 1)));
    assert_eq!(registry.put("a", order("", &format!("'type':{}", zip.replace('4', "5")))), Err(Code::Incompatible));
}

#[test]
fn a_serializer_that_sends_only_the_text_ends_no_rules() {
    let with_rules = |name, rules: &str| {
        let mut definition = avro(name);
        definition.rule_set = rules.to_owned();
        definition
    };
    let rules = r#"{"domainRules":[{"name":"positive"}]}"#;
    let mut registry = Logged::default();
    registry.put("a", with_rules("int", rules)).unwrap();
    assert_eq!(registry.put("a", avro("int")), Ok((1, 1)));
    assert_eq!(registry.put("a", avro("long")), Ok((2, 2)));
    assert_eq!(registry.state.schemas[&2].definition.rule_set, rules);

    assert_eq!(registry.put("a", with_rules("long", r#"{"domainRules":[]}"#)), Ok((3, 3)));
    assert_eq!(registry.put("a", avro("int")), Ok((1, 1)));
}

#[test]
fn a_wrong_default_is_refused_unless_the_version_is_imported() {
    for field in ["'type':'string','default':null", "'type':'int','default':1.5", "'type':['null','int'],'default':''"]
    {
        let mut registry = Logged::default();
        assert_eq!(registry.put("a", order("", field)), Err(Code::BadSchema));
        registry.set_mode(None, Some(Mode::Import), false).unwrap();
        registry.register(imported("a", order("", field), 7, 1)).unwrap();
        registry.set_mode(None, None, false).unwrap();
        assert_eq!(registry.put("a", order("", field)), Ok((7, 1)));
    }
    assert!(Logged::default().put("a", order("", "'type':['int','null'],'default':null")).is_ok());
}
