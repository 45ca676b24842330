use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};

use super::*;

fn config(url: &str) -> LdapConfig {
    let (base, filter, groups) = ("dc=org".to_owned(), "(uid={name})".to_owned(), Some("memberOf".to_owned()));
    LdapConfig { url: url.to_owned(), base, filter, account: None, groups, groups_base: None, authorities: None }
}

/// A BER element of fewer than 128 bytes.
fn element(tag: u8, parts: &[&[u8]]) -> Vec<u8> {
    let content = parts.concat();
    [vec![tag, u8::try_from(content.len()).unwrap()], content].concat()
}

/// A directory that finds `ada` for every name that begins with `ada` in any case. Her password is `right`.
async fn serve(mut stream: TcpStream) -> std::io::Result<()> {
    let text = |text: &str| element(4, &[text.as_bytes()]);
    let attribute = |name, value| element(0x30, &[&text(name), &element(0x31, &[&text(value)])]);
    let result = |tag, code| element(tag, &[&[10, 1, code, 4, 0, 4, 0]]);
    loop {
        let length = match stream.read_u16().await? & 0xff {
            0x81 => stream.read_u8().await?.into(),
            0x82 => stream.read_u16().await?,
            length => length,
        };
        let mut request = vec![0; length.into()];
        stream.read_exact(&mut request).await?;
        let attributes = element(0x30, &[&attribute("uid", "ada"), &attribute("memberof", "cn=a\\2C b,dc=org")]);
        let answers = match request[3] {
            0x60 => vec![result(0x61, if request.ends_with(b"right") { 0 } else { 49 })],
            _ if request.to_ascii_lowercase().windows(3).any(|part| part == b"ada") => {
                vec![element(0x64, &[&text("uid=ada,dc=org"), &attributes]), result(0x65, 0)]
            }
            _ => vec![result(0x65, 0)],
        };
        for answer in answers {
            stream.write_all(&element(0x30, &[&request[..3], &answer])).await?;
        }
    }
}

#[tokio::test]
async fn only_the_stored_spelling_with_the_right_password_logs_in() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let store = LdapStore::open(&config(&format!("ldap://{}", listener.local_addr().unwrap()))).unwrap();
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    let version =
        password_version::of(&Entry { dn: String::new(), attributes: Vec::new() }, liftbridge_types::Timestamp::EPOCH);
    let accepted = Found::Accepted { groups: vec!["a, b".to_owned()], version };
    assert_eq!(
        [store.find_again("ada").await, store.find_again("bob").await],
        [accepted.clone(), Found::Unknown].map(Ok)
    );
    for (name, password, found) in [
        ("ada", "right", accepted),
        ("ada", "wrong", Found::Refused),
        ("ada", "", Found::Refused),
        ("ADA", "right", Found::Refused),
        ("ada ", "right", Found::Refused),
        ("bob", "right", Found::Unknown),
    ] {
        assert_eq!(store.find(name, Password::new(password).ok().as_ref()).await, Ok(found), "{name} {password}");
    }
}

#[test]
fn a_group_is_within_a_base_only_by_whole_parts_of_its_name() {
    for (dn, expected) in [
        ("CN=admins,OU=Groups,DC=org", true),
        (r"cn=a\\,ou=groups,dc=org", true),
        (r"cn=admins\,ou=groups,dc=org", false),
        ("cn=admins,xou=groups,dc=org", false),
        ("cn=admins,ou=groups,ou=other,dc=org", false),
    ] {
        assert_eq!(entry::is_within(dn, "ou=groups,dc=org"), expected, "{dn}");
    }
}

#[test]
fn a_name_stays_text_in_a_filter() {
    assert_eq!(filters::filled("(uid={name})", "*)(uid={dn}", "x"), r"(uid=\2a\29\28uid={dn})");
    assert_eq!(filters::filled("(member={dn})", "x", "cn={name}*"), r"(member=cn={name}\2a)");
}

#[test]
fn a_bad_setting_is_named() {
    let good = || config("ldaps://localhost");
    for (config, setting) in [
        (config("localhost"), "url"),
        (config("ldap://u:hunter2@localhost"), "url"),
        (config("ldap://localhost:99999"), "url"),
        (LdapConfig { filter: "(uid=%s)".to_owned(), ..good() }, "filter"),
        (LdapConfig { groups: Some("(cn=*)".to_owned()), ..good() }, "groups"),
        (LdapConfig { authorities: Some("/nowhere".into()), ..good() }, "ca"),
    ] {
        let error = LdapStore::open(&config).unwrap_err().0;
        assert!(error.contains(&format!("`auth.ldap.{setting}`")) && !error.contains("hunter2"), "{error}");
    }
}
