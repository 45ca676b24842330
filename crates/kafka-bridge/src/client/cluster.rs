//! Sends each request to the right broker of one cluster.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::sync::OnceLock;
use std::time::{Duration, Instant};

use liftbridge_kafka_codec::messages::find_coordinator;
use liftbridge_kafka_codec::messages::metadata::{self, MetadataRequestTopic, MetadataResponseTopic};
use liftbridge_kafka_codec::{Call, ErrorCode};
use liftbridge_types::HostPort;
use parking_lot::Mutex;

use super::connection::{CALL_TIME_MAX, Connection, SILENCE_MAX};
use super::settings::ClientSettings;
use crate::trouble::Trouble;

/// Brokers close connections that are idle for ten minutes.
const IDLE_TIME_MAX: Duration = Duration::from_mins(5);

/// A cluster. Requests that run at the same time use different connections.
pub struct Cluster {
    settings: ClientSettings,
    /// Takes the place of `settings` once the cluster has accepted only the password after SASLprep.
    prepared: OnceLock<ClientSettings>,
    brokers: Mutex<BTreeMap<i32, HostPort>>,
    /// The broker that [`Self::call_any`] asks first. One that is cut off closes its connections, and must not get the
    /// next question again: its answers may be old.
    last_answered: Mutex<Option<HostPort>>,
    idle: Mutex<HashMap<String, Vec<(Connection, Instant)>>>,
    /// Until when each broker may be silent for the whole time of a call, because it has been slow or has set a quota.
    slow_until: Mutex<HashMap<String, Instant>>,
}

impl fmt::Debug for Cluster {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Cluster").field("bootstrap", &self.settings.bootstrap).finish_non_exhaustive()
    }
}

fn address(host: &str, port: i32) -> HostPort {
    HostPort::new(host, port.try_into().unwrap_or_default())
}

impl Cluster {
    /// It connects when it is first used.
    pub fn new(settings: ClientSettings) -> Self {
        Self {
            settings,
            prepared: OnceLock::new(),
            brokers: Mutex::default(),
            last_answered: Mutex::default(),
            idle: Mutex::default(),
            slow_until: Mutex::default(),
        }
    }

    async fn connect(&self, broker: &HostPort) -> Result<Connection, Trouble> {
        let settings = self.prepared.get().unwrap_or(&self.settings);
        let opened = Connection::open(broker, settings).await;
        let is_refused =
            opened.as_ref().is_err_and(|trouble| trouble.code == Some(ErrorCode::SASL_AUTHENTICATION_FAILED));
        let Some(prepared) = settings.prepared().filter(|_| is_refused) else { return opened };
        let connection = Connection::open(broker, &prepared).await?;
        self.prepared.get_or_init(|| prepared);
        Ok(connection)
    }

    /// Sends a request to the broker at this address.
    ///
    /// # Errors
    /// When there is no response. The codes in a response are for the caller to check.
    pub async fn call<C: Call>(&self, broker: &HostPort, request: &C) -> Result<C::Response, Trouble> {
        let is_slow = self.slow_until.lock().get(&broker.to_string()).is_some_and(|until| Instant::now() < *until);
        self.call_unless_silent(broker, request, if is_slow { CALL_TIME_MAX } else { SILENCE_MAX }).await
    }

    async fn call_unless_silent<C: Call>(
        &self,
        broker: &HostPort,
        request: &C,
        silence_max: Duration,
    ) -> Result<C::Response, Trouble> {
        let name = broker.to_string();
        let kept = self.idle.lock().get_mut(&name).and_then(|idle| {
            idle.retain(|(_, since)| since.elapsed() < IDLE_TIME_MAX);
            idle.pop()
        });
        let calling = async {
            let mut connection = match kept {
                Some((connection, _)) => connection,
                None => Box::pin(self.connect(broker)).await?,
            };
            let began = Instant::now();
            let response = connection.call_unless_silent(request, silence_max).await;
            // A slow link or a slow replica looks like a dead connection. So the next tries get more time.
            if began.elapsed() > SILENCE_MAX / 2 {
                self.note_slow(broker);
            }
            let response = response?;
            self.idle.lock().entry(name.clone()).or_default().push((connection, Instant::now()));
            Ok(response)
        };
        calling.await.map_err(|trouble: Trouble| {
            // The other connections to that broker are probably gone, too.
            self.idle.lock().remove(&name);
            trouble.about(&name)
        })
    }

    fn note_slow(&self, broker: &HostPort) {
        let now = Instant::now();
        let mut slow_until = self.slow_until.lock();
        slow_until.retain(|_, until| now < *until);
        slow_until.insert(broker.to_string(), now + CALL_TIME_MAX);
    }

    /// Notes the pause that a broker has announced in a response. It reads no request of that connection meanwhile.
    pub(crate) fn note_throttle(&self, broker: &HostPort, throttle_time_ms: i32) {
        if throttle_time_ms > 0 {
            self.note_slow(broker);
        }
    }

    /// Sends a request to the first broker that answers.
    ///
    /// # Errors
    /// When none does.
    pub async fn call_any<C: Call>(&self, request: &C) -> Result<C::Response, Trouble> {
        let mut last = Trouble::lasting("no address of a broker is given");
        let mut brokers = self.brokers();
        let last_answered = self.last_answered.lock().clone();
        let first = brokers.iter().position(|broker| Some(broker) == last_answered.as_ref());
        brokers.rotate_left(first.unwrap_or_default());
        for broker in brokers.iter().chain(&self.settings.bootstrap) {
            match self.call(broker, request).await {
                Err(trouble) if trouble.is_passing() => last = trouble,
                outcome => {
                    *self.last_answered.lock() = Some(broker.clone());
                    return outcome;
                }
            }
        }
        Err(last)
    }

    /// The brokers of the last answer to [`Self::metadata`].
    pub(crate) fn brokers(&self) -> Vec<HostPort> {
        self.brokers.lock().values().cloned().collect()
    }

    /// Asks for these topics, or for all. Creates none.
    ///
    /// # Errors
    /// When no broker answers.
    pub async fn metadata(&self, topics: Option<&[&str]>) -> Result<metadata::Response, Trouble> {
        let named = |name: &&str| MetadataRequestTopic { name: Some((*name).to_owned()), ..Default::default() };
        let topics = topics.map(|names| names.iter().map(named).collect());
        let response = self
            .call_any(&metadata::Request { topics, allow_auto_topic_creation: false, ..Default::default() })
            .await?;
        *self.brokers.lock() = response.brokers.iter().map(|it| (it.node_id, address(&it.host, it.port))).collect();
        Ok(response)
    }

    pub(crate) async fn topic(&self, name: &str) -> Result<MetadataResponseTopic, Trouble> {
        let topic = Trouble::only(self.metadata(Some(&[name])).await?.topics)?;
        Trouble::check(&format!("find the topic `{name}`"), topic.error_code, None).map(|()| topic)
    }

    /// The address of the leader of a partition.
    pub(crate) fn leader(&self, topic: &MetadataResponseTopic, partition: i32) -> Result<HostPort, Trouble> {
        let leader = topic.partitions.iter().find(|it| it.partition_index == partition).map(|it| it.leader_id);
        leader
            .and_then(|id| self.brokers.lock().get(&id).cloned())
            .ok_or_else(|| Trouble::passing("the partition has no leader"))
    }

    /// Sends a change of topics. Kafka with ZooKeeper takes those only at its controller.
    pub(crate) async fn call_controller<C: Call>(&self, request: &C) -> Result<C::Response, Trouble> {
        let id = self.metadata(Some(&[])).await?.controller_id;
        let controller = self.brokers.lock().get(&id).cloned();
        let controller = controller.ok_or_else(|| Trouble::passing("the cluster has no controller"))?;
        // A controller says nothing while it creates many partitions, and the request allows it that time.
        self.call_unless_silent(&controller, request, CALL_TIME_MAX).await
    }

    /// The address of the coordinator of a group.
    ///
    /// # Errors
    /// When it has none at the moment, or the client may not know it.
    pub async fn coordinator(&self, group: &str) -> Result<HostPort, Trouble> {
        let found = self.call_any(&find_coordinator::Request { key: group.to_owned(), ..Default::default() }).await?;
        Trouble::check(
            &format!("find the coordinator of `{group}`"),
            found.error_code,
            found.error_message.as_deref(),
        )?;
        Ok(address(&found.host, found.port))
    }
}
