//! Reads from a subject such as `$JS.API.STREAM.INFO.ORDERS` which call it is.

/// A message to the API.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ApiSubject<'a> {
    /// A call that is answered with JSON.
    Call(Call<'a>),
    /// A request for one message. With a `subject`, it asks for the last message of that.
    DirectGet { stream: &'a str, subject: Option<&'a str> },
    /// A request for the next messages of a pull consumer.
    Pull(ConsumerName<'a>),
    /// The reply to a push consumer's question whether the client has kept up.
    FlowControl,
}

/// A call that is answered with JSON.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Call<'a> {
    AccountInfo,
    StreamNames,
    StreamList,
    StreamCreate(&'a str),
    StreamUpdate(&'a str),
    StreamInfo(&'a str),
    StreamDelete(&'a str),
    StreamPurge(&'a str),
    MessageGet(&'a str),
    MessageDelete(&'a str),
    ConsumerNames(&'a str),
    ConsumerList(&'a str),
    ConsumerCreate(CreateSubject<'a>),
    ConsumerInfo(ConsumerName<'a>),
    ConsumerDelete(ConsumerName<'a>),
    ConsumerPause(ConsumerName<'a>),
    /// A call that we refuse, with what to do instead.
    Unsupported(&'static str),
}

/// Names a consumer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ConsumerName<'a> {
    pub(crate) stream: &'a str,
    pub(crate) name: &'a str,
}

/// What the subject of a call says about the consumer that it creates. Permissions on subjects rely on that.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct CreateSubject<'a> {
    pub(crate) stream: &'a str,
    pub(crate) name: Option<&'a str>,
    pub(crate) filter: Option<&'a str>,
    /// Whether it is the older call `DURABLE.CREATE`.
    pub(crate) is_durable: bool,
}

impl ConsumerName<'_> {
    /// The name of its queue. Rules and quotas go by this name, also for a consumer that has no queue.
    pub(crate) fn queue_name(self) -> String {
        format!("$JS/{}/{}", self.stream, self.name)
    }
}

impl<'a> ApiSubject<'a> {
    /// Reads a subject below `$JS.API.` or `$JS.FC.`.
    pub(crate) fn parse(subject: &'a str) -> Self {
        let mut tokens = [""; 7];
        let mut count = 0;
        for (place, token) in tokens.iter_mut().zip(subject.splitn(7, '.')) {
            *place = token;
            count += 1;
        }
        let behind = |count: usize| subject.splitn(count + 1, '.').nth(count);
        match tokens[..count] {
            [_, "FC", _, _, _] => Self::FlowControl,
            [_, "API", "CONSUMER", "MSG", "NEXT", stream, name] => Self::Pull(ConsumerName { stream, name }),
            [_, "API", "DIRECT", "GET", stream, ..] => Self::DirectGet { stream, subject: behind(5) },
            [_, "API", ref rest @ ..] => Self::Call(Call::parse(rest)),
            _ => Self::Call(Call::parse(&[])),
        }
    }
}

impl<'a> Call<'a> {
    fn parse(tokens: &[&'a str]) -> Self {
        let create = |stream, name, filter| CreateSubject { stream, name, filter, is_durable: false };
        match *tokens {
            ["INFO"] => Self::AccountInfo,
            ["STREAM", "NAMES"] => Self::StreamNames,
            ["STREAM", "LIST"] => Self::StreamList,
            ["STREAM", "CREATE", stream] => Self::StreamCreate(stream),
            ["STREAM", "UPDATE", stream] => Self::StreamUpdate(stream),
            ["STREAM", "INFO", stream] => Self::StreamInfo(stream),
            ["STREAM", "DELETE", stream] => Self::StreamDelete(stream),
            ["STREAM", "PURGE", stream] => Self::StreamPurge(stream),
            ["STREAM", "MSG", "GET", stream] => Self::MessageGet(stream),
            ["STREAM", "MSG", "DELETE", stream] => Self::MessageDelete(stream),
            ["CONSUMER", "NAMES", stream] => Self::ConsumerNames(stream),
            ["CONSUMER", "LIST", stream] => Self::ConsumerList(stream),
            ["CONSUMER", "CREATE", stream] => Self::ConsumerCreate(create(stream, None, None)),
            ["CONSUMER", "CREATE", stream, name] => Self::ConsumerCreate(create(stream, Some(name), None)),
            ["CONSUMER", "CREATE", stream, name, filter] => {
                Self::ConsumerCreate(create(stream, Some(name), Some(filter)))
            }
            ["CONSUMER", "DURABLE", "CREATE", stream, name] => {
                Self::ConsumerCreate(CreateSubject { is_durable: true, ..create(stream, Some(name), None) })
            }
            ["CONSUMER", "INFO", stream, name] => Self::ConsumerInfo(ConsumerName { stream, name }),
            ["CONSUMER", "DELETE", stream, name] => Self::ConsumerDelete(ConsumerName { stream, name }),
            ["CONSUMER", "PAUSE", stream, name] => Self::ConsumerPause(ConsumerName { stream, name }),
            _ => Self::Unsupported(alternative_to(tokens)),
        }
    }

    /// The part of its answer's `type` between the version and `_response`.
    pub(crate) fn answer_type(self) -> &'static str {
        match self {
            Self::AccountInfo => "account_info",
            Self::StreamNames => "stream_names",
            Self::StreamList => "stream_list",
            Self::StreamCreate(_) => "stream_create",
            Self::StreamUpdate(_) => "stream_update",
            Self::StreamInfo(_) => "stream_info",
            Self::StreamDelete(_) => "stream_delete",
            Self::StreamPurge(_) => "stream_purge",
            Self::MessageGet(_) => "stream_msg_get",
            Self::MessageDelete(_) => "stream_msg_delete",
            Self::ConsumerNames(_) => "consumer_names",
            Self::ConsumerList(_) => "consumer_list",
            Self::ConsumerCreate(_) => "consumer_create",
            Self::ConsumerInfo(_) => "consumer_info",
            Self::ConsumerDelete(_) => "consumer_delete",
            Self::ConsumerPause(_) => "consumer_pause",
            Self::Unsupported(_) => "system",
        }
    }
}

fn alternative_to(tokens: &[&str]) -> &'static str {
    match tokens {
        ["STREAM", "SNAPSHOT" | "RESTORE", ..] => {
            "snapshots are not supported: use `liftbridge-admin backup` and `liftbridge-admin restore`"
        }
        [_, "LEADER", ..] | ["STREAM", "PEER", ..] | ["SERVER", ..] => {
            "this call is not supported: move leaders and replicas with the command `liftbridge-admin`"
        }
        ["CONSUMER", "RESET", ..] => "resetting a consumer is not supported: use `liftbridge-admin queues seek`",
        ["CONSUMER", "UNPIN", ..] => "priority groups are not supported: let all workers pull from one consumer",
        _ => "this call is not supported: the guide \"Coming from JetStream\" lists those that are",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_and_the_subject_of_a_direct_get_keep_their_dots() {
        let create = CreateSubject { stream: "A", name: Some("c"), filter: Some("a.*.b.>"), is_durable: false };
        let parsed = ApiSubject::parse("$JS.API.CONSUMER.CREATE.A.c.a.*.b.>");
        assert_eq!(parsed, ApiSubject::Call(Call::ConsumerCreate(create)));
        let get = |subject| ApiSubject::DirectGet { stream: "A", subject };
        assert_eq!(ApiSubject::parse("$JS.API.DIRECT.GET.A.a.b.c.d"), get(Some("a.b.c.d")));
        assert_eq!(ApiSubject::parse("$JS.API.DIRECT.GET.A"), get(None));
    }

    #[test]
    fn a_call_with_too_few_or_too_many_tokens_is_refused() {
        for subject in ["$JS.API.STREAM.INFO", "$JS.API.STREAM.INFO.A.B", "$JS.API.", "$JS.FC.A", ""] {
            assert!(matches!(ApiSubject::parse(subject), ApiSubject::Call(Call::Unsupported(_))), "{subject}");
        }
    }
}
