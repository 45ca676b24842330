//! An endpoint without a network, and clients whose lines a test writes.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use futures_util::FutureExt;
use liftbridge_broker::PeerFrames;
use liftbridge_gate::Gate;
use parking_lot::Mutex;

use crate::endpoint::authorization::{Authorization, EndpointSecret, EndpointUser};
use crate::endpoint::config::{EndpointConfig, EndpointLimits};
use crate::endpoint::connect_urls::ConnectUrls;
use crate::endpoint::dispatcher::Dispatch;
use crate::endpoint::info::Info;
use crate::endpoint::metrics::Traffic;
use crate::endpoint::neighbours::Neighbours;
use crate::endpoint::outbox::Outbox;
use crate::endpoint::router::Router;
use crate::endpoint::session::{Session, SessionConfig, Step};
use crate::endpoint::shared_budget::{for_deliveries, for_subscriptions};
use crate::endpoint::subscription::Client;
use crate::endpoint::terms::CurrentTerms;
use crate::testing::{gate_session, open_gate};
use crate::{Forbidden, MessageSink, Published, Sender, Waiting};

/// Users with these names and passwords. They may do everything.
pub(crate) fn users<const N: usize>(users: [(&str, &str); N]) -> Authorization {
    let user = |password| EndpointUser { password: EndpointSecret::new(password), permissions: Arc::default() };
    Authorization::Users(users.map(|(name, password)| (name.to_owned(), user(password))).into())
}

/// Publishing here is forbidden, as if the acknowledgement went to a forbidden subject.
pub(crate) const FORBIDDEN: &str = "stream.forbidden";

/// The messages that streams took, each as one text: subject, reply, headers and payload.
pub(crate) type Stored = Arc<Mutex<Vec<String>>>;

/// Streams on every subject that begins with `stream.`.
#[derive(Clone, Default)]
pub(crate) struct Streams {
    pub(crate) stored: Stored,
    /// Whether the next message has to wait.
    pub(crate) is_full: Arc<AtomicBool>,
}

impl MessageSink for Streams {
    fn reaches(&mut self, subject: &str) -> bool {
        subject.starts_with("stream.")
    }

    fn take(&mut self, sender: &mut Sender, message: Published<'_>) -> Result<Option<Waiting>, Forbidden> {
        sender.admit_unstored(message.subject)?;
        if message.subject == FORBIDDEN {
            return Err(Forbidden::Answer("secret".to_owned()));
        }
        if self.reaches(message.subject) {
            let headers = message.headers.map(|headers| String::from_utf8(headers.to_vec()).unwrap());
            let payload = String::from_utf8(message.payload.to_vec()).unwrap();
            self.stored.lock().push(format!("{} {:?} {headers:?} {payload}", message.subject, message.reply));
        }
        Ok(self.is_full.load(Ordering::Relaxed).then(|| std::future::ready(()).boxed()))
    }

    fn hand_over(&mut self) -> Option<Waiting> {
        None
    }
}

/// The address at which clients of other endpoints find this one.
pub(crate) const ADDRESS: &str = "10.0.0.1:4222";

/// An endpoint without a network.
pub(crate) struct Endpoint {
    pub(crate) config: Arc<SessionConfig>,
    pub(crate) terms: Arc<CurrentTerms>,
    pub(crate) shared: Dispatch,
    pub(crate) streams: Streams,
    clients: u64,
}

impl Endpoint {
    pub(crate) fn new(authorization: Authorization) -> Self {
        Self::among(authorization, None)
    }

    /// An endpoint that is linked to others.
    pub(crate) fn among(authorization: Authorization, frames: Option<Arc<dyn PeerFrames>>) -> Self {
        Self::behind(open_gate(), authorization, frames)
    }

    /// An endpoint whose clients pass this gate.
    pub(crate) fn behind(gate: Gate, authorization: Authorization, frames: Option<Arc<dyn PeerFrames>>) -> Self {
        let limits = EndpointLimits { subscriptions_max: 3, payload_bytes_max: 100, ..EndpointLimits::default() };
        let shared = Dispatch {
            router: Arc::new(Router::new(gate.clone())),
            neighbours: Arc::new(Neighbours::new(frames, Some(ADDRESS.into()))),
            traffic: Arc::new(Traffic::new()),
        };
        let subscription_budget = for_subscriptions(limits.subscription_bytes_of_all_max);
        let config = Arc::new(SessionConfig { gate, limits, unanswered_pings_max: 2, subscription_budget });
        let whole = EndpointConfig { authorization, ..EndpointConfig::new("") };
        let info = Info::new(&whole, SocketAddr::from(([127, 0, 0, 1], 4222)), ConnectUrls::default());
        let terms = Arc::new(CurrentTerms::new(&whole, info));
        Self { config, terms, shared, streams: Streams::default(), clients: 0 }
    }

    /// A client that has not sent anything.
    pub(crate) fn stranger(&mut self) -> Caller {
        self.clients += 1;
        let outbox = Outbox::new(4096, &for_deliveries(0));
        let client = Arc::new(Client::new(self.clients, SocketAddr::from(([127, 0, 0, 1], 1)), outbox));
        let sink = Box::new(self.streams.clone());
        let terms = Arc::clone(self.terms.subscribe().known());
        let (config, shared) = (Arc::clone(&self.config), self.shared.clone());
        let session = Session::new(config, terms, Arc::clone(&client), shared, sink, gate_session(&self.config.gate));
        Caller { client, session }
    }

    /// A client with the options that client libraries send.
    pub(crate) fn client(&mut self) -> Caller {
        self.client_with("\"no_responders\":true")
    }

    /// The same with another option.
    pub(crate) fn client_with(&mut self, option: &str) -> Caller {
        let mut caller = self.stranger();
        caller.says(&format!("CONNECT {{\"verbose\":false,\"pedantic\":false,\"headers\":true,{option}}}\r\n"));
        assert_eq!(caller.hears(), "");
        caller
    }
}

/// One client.
pub(crate) struct Caller {
    pub(crate) client: Arc<Client>,
    pub(crate) session: Session,
}

impl Caller {
    /// Sends lines, which must be complete. Returns whether the client may send more.
    #[track_caller]
    pub(crate) fn says(&mut self, words: &str) -> bool {
        self.says_slowly(words).now_or_never().expect("nothing keeps a test waiting")
    }

    /// The same for lines that have to wait, such as a login.
    pub(crate) async fn says_slowly(&mut self, words: &str) -> bool {
        let mut input = Bytes::copy_from_slice(words.as_bytes());
        let goes_on = loop {
            match self.session.on_input(&mut input) {
                Step::Read { .. } => break true,
                Step::Await(waiting) => waiting.await,
                Step::Suspend(waiting) => {
                    if !self.session.on_resume(waiting.await) {
                        break false;
                    }
                }
                Step::End => break false,
            }
        };
        assert!(!goes_on || input.is_empty(), "{input:?} is left of {words:?}");
        let _ = self.session.hand_over();
        goes_on
    }

    /// Returns what the client was sent.
    pub(crate) fn hears(&self) -> String {
        let mut words = Vec::new();
        while let Some(Ok(piece)) = self.client.outbox.next().now_or_never() {
            words.extend_from_slice(&piece);
            self.client.outbox.written(piece);
        }
        String::from_utf8(words).unwrap()
    }

    /// Asserts that these lines get this answer.
    #[track_caller]
    pub(crate) fn check(&mut self, words: &str, answer: &str) {
        self.says(words);
        assert_eq!(self.hears(), answer, "to {words:?}");
    }

    /// Asserts that these lines get this answer and end the connection.
    #[track_caller]
    pub(crate) fn check_last(&mut self, words: &str, answer: &str) {
        assert!(!self.says(words), "{words:?} are the last words");
        assert_eq!(self.hears(), answer, "to {words:?}");
    }
}
