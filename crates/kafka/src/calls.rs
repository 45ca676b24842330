//! Hands each request to the code that answers it.

mod acl_mapping;
mod acls;
mod api_versions;
mod configs;
mod consumer_groups;
mod create_topics;
mod elections;
mod features;
mod fetch;
mod fetch_racks;
mod fetch_session;
mod group_admin;
mod group_members;
mod group_moves;
mod group_offsets;
mod list_offsets;
mod metadata;
mod move_throttle;
mod moved_offsets;
mod produce;
mod produce_cost;
mod produce_outcomes;
mod produce_targets;
mod quorum;
mod quotas;
mod reassignments;
mod refusals;
mod scram_users;
mod sequences;
mod share_admin;
mod share_fetch;
mod share_members;
mod topic_admin;
mod topic_partitions;
mod transaction_admin;
mod transactions;

use std::collections::HashSet;
use std::hash::Hash;
use std::pin::pin;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use liftbridge_auth::Action;
use liftbridge_broker::ReadBatches;
use liftbridge_gate::Need;
use liftbridge_kafka_codec::{APIS, Call, Frame, Reader, RequestHeader, messages as m};
use liftbridge_pool::{ALLOWANCE_BYTES, Claim};

use crate::session::{Client, Closing, Session};
pub(crate) use fetch_session::{FetchSession, SessionBytes};
pub(crate) use group_moves::LatestMoves;
pub(crate) use refusals::Refusals;
pub(crate) use sequences::Sequences;

/// The response to one request.
pub(crate) enum Reply {
    /// With the batches that count against the memory for reads until it is written.
    Now(Frame, Vec<ReadBatches>),
    /// `None` if the client wants no response. With the bytes that it takes while it waits.
    Later(BoxFuture<'static, Result<Option<Frame>, Closing>>, usize),
}

impl Reply {
    /// About how much memory it takes.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            Self::Now(frame, _) => frame.bytes(),
            Self::Later(_, bytes) => *bytes,
        }
    }
}

impl From<Frame> for Reply {
    fn from(frame: Frame) -> Self {
        Self::Now(frame, Vec::new())
    }
}

/// About the memory of one decoded element of an array, which can take a single byte in its frame.
const ELEMENT_BYTES: usize = 128;

const PRODUCE: i16 = m::produce::Request::API.key;
const FETCH: i16 = m::fetch::Request::API.key;
const API_VERSIONS: i16 = m::api_versions::Request::API.key;
const SASL_HANDSHAKE: i16 = m::sasl_handshake::Request::API.key;
const SASL_AUTHENTICATE: i16 = m::sasl_authenticate::Request::API.key;
const END_TXN: i16 = m::end_txn::Request::API.key;
const JOIN_GROUP: i16 = m::join_group::Request::API.key;
const CONSUMER_HEARTBEAT: i16 = m::consumer_group_heartbeat::Request::API.key;
const SHARE_HEARTBEAT: i16 = m::share_group_heartbeat::Request::API.key;
const SHARE_FETCH: i16 = m::share_fetch::Request::API.key;
const SHARE_ACKNOWLEDGE: i16 = m::share_acknowledge::Request::API.key;
const LIST_TRANSACTIONS: i16 = m::list_transactions::Request::API.key;
const SYNC_GROUP: i16 = m::sync_group::Request::API.key;

pub(crate) fn is_produce(frame: &[u8]) -> bool {
    frame.starts_with(&PRODUCE.to_be_bytes())
}

/// How much room a frame needs before it is decoded. Small frames and batches need no more than they have.
pub(crate) fn room_to_decode(frame: &[u8]) -> usize {
    const PLAIN_BYTES_MAX: usize = 4096;
    let is_plain = frame.len() <= PLAIN_BYTES_MAX || is_produce(frame);
    if is_plain { frame.len() } else { frame.len() + ALLOWANCE_BYTES }
}

/// Whether the request in this frame may wait for other clients, or for costly work. Its client may leave meanwhile.
pub(crate) fn may_wait_long(frame: &[u8]) -> bool {
    frame.first_chunk().is_some_and(|key| {
        matches!(i16::from_be_bytes(*key), FETCH | SHARE_FETCH | JOIN_GROUP | SYNC_GROUP | LIST_TRANSACTIONS)
    })
}

/// A request that waits for other clients ends with its login. Kafka has no code for that, so the connection is closed.
pub(crate) async fn answer(session: &mut Session, frame: Bytes, claim: &mut Claim) -> Result<Reply, Closing> {
    let watched = session.caller().filter(|caller| may_wait_long(&frame) && !caller.identity().is_anonymous()).cloned();
    let logged_out = async {
        match &watched {
            Some(caller) => Box::pin(caller.until_logged_out()).await,
            None => std::future::pending().await,
        }
    };
    // The future has several kilobytes, and `select!` would copy it for each request.
    let answering = pin!(answer_frame(session, frame, claim));
    // The login comes first, so that a response has nothing from after its end.
    tokio::select! {
        biased;
        refusal = logged_out => Err(Closing::new("login", refusal)),
        reply = answering => reply,
    }
}

/// Kafka closes the connection after a request that it does not understand, and clients expect that.
async fn answer_frame(session: &mut Session, frame: Bytes, claim: &mut Claim) -> Result<Reply, Closing> {
    if session.expects_bare_frame() {
        let response = Box::pin(session.on_authenticate(&frame)).await?;
        return session.closing.take().map_or_else(|| Ok(Frame::bare(response.auth_bytes).into()), Err);
    }
    let (mut header, reader) = RequestHeader::decode(frame).map_err(|error| Closing::new("request", error))?;
    session.client_id = std::mem::take(&mut header.client_id);
    let unknown = || Closing::new("request", format!("the request with the key {} is not supported", header.key));
    let (position, api) = APIS.iter().enumerate().find(|(_, api)| api.key == header.key).ok_or_else(unknown)?;
    session.context.metrics.count_request(position);
    let versions = session.offer.versions(api).ok_or_else(unknown)?;
    if !versions.contains(&header.version) {
        if header.key == API_VERSIONS {
            return Ok(api_versions::refuse_version(header).into());
        }
        let (name, first, last) = (api.name, versions.start(), versions.end());
        let text = format!("`{name}` has version {}, and only {first} to {last} are supported", header.version);
        return Err(Closing::new("request", text + ": configure the client for Kafka 2.1 or later"));
    }
    let (version, reader) = (header.version, Undecoded { reader, claim });
    Ok(match header.key {
        PRODUCE => produce::produce(session.client().await?, body(&header, reader)?, header).await,
        FETCH => {
            let (response, batches) = fetch::fetch(session.client().await?, body(&header, reader)?, version).await;
            Reply::Now(header.response::<m::fetch::Request>(&response), batches)
        }
        API_VERSIONS => {
            let response = api_versions::api_versions(session, &body(&header, reader)?, version);
            header.response::<m::api_versions::Request>(&response).into()
        }
        SASL_HANDSHAKE => header
            .response::<m::sasl_handshake::Request>(&session.on_handshake(&body(&header, reader)?, version))
            .into(),
        SASL_AUTHENTICATE => {
            let request: m::sasl_authenticate::Request = body(&header, reader)?;
            let response = Box::pin(session.on_authenticate(&request.auth_bytes)).await?;
            header.response::<m::sasl_authenticate::Request>(&response).into()
        }
        JOIN_GROUP => {
            let named = client_id_and_host(session);
            let (client, request) = (counted(session).await?, body::<m::join_group::Request>(&header, reader)?);
            let refused = client.caller.until_refused(&Need::on(Action::JoinConsumerGroup, &request.group_id));
            // A join without the right gets its code at once. One that loses the right gets it on its next connection.
            let response = tokio::select! {
                biased;
                response = Box::pin(group_members::join(client, request, version, named)) => response,
                refusal = refused => return Err(Closing::new("login", refusal)),
            };
            header.response::<m::join_group::Request>(&response).into()
        }
        // Readers wait for the end of a transaction, and locks end without an ack. So these do not count for the quota.
        END_TXN | SHARE_ACKNOWLEDGE => answer_plain(session.client().await?, &header, reader).await?.into(),
        SHARE_FETCH => {
            let response = Box::pin(share_fetch::fetch(session.client().await?, body(&header, reader)?)).await;
            header.response::<m::share_fetch::Request>(&response).into()
        }
        SHARE_HEARTBEAT => {
            let (named, client) = (client_id_and_host(session), counted(session).await?);
            let response = Box::pin(share_members::heartbeat(client, body(&header, reader)?, named)).await;
            header.response::<m::share_group_heartbeat::Request>(&response).into()
        }
        CONSUMER_HEARTBEAT => {
            let (named, client) = (client_id_and_host(session), counted(session).await?);
            let response = Box::pin(consumer_groups::heartbeat(client, body(&header, reader)?, version, named)).await;
            header.response::<m::consumer_group_heartbeat::Request>(&response).into()
        }
        _ => answer_plain(counted(session).await?, &header, reader).await?.into(),
    })
}

/// How the description of a group names a member's client.
fn client_id_and_host(session: &Session) -> (String, String) {
    (session.client_id.clone(), format!("/{}", session.peer.ip().to_canonical()))
}

/// The client, after counting its request for its quota.
async fn counted(session: &mut Session) -> Result<&Client, Closing> {
    let client = session.client().await?;
    let delay = client.requests.spend(1);
    client.throttle(delay);
    Ok(client)
}

/// Answers the requests that need nothing but their client and their version. Each is boxed, so that a connection does
/// not keep memory for the largest of them.
async fn answer_plain(client: &Client, header: &RequestHeader, reader: Undecoded<'_>) -> Result<Frame, Closing> {
    macro_rules! route {
        ($($api:ident => $answer:path,)*) => {
            $(if header.key == m::$api::Request::API.key {
                let response = Box::pin($answer(client, body(header, reader)?, header.version)).await;
                return Ok(header.response::<m::$api::Request>(&response));
            })*
        };
    }
    route! {
        heartbeat => group_members::heartbeat,
        offset_commit => group_offsets::commit,
        metadata => metadata::metadata,
        list_offsets => list_offsets::list_offsets,
        offset_for_leader_epoch => list_offsets::offset_for_leader_epoch,
        init_producer_id => transactions::init_producer_id,
        add_partitions_to_txn => transactions::add_partitions,
        add_offsets_to_txn => transactions::add_offsets,
        end_txn => transactions::end,
        describe_producers => transaction_admin::describe_producers,
        describe_transactions => transaction_admin::describe,
        list_transactions => transaction_admin::list,
        find_coordinator => group_members::find_coordinator,
        sync_group => group_members::sync,
        leave_group => group_members::leave,
        txn_offset_commit => group_offsets::commit_in_transaction,
        offset_fetch => group_offsets::fetch,
        offset_delete => group_offsets::delete,
        describe_groups => group_admin::describe,
        consumer_group_describe => consumer_groups::describe,
        share_acknowledge => share_fetch::acknowledge,
        share_group_describe => share_members::describe,
        describe_share_group_offsets => share_admin::describe_offsets,
        alter_share_group_offsets => share_admin::alter_offsets,
        delete_share_group_offsets => share_admin::delete_offsets,
        list_groups => group_admin::list,
        delete_groups => group_admin::delete,
        describe_cluster => metadata::describe_cluster,
        create_topics => create_topics::create_topics,
        create_partitions => create_topics::create_partitions,
        delete_topics => topic_admin::delete_topics,
        delete_records => topic_admin::delete_records,
        describe_log_dirs => topic_admin::describe_log_dirs,
        describe_configs => configs::describe,
        alter_configs => configs::replace,
        incremental_alter_configs => configs::alter,
        list_config_resources => configs::list_resources,
        elect_leaders => elections::elect_leaders,
        alter_partition_reassignments => reassignments::reassign,
        list_partition_reassignments => reassignments::list,
        describe_acls => acls::describe,
        create_acls => acls::create,
        delete_acls => acls::delete,
        describe_client_quotas => quotas::describe,
        alter_client_quotas => quotas::alter,
        describe_user_scram_credentials => scram_users::describe,
        alter_user_scram_credentials => scram_users::alter,
        describe_quorum => quorum::describe,
        update_features => features::update,
        describe_topic_partitions => topic_partitions::describe,
    }
    Err(Closing::new("request", format!("the request with the key {} has no answer", header.key)))
}

/// The part of a request after its header, and the memory of the request.
struct Undecoded<'a> {
    reader: Reader,
    claim: &'a mut Claim,
}

fn body<C: Call>(header: &RequestHeader, Undecoded { mut reader, claim }: Undecoded<'_>) -> Result<C, Closing> {
    let malformed =
        |error| Closing::new("request", format!("`{}` of version {}: {error}", C::API.name, header.version));
    let request = header.body(&mut reader).map_err(malformed)?;
    // A fetch keeps its elements for minutes. Those of a usual request pass, so that a busy producer only has to wait.
    let element_bytes = reader.element_count() * ELEMENT_BYTES;
    let (size, is_usual) = (claim.size() + element_bytes, element_bytes <= claim.size().max(ALLOWANCE_BYTES));
    if !is_usual && !claim.try_resize(size) {
        return Err(Closing::new("limit", claim.refuse()));
    }
    claim.force(size);
    Ok(request)
}

/// Keeps the first of the items with the same key. Otherwise a small request could ask for a huge response.
fn distinct<T, K: Eq + Hash>(mut items: Vec<T>, key: impl Fn(&T) -> K) -> Vec<T> {
    let mut seen = HashSet::new();
    items.retain(|item| seen.insert(key(item)));
    items
}
