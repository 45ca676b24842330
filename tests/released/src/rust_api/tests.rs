//! Plants breaks and harmless changes in a small crate, which the real rustdoc describes.

use std::process::Command;

use super::*;

const RELEASED: &str = "
    mod acks { #[derive(Clone)] pub struct Ack { pub offset: u64 } }
    pub use acks::Ack;
    pub enum Policy { Leader, All { replicas: u8 } }
    #[non_exhaustive] pub struct Options { pub limit: u32 }
    #[non_exhaustive] pub enum Refusal { Full }
    pub trait Volume { fn sync(&self); }
    pub struct Client { address: String }
    impl Client { pub fn publish(&self, value: &[u8]) -> Option<Ack> { None } }";

fn facts_of(source: &str) -> Facts {
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("liftbridge_a.rs"), source).unwrap();
    let mut rustdoc = Command::new("rustdoc");
    rustdoc.args(["--edition", "2024", "-Z", "unstable-options", "--output-format", "json", "--out-dir"]);
    rustdoc.arg(folder.path()).arg(folder.path().join("liftbridge_a.rs")).env("RUSTC_BOOTSTRAP", "1");
    assert!(rustdoc.status().unwrap().success(), "{source}");
    Crates::read(folder.path()).unwrap().facts("liftbridge_a").unwrap()
}

/// Each change is a part of the released source, and what replaces it.
fn changed(changes: &[(&str, &str)]) -> Facts {
    facts_of(&changes.iter().fold(RELEASED.to_owned(), |source, (old, new)| {
        assert!(source.contains(old), "{old}");
        source.replace(old, new)
    }))
}

#[test]
fn a_change_that_stops_a_program_from_compiling_is_a_break() {
    let released = facts_of(RELEASED);
    for (old, new, broken) in [
        ("pub offset: u64", "pub offset: u64, pub duplicate: bool", "Ack"),
        ("pub offset: u64", "pub offset: u64, hidden: bool", "Ack"),
        ("pub offset: u64", "pub offset: i64", "Ack::offset"),
        ("#[derive(Clone)]", "", "Ack"),
        ("#[derive(Clone)]", "#[derive(Clone)] #[non_exhaustive]", "Ack"),
        ("Leader,", "None, Leader,", "Policy"),
        ("replicas: u8", "replicas: u8, racks: u8", "Policy::All"),
        ("value: &[u8]", "value: Vec<u8>", "Client::publish"),
        ("Option<Ack>", "Option<u64>", "Client::publish"),
        ("pub fn publish", "pub async fn publish", "Client::publish"),
        ("pub fn publish", "pub fn send", "Client::publish"),
        ("address: String", "address: std::rc::Rc<str>", "Client"),
        ("fn sync(&self);", "fn sync(&self); fn list(&self);", "Volume"),
    ] {
        assert_eq!(changed(&[(old, new)]).broken_subjects(&released), [format!("liftbridge_a::{broken}")], "{new}");
    }
}

#[test]
fn growth_and_private_changes_are_no_break() {
    let now = changed(&[
        ("acks", "answers"),
        ("pub limit: u32", "pub limit: u32, pub wait: bool"),
        ("Full", "Full, Fenced"),
        ("fn sync(&self);", "fn sync(&self); fn list(&self) {}"),
        ("address: String", "addresses: Vec<String>"),
        ("pub fn publish(&self, value:", "pub fn close(self) {} pub const fn publish(&self, bytes:"),
    ]);
    assert_eq!(now.breaks_of(&facts_of(RELEASED)), [""; 0]);
}

#[test]
fn a_new_type_must_be_able_to_grow() {
    let new = "pub enum Closed { A } #[non_exhaustive] pub enum Open { A { b: u8 } } pub struct Private(u8);";
    let findings = new_exhaustive_types(&facts_of(&format!("{RELEASED}{new}")), &facts_of(RELEASED));
    assert_eq!(findings, ["`liftbridge_a::Closed` is new: mark it `#[non_exhaustive]`, so that it can grow"]);
}
