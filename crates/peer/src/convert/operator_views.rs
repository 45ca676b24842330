//! Converts the parts of a report that are for the history, the list of what needs attention, and the list of clients.

use liftbridge_broker::{
    Attention, AttentionItem, AttentionKind, ClientRefusal, ConnectedClient, FoundClients, Reader, ReaderFigures,
    Reading, Sample, StreamRates,
};
use liftbridge_proto::v1;
use liftbridge_proto::v1::sampled_reader::Reader as WireReader;
use liftbridge_types::{StreamId, Timestamp};

pub(super) fn wire_sample(Sample { streams, readers }: Sample) -> v1::ReportedSample {
    let streams = streams.into_iter().map(|(id, rates)| v1::SampledStream {
        stream_id: id.get(),
        in_per_second: rates.messages_in,
        out_per_second: rates.messages_out,
    });
    let readers = readers.into_iter().map(|(Reading { stream, reader }, ReaderFigures { lag, done_per_second })| {
        let reader = match reader {
            Reader::Group(id) => WireReader::OwnGroup(id),
            Reader::KafkaGroup(id) => WireReader::KafkaGroup(id),
            Reader::Queue(name) => WireReader::Queue(name),
        };
        v1::SampledReader { reader: Some(reader), stream_id: stream.get(), lag, done_per_second }
    });
    v1::ReportedSample { streams: streams.collect(), readers: readers.collect() }
}

pub(super) fn sample(v1::ReportedSample { streams, readers }: v1::ReportedSample) -> Sample {
    let streams = streams.into_iter().map(|it| {
        (StreamId::new(it.stream_id), StreamRates { messages_in: it.in_per_second, messages_out: it.out_per_second })
    });
    let readers = readers.into_iter().filter_map(|v1::SampledReader { reader, stream_id, lag, done_per_second }| {
        let reader = match reader? {
            WireReader::OwnGroup(id) => Reader::Group(id),
            WireReader::KafkaGroup(id) => Reader::KafkaGroup(id),
            WireReader::Queue(name) => Reader::Queue(name),
        };
        Some((Reading { stream: StreamId::new(stream_id), reader }, ReaderFigures { lag, done_per_second }))
    });
    Sample { streams: streams.collect(), readers: readers.collect() }
}

pub(super) fn wire_attention(Attention { items, is_partial, .. }: Attention) -> v1::ListAttentionResponse {
    let item = |AttentionItem { kind, name, text }| v1::AttentionItem { kind: kind.name().to_owned(), name, text };
    v1::ListAttentionResponse { count: items.len() as u64, items: items.into_iter().map(item).collect(), is_partial }
}

/// A kind of a later release is left out, because this server does not know who may see it.
pub(super) fn attention(
    v1::ListAttentionResponse { items, count, is_partial }: v1::ListAttentionResponse,
) -> Attention {
    let item =
        |v1::AttentionItem { kind, name, text }| Some(AttentionItem { kind: AttentionKind::named(&kind)?, name, text });
    let items = Vec::from_iter(items.into_iter().filter_map(item));
    Attention { is_partial: is_partial || (items.len() as u64) < count, items, count }
}

pub(super) fn wire_clients(FoundClients { clients, count, missing_servers }: FoundClients) -> v1::ListClientsResponse {
    let clients = clients.into_iter().map(|it| v1::ConnectedClient {
        id: it.id,
        server: it.server,
        protocol: it.protocol,
        address: it.address,
        user: it.user,
        client_id: it.client_id,
        library: it.library,
        connected_at: it.connected_at.as_nanos(),
        in_bytes_per_second: it.in_bytes_per_second,
        out_bytes_per_second: it.out_bytes_per_second,
        last_refusal: it.last_refusal.map(|it| v1::ClientRefusal { at: it.at.as_nanos(), text: it.text }),
    });
    v1::ListClientsResponse { clients: clients.collect(), count, missing_servers }
}

pub(super) fn clients(
    v1::ListClientsResponse { clients, count, missing_servers }: v1::ListClientsResponse,
) -> FoundClients {
    let clients = clients.into_iter().map(|it| ConnectedClient {
        id: it.id,
        server: it.server,
        protocol: it.protocol,
        address: it.address,
        user: it.user,
        client_id: it.client_id,
        library: it.library,
        connected_at: Timestamp::from_nanos(it.connected_at),
        in_bytes_per_second: it.in_bytes_per_second,
        out_bytes_per_second: it.out_bytes_per_second,
        last_refusal: it.last_refusal.map(|it| ClientRefusal { at: Timestamp::from_nanos(it.at), text: it.text }),
    });
    FoundClients { clients: clients.collect(), count, missing_servers }
}
