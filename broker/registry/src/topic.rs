//! Creates, reads and appends to `_schemas`, as the broker itself. Every call blocks, and makes one
//! attempt.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use client::{Client, ClientError, Connection, ErrorCode, NewTopic};
use http_server::Broker;
use metadata::{NodeId, TopicId};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::fetch_request::{FetchPartition, FetchTopic};
use protocol::messages::list_offsets_request::{ListOffsetsPartition, ListOffsetsTopic};
use protocol::messages::produce_request::{PartitionProduceData, TopicProduceData};
use protocol::messages::{
    BrokerId, CreateTopicsRequest, FetchRequest, ListOffsetsRequest, ProduceRequest, TopicName,
};
use protocol::{ApiRequest, StrBytes, Uuid};
use registry_log::{Entry, Store, TOPIC, conditional_batch, read_batches};

const CLIENT_ID: &str = "schema-registry";
const REQUEST_TIMEOUT_MS: i32 = 5_000;
const FETCH_BYTES_MAX: i32 = 4 << 20;
/// How often a pending request checks whether its node still leads the topic.
const LEADER_CHECK_INTERVAL: Duration = Duration::from_millis(100);
const EARLIEST: i64 = -2;
const LATEST: i64 = -1;
/// The largest schema fits even if JSON escapes every character.
const CONFIGS: [(&str, &str); 3] = [
    ("cleanup.policy", "compact"),
    ("max.message.bytes", "4194304"),
    ("millrace.durability", "disk"),
];

#[derive(Debug, thiserror::Error)]
pub(crate) enum TopicError {
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error("{0}")]
    Transient(&'static str),
    /// Only an operator can resolve it.
    #[error("{0}")]
    Misconfigured(&'static str),
}

impl TopicError {
    pub(crate) fn code(&self) -> Option<ErrorCode> {
        if let TopicError::Client(error) = self { error.code() } else { None }
    }
}

const NOT_READY: TopicError = TopicError::Transient("this node is not ready");
const NO_LEADER: TopicError = TopicError::Transient("it has no leader");
const EMPTY_RESPONSE: TopicError = TopicError::Transient("its leader sent an empty response");

/// The state of one incarnation of the topic.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    /// `None` if the topic does not exist.
    pub topic: Option<TopicId>,
    pub store: Store,
}

pub(crate) struct SchemasTopic {
    broker: Broker,
    connection: Option<(NodeId, Connection)>,
}

impl SchemasTopic {
    pub(crate) fn new(broker: &Broker) -> SchemasTopic {
        SchemasTopic { broker: broker.clone(), connection: None }
    }

    /// Advances `snapshot` past every record that was acknowledged before the call. After an error
    /// it may be partly loaded, and the next call continues.
    pub(crate) fn catch_up(&mut self, snapshot: &mut Snapshot) -> Result<(), TopicError> {
        let image =
            self.broker.image().filter(|_| self.broker.node().is_ready()).ok_or(NOT_READY)?;
        let Some(topic) = image.topic(TOPIC) else {
            *snapshot = Snapshot::default();
            return self.confirm_absence();
        };
        if topic.partitions.len() != 1 {
            return Err(TopicError::Misconfigured("it must have exactly one partition"));
        }
        // The leader confirms its leadership with a majority before it responds.
        let end = self.offset(LATEST)?;
        if snapshot.topic != Some(topic.id) || snapshot.store.next_offset() > end {
            let store = Store::starting_at(self.offset(EARLIEST)?);
            *snapshot = Snapshot { topic: Some(topic.id), store };
        }
        while snapshot.store.next_offset() < end {
            if let Err(error) = self.fetch(topic.id, &mut snapshot.store, end) {
                snapshot.topic.take_if(|_| error.code() == Some(ErrorCode::OffsetOutOfRange));
                return Err(error);
            }
        }
        Ok(())
    }

    /// This node's metadata may lag behind the first registration, but that of the controller, which
    /// validates topic creations, does not.
    fn confirm_absence(&self) -> Result<(), TopicError> {
        let client = self.client()?;
        let topic = CreatableTopic::default().with_name(name()).with_num_partitions(1);
        let request = CreateTopicsRequest::default()
            .with_topics(vec![topic.with_replication_factor(1)])
            .with_timeout_ms(REQUEST_TIMEOUT_MS)
            .with_validate_only(true);
        let own = self.broker.node().node_id();
        let response = connect(client, own)?.call(&request)?;
        let code = response.topics.first().ok_or(EMPTY_RESPONSE)?.error_code;
        match ErrorCode::from_code(code) {
            Some(ErrorCode::None | ErrorCode::PolicyViolation) => Ok(()),
            _ => check(code, None),
        }
    }

    fn offset(&mut self, timestamp: i64) -> Result<i64, TopicError> {
        let partition = ListOffsetsPartition::default().with_current_leader_epoch(-1);
        let partitions = vec![partition.with_timestamp(timestamp)];
        let topics =
            vec![ListOffsetsTopic::default().with_name(name()).with_partitions(partitions)];
        let request = ListOffsetsRequest::default().with_replica_id(BrokerId(-1));
        let response =
            self.call(request.with_timeout_ms(REQUEST_TIMEOUT_MS).with_topics(topics))?;
        let found =
            response.topics.iter().flat_map(|it| &it.partitions).next().ok_or(EMPTY_RESPONSE)?;
        check(found.error_code, None).map(|()| found.offset)
    }

    fn fetch(&mut self, id: TopicId, store: &mut Store, end: i64) -> Result<(), TopicError> {
        let offset = store.next_offset();
        let partition = FetchPartition::default().with_fetch_offset(offset);
        let partitions = vec![partition.with_partition_max_bytes(FETCH_BYTES_MAX)];
        let topic = FetchTopic::default().with_topic_id(Uuid::from_bytes(id.0));
        let request = FetchRequest::default().with_max_bytes(FETCH_BYTES_MAX);
        let response = self.call(request.with_topics(vec![topic.with_partitions(partitions)]))?;
        let found =
            response.responses.iter().flat_map(|it| &it.partitions).next().ok_or(EMPTY_RESPONSE)?;
        check(found.error_code, None)?;
        let records = found.records.as_deref().unwrap_or_default();
        read_batches(store, records, found.log_start_offset, end)
            .map_err(|cause| ClientError::Records { topic: TOPIC.into(), partition: 0, cause })?;
        if store.next_offset() == offset { Err(EMPTY_RESPONSE) } else { Ok(()) }
    }

    /// Creates the topic unless it exists. It is replicated like `__consumer_offsets`.
    pub(crate) fn create(&mut self) -> Result<(), TopicError> {
        let config = &self.broker.node().config;
        let image = self.broker.image().ok_or(NOT_READY)?;
        // A voter that has not registered yet may turn out to be a broker.
        let voters = config.quorum.voters.iter();
        let expected = voters.filter(|it| !image.knows_node(NodeId(it.node_id))).count();
        let nodes = i16::try_from(image.brokers().count() + expected).unwrap_or(i16::MAX);
        let topic = NewTopic {
            name: TOPIC.to_owned(),
            partitions: Some(1),
            replication: Some(config.offsets_topic_replication_factor.min(nodes).max(1)),
            configs: CONFIGS.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect(),
        };
        match self.client()?.create_topic(&topic) {
            Err(error) if error.code() != Some(ErrorCode::TopicAlreadyExists) => Err(error.into()),
            _ => Ok(()),
        }
    }

    /// Appends the entries if the log ends where `store` does, and fails with `OFFSET_OUT_OF_RANGE`
    /// otherwise.
    pub(crate) fn append(
        &mut self,
        id: TopicId,
        store: &Store,
        entries: &[Entry],
    ) -> Result<(), TopicError> {
        let image = self.broker.image().ok_or(NOT_READY)?;
        if image.topic_by_id(id).is_some_and(|topic| topic.config.cleanup_policy.delete) {
            let remedy = "retention would delete schemas; set cleanup.policy=compact on it";
            return Err(TopicError::Misconfigured(remedy));
        }
        if image.topic_by_id(id).is_some_and(|topic| topic.is_read_only()) {
            let remedy = "it is a read-only copy; change schemas in its source, or promote it";
            return Err(TopicError::Misconfigured(remedy));
        }
        let now_ms =
            SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |it| it.as_millis() as i64);
        let batch = conditional_batch(store, entries, now_ms).map_err(ClientError::from)?;
        let partitions = vec![PartitionProduceData::default().with_records(Some(batch.into()))];
        let topic = TopicProduceData::default().with_topic_id(Uuid::from_bytes(id.0));
        let request = ProduceRequest::default().with_acks(-1).with_timeout_ms(REQUEST_TIMEOUT_MS);
        let response =
            self.call(request.with_topic_data(vec![topic.with_partition_data(partitions)]))?;
        let mut results = response.responses.iter().flat_map(|it| &it.partition_responses);
        let result = results.next().ok_or(EMPTY_RESPONSE)?;
        check(result.error_code, result.error_message.as_deref())
    }

    /// Sends a request to the leader. A frozen node never responds, so a request to another node
    /// runs on a thread of its own and is abandoned when the leader changes.
    fn call<R>(&mut self, request: R) -> Result<R::Response, TopicError>
    where
        R: ApiRequest<Response: Send> + Send + 'static,
    {
        let leader = self.leader().ok_or(NO_LEADER)?;
        let known = self.connection.take().filter(|(node, _)| *node == leader);
        let broker = self.broker.clone();
        let exchange = move || {
            let mut connection = match known {
                Some((_, connection)) => connection,
                None => connect(broker.client(&broker.node_caller(), CLIENT_ID)?, leader)?,
            };
            Ok::<_, TopicError>((connection.call(&request)?, connection))
        };
        let (response, connection) = match leader == self.broker.node().node_id() {
            true => exchange()?,
            false => self.while_leading(leader, exchange)??,
        };
        self.connection = Some((leader, connection));
        Ok(response)
    }

    fn while_leading<T: Send + 'static>(
        &self,
        leader: NodeId,
        work: impl FnOnce() -> T + Send + 'static,
    ) -> Result<T, TopicError> {
        let (sender, receiver) = channel();
        let thread = std::thread::Builder::new().name("registry-call".into());
        let spawned = thread.spawn(move || drop(sender.send(work())));
        spawned.map_err(|_| TopicError::Transient("no thread can be started"))?;
        loop {
            match receiver.recv_timeout(LEADER_CHECK_INTERVAL) {
                Ok(result) => return Ok(result),
                Err(RecvTimeoutError::Timeout) if self.leader() == Some(leader) => {}
                Err(_) => return Err(TopicError::Transient("its leader changed")),
            }
        }
    }

    fn leader(&self) -> Option<NodeId> {
        let image = self.broker.image()?;
        image.serving_leader(&image.placement(image.topic(TOPIC)?, 0)?)
    }

    fn client(&self) -> Result<Client, ClientError> {
        self.broker.client(&self.broker.node_caller(), CLIENT_ID)
    }
}

fn connect(mut client: Client, node: NodeId) -> Result<Connection, TopicError> {
    let found = client.live_nodes()?.into_iter().find(|it| it.id == node.0).ok_or(NO_LEADER)?;
    Ok(Connection::open_with(&found.address, client.security())?)
}

fn name() -> TopicName {
    TopicName(StrBytes::from_static_str(TOPIC))
}

fn check(code: i16, message: Option<&str>) -> Result<(), TopicError> {
    Ok(ClientError::check(|| "the request failed".to_owned(), code, message)?)
}
