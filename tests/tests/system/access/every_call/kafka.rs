//! The keys of Kafka's protocol. Their names come from `APIS`, and their fields from the codec's `messages!` blocks.

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::RangeInclusive;

use bytes::{BufMut as _, Bytes};
use liftbridge_kafka_codec::messages::{sasl_authenticate, sasl_handshake};
use liftbridge_kafka_codec::{APIS, Api, Call as _, ErrorCode, Field as _, Form};
use prost::encoding::encode_varint;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;

use super::protocol::{Answer, Protocol};
use super::site::{Site, TARGET, USER};
use super::table::Row;
use super::{files_below, read};
use crate::access::password;

/// The protocol has no longer text. Many small numbers divide this one, so a repeated pattern is cut between repeats.
const TEXT_BYTES_MAX: usize = 32_760;
const DENIALS: [ErrorCode; 4] = [
    ErrorCode::TOPIC_AUTHORIZATION_FAILED,
    ErrorCode::GROUP_AUTHORIZATION_FAILED,
    ErrorCode::CLUSTER_AUTHORIZATION_FAILED,
    ErrorCode::TRANSACTIONAL_ID_AUTHORIZATION_FAILED,
];

pub(super) struct Kafka {
    /// The text of each module of messages, by its name without underscores.
    modules: BTreeMap<String, String>,
}

/// The type of a field in one version.
enum Layout {
    Number {
        bytes: usize,
    },
    Text,
    Bytes,
    List(Box<Layout>),
    Struct(Vec<Member>),
    /// A struct after a byte that says whether it is there.
    Optional(Box<Layout>),
}

struct Member {
    name: String,
    layout: Layout,
    default: Option<i64>,
}

impl Kafka {
    pub(super) fn new() -> Self {
        let files = files_below("crates/kafka-codec/src/messages", "rs");
        let named = files.iter().map(|file| (file.file_stem().unwrap().to_string_lossy().replace('_', ""), read(file)));
        Self { modules: named.collect() }
    }

    fn request_of(&self, row: &Row) -> Layout {
        self.layout(&self.modules[&row.call.to_lowercase()], "Request", version_of(row))
    }

    fn layout(&self, module: &str, name: &str, version: i16) -> Layout {
        let inside = |wrapper| Some(self.layout(module, name.strip_prefix(wrapper)?.strip_suffix('>')?, version));
        if let Some(element) = inside("Vec<") {
            return Layout::List(element.into());
        }
        match inside("Option<") {
            Some(inner @ Layout::Struct(_)) => return Layout::Optional(inner.into()),
            Some(inner) => return inner,
            None => {}
        }
        match name {
            "bool" | "i8" => Layout::Number { bytes: 1 },
            "i16" => Layout::Number { bytes: 2 },
            "i32" => Layout::Number { bytes: 4 },
            "i64" | "Double" => Layout::Number { bytes: 8 },
            "Uuid" => Layout::Number { bytes: 16 },
            "String" => Layout::Text,
            "Bytes" | "Records" => Layout::Bytes,
            _ => self.struct_layout(module, name, version),
        }
    }

    fn struct_layout(&self, module: &str, name: &str, version: i16) -> Layout {
        let Some((_, rest)) = module.split_once(&format!("pub struct {name} {{")) else {
            let import = module.lines().find(|line| line.contains("use ") && line.contains(name));
            let source = import.and_then(|line| line.split("::").find_map(|it| self.modules.get(&it.replace('_', ""))));
            return self.struct_layout(source.unwrap_or_else(|| panic!("`{name}` is no known type")), name, version);
        };
        let lines = rest.split('}').next().unwrap().lines().map(|line| line.trim().trim_end_matches(','));
        // Each line is `name: Type [VERSIONS] = DEFAULT`. Tagged fields begin with `@`, and may be left out.
        let members = lines.filter(|line| !line.starts_with(['/', '@'])).filter_map(|line| {
            let (name, declaration) = line.split_once(": ")?;
            let is_present = declaration.split(['[', ']']).nth(1).is_none_or(|it| versions(it).contains(&version));
            is_present.then(|| Member {
                name: name.to_owned(),
                layout: self.layout(module, declaration.split(' ').next().unwrap(), version),
                default: declaration.split_once(" = ").and_then(|(_, default)| default.parse().ok()),
            })
        });
        Layout::Struct(members.collect())
    }
}

impl Protocol for Kafka {
    const SECTION: &str = "kafka";

    fn calls(&self) -> BTreeSet<String> {
        APIS.iter().map(|api| api.name.to_owned()).collect()
    }

    fn sample(&self, _site: &Site, row: &Row) -> Value {
        let layout = self.request_of(row);
        let sample = layout.sample(&row.input);
        // The server would close the connection after a malformed request, and the row would test nothing.
        let mut body = Vec::new();
        layout.write(&sample, api_of(row).form(version_of(row)), &mut body);
        let recoded = liftbridge_kafka_codec::messages::recode(api_of(row), version_of(row), true, body.clone().into());
        assert_eq!(recoded, Ok(body), "the codec reads `{}` in another way", row.call);
        sample
    }

    fn encode(&self, row: &Row, input: &Value) -> Vec<u8> {
        let mut body = Vec::new();
        self.request_of(row).write(input, api_of(row).form(version_of(row)), &mut body);
        frame(api_of(row), version_of(row), &body)
    }

    async fn send(&self, site: &Site, _row: &Row, request: Vec<u8>) -> Answer {
        let mut socket = TcpStream::connect(site.server.kafka.unwrap()).await.unwrap();
        log_in(&mut socket).await;
        let Ok(body) = exchange(&mut socket, &request).await else {
            return Answer { status: None, is_denial: false, body: Vec::new() };
        };
        // Each response has its codes at other places, but the first one is always near the start.
        let is_denial = body.windows(2).take(256).any(|pair| DENIALS.iter().any(|code| pair == code.0.to_be_bytes()));
        Answer { status: Some(0), is_denial, body }
    }
}

impl Layout {
    fn sample(&self, given: &Value) -> Value {
        match self {
            Self::Number { .. } => 0.into(),
            Self::Text | Self::Bytes => TARGET.into(),
            Self::List(element) => json!([element.sample(given)]),
            Self::Optional(inner) => inner.sample(given),
            Self::Struct(members) => Value::from_iter(members.iter().map(|Member { name, layout, default }| {
                let chosen = given.get(name).cloned().or(default.map(Value::from));
                (name.clone(), chosen.unwrap_or_else(|| layout.sample(given)))
            })),
        }
    }

    fn write(&self, value: &Value, form: Form, target: &mut Vec<u8>) {
        match self {
            Self::Number { bytes } => {
                target.put_slice(&i128::from(value.as_i64().unwrap()).to_be_bytes()[16 - bytes..])
            }
            Self::Text => {
                let text = value.as_str().map(|text| text[..text.floor_char_boundary(TEXT_BYTES_MAX)].to_owned());
                target.extend(text.encode(form));
            }
            Self::Bytes => target.extend(Bytes::from(value.as_str().unwrap().to_owned()).encode(form)),
            Self::List(_) if value.is_null() => target.extend(None::<Vec<i8>>.encode(form)),
            Self::List(layout) => {
                let elements = value.as_array().unwrap();
                if form.is_flexible {
                    encode_varint(elements.len() as u64 + 1, target);
                } else {
                    target.put_u32(elements.len().try_into().unwrap());
                }
                elements.iter().for_each(|element| layout.write(element, form, target));
            }
            Self::Optional(_) if value.is_null() => target.put_i8(-1),
            Self::Optional(inner) => {
                target.put_i8(1);
                inner.write(value, form, target);
            }
            Self::Struct(members) => {
                members.iter().for_each(|member| member.layout.write(&value[&member.name], form, target));
                put_no_tagged_fields(form, target);
            }
        }
    }
}

fn api_of(row: &Row) -> &'static Api {
    APIS.iter().find(|api| api.name == row.call).unwrap_or_else(|| panic!("`{}` is no key", row.call))
}

fn version_of(row: &Row) -> i16 {
    row.input["version"].as_i64().map_or(*api_of(row).versions.end(), |version| version.try_into().unwrap())
}

/// Parses `3..`, `..=7` or `8..=10`.
fn versions(range: &str) -> RangeInclusive<i16> {
    let (first, last) = range.split_once("..").unwrap();
    first.parse().unwrap_or(0)..=last.trim_start_matches('=').parse().unwrap_or(i16::MAX)
}

fn put_no_tagged_fields(form: Form, target: &mut Vec<u8>) {
    if form.is_flexible {
        target.put_u8(0);
    }
}

fn frame(api: &Api, version: i16, body: &[u8]) -> Vec<u8> {
    // The zeros are the correlation id and the length of the client's id.
    let mut header = [&api.key.to_be_bytes()[..], &version.to_be_bytes(), &[0; 6]].concat();
    put_no_tagged_fields(api.form(version), &mut header);
    let length = u32::try_from(header.len() + body.len()).unwrap();
    [&length.to_be_bytes()[..], &header, body].concat()
}

async fn log_in(socket: &mut TcpStream) {
    let form = Form { version: 1, is_flexible: false };
    let handshake = sasl_handshake::Request { mechanism: "PLAIN".to_owned() };
    exchange(socket, &frame(&sasl_handshake::Request::API, form.version, &handshake.encode(form))).await.unwrap();
    let login = sasl_authenticate::Request { auth_bytes: format!("\0{USER}\0{}", password(USER)).into() };
    let answer = exchange(socket, &frame(&sasl_authenticate::Request::API, form.version, &login.encode(form))).await;
    sasl_authenticate::Response::decode(answer.unwrap().into(), form).unwrap().error_code.check().unwrap();
}

/// Returns the response after its correlation id.
async fn exchange(socket: &mut TcpStream, frame: &[u8]) -> io::Result<Vec<u8>> {
    socket.write_all(frame).await?;
    let mut response = vec![0; socket.read_u32().await? as usize];
    socket.read_exact(&mut response).await?;
    Ok(response.split_off(4))
}
