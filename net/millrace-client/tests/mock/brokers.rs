//! Three brokers with one topic, `t`, of two partitions. Broker N leads partition N at first.

use std::time::Duration;

use bytes::{Bytes, BytesMut};
use protocol::api::{request_header_version, response_header_version};
use protocol::claim::{ClaimResponse, ClaimStatus, TAG};
use protocol::messages::*;
use protocol::wire::Reader;
use protocol::{ApiKey, ApiRequest, ApiResponse, ErrorCode, StrBytes, Uuid};

use super::coordinators::Coordinators;
use super::log::{Log, header};

/// The lifetime of a SASL session.
const SESSION_MS: i64 = 10_000;

pub struct Brokers {
    pub cluster_id: &'static str,
    /// The host and port of each broker.
    pub addresses: Vec<(String, i32)>,
    /// A socket of broker 0, which is advertised only on connections to it.
    pub socket: Option<&'static str>,
    pub topic_id: Uuid,
    /// What Metadata returns instead of the topic.
    pub topic_error: Option<ErrorCode>,
    pub logs: Vec<Log>,
    pub coordinators: Coordinators,
    pub throttle_ms: i32,
    /// Otherwise the brokers ignore claims, as Kafka does.
    pub grants_claims: bool,
    /// Whether OffsetCommit 10 is served, which names topics by id.
    pub commits_by_id: bool,
    /// The error for the next request of this API, in [`Self::respond_at_once`].
    pub rejection: Option<(ApiKey, ErrorCode)>,
    /// The OAuth tokens that are accepted, if the brokers use SASL.
    pub tokens: Option<Vec<&'static str>>,
    /// The token of each successful login so far.
    pub logins: Vec<&'static str>,
    /// A broker that reports this leader and epoch for all partitions.
    pub stale: Option<(i32, (i32, i32))>,
}

/// One request, as a broker sees it.
pub struct Call {
    pub broker: i32,
    pub api: ApiKey,
    pub version: i16,
    correlation_id: i32,
    body: Bytes,
    /// To be returned instead of serving the request.
    pub error: Option<ErrorCode>,
    /// Whether a fetch must respond even without records.
    pub is_due: bool,
    pub is_on_socket: bool,
}

impl Call {
    pub fn parse(broker: i32, frame: &Bytes) -> Call {
        let mut header = Reader::new(frame);
        let (key, version) = (header.i16().unwrap(), header.i16().unwrap());
        let (correlation_id, _client_id) = (header.i32().unwrap(), header.string(false).unwrap());
        if request_header_version(key, version) == 2 {
            header.skip_tagged_fields().unwrap();
        }
        let (api, body) = (ApiKey::try_from(key).unwrap(), frame.slice(header.position()..));
        Call {
            broker,
            api,
            version,
            correlation_id,
            body,
            error: None,
            is_due: false,
            is_on_socket: false,
        }
    }

    /// How long a broker may hold the request.
    pub fn wait(&self) -> Duration {
        let wait_ms =
            if self.api == ApiKey::Fetch { Reader::new(&self.body).i32().unwrap() } else { 0 };
        Duration::from_millis(wait_ms as u64)
    }

    pub fn serve<T: ApiRequest>(&self, serve: impl FnOnce(T) -> T::Response) -> Option<BytesMut> {
        self.serve_later(|request| Some(serve(request)))
    }

    fn serve_later<T: ApiRequest>(
        &self,
        serve: impl FnOnce(T) -> Option<T::Response>,
    ) -> Option<BytesMut> {
        let request = T::decode_body(self.body.clone(), self.version).unwrap();
        let mut out = BytesMut::new();
        request.encode_body(&mut out, self.version).unwrap();
        assert!(out == self.body, "{:?} is not canonical", self.api);
        out.clear();
        serve(request)?.encode_body(&mut out, self.version).unwrap();
        Some(out)
    }
}

pub fn text(text: &str) -> StrBytes {
    StrBytes::from_string(text.to_owned())
}

impl Brokers {
    pub fn new() -> Brokers {
        let log = |leader| {
            let mut log = Log::default();
            log.leader = leader;
            log
        };
        Brokers {
            cluster_id: "one",
            addresses: (0..3).map(|id| (format!("broker-{id}"), 9092)).collect(),
            socket: None,
            topic_id: Uuid::from_u128(1),
            topic_error: None,
            logs: vec![log(0), log(1)],
            coordinators: Coordinators::default(),
            throttle_ms: 0,
            grants_claims: false,
            commits_by_id: true,
            rejection: None,
            tokens: None,
            logins: Vec::new(),
            stale: None,
        }
    }

    /// The response's frame, unless the request is a fetch that waits.
    pub fn respond(&mut self, call: &Call) -> Option<Vec<u8>> {
        let body = self.serve(call)?;
        let tags = &[0][..response_header_version(call.api as i16, call.version) as usize];
        let length = (4 + tags.len() + body.len()) as u32;
        Some([&length.to_be_bytes(), &call.correlation_id.to_be_bytes(), tags, &body].concat())
    }

    /// The response of broker 0.
    pub fn respond_at_once(&mut self, request: Bytes) -> Vec<u8> {
        let call = Call::parse(0, &request);
        let error = self.rejection.take_if(|(api, _)| *api == call.api).map(|(_, code)| code);
        self.respond(&Call { is_due: true, error, ..call }).unwrap()
    }

    fn serve(&mut self, call: &Call) -> Option<BytesMut> {
        match call.api {
            ApiKey::ApiVersions => call.serve(|_: ApiVersionsRequest| self.api_versions()),
            ApiKey::SaslHandshake => call.serve(|request: SaslHandshakeRequest| {
                let code = match (&self.tokens, request.mechanism.as_str()) {
                    (None, _) => ErrorCode::IllegalSaslState,
                    (Some(_), "OAUTHBEARER") => ErrorCode::None,
                    (Some(_), _) => ErrorCode::UnsupportedSaslMechanism,
                };
                SaslHandshakeResponse::default().with_error_code(code.code())
            }),
            ApiKey::SaslAuthenticate => call.serve(|request| self.authenticate(&request)),
            ApiKey::Metadata => call.serve(|request| self.metadata(call, request)),
            ApiKey::Produce => call.serve(|request| self.produce(call, request)),
            ApiKey::Fetch => call.serve_later(|request| self.fetch(call, request)),
            ApiKey::ListOffsets => call.serve(|request| self.list_offsets(call, request)),
            ApiKey::FindCoordinator => call.serve(|_: FindCoordinatorRequest| {
                let (host, port) = &self.addresses[self.coordinators.broker as usize];
                FindCoordinatorResponse::default()
                    .with_error_code(call.error.map_or(0, ErrorCode::code))
                    .with_node_id(self.coordinators.broker.into())
                    .with_host(text(host))
                    .with_port(*port)
            }),
            _ => self.coordinators.serve(call, self.topic_id, &mut self.logs),
        }
    }

    /// Like Kafka, it rejects a token with a challenge instead of an error code.
    fn authenticate(&mut self, request: &SaslAuthenticateRequest) -> SaslAuthenticateResponse {
        let message = |token: &str| format!("n,,\x01auth=Bearer {token}\x01\x01");
        let mut tokens = self.tokens.iter().flatten().copied();
        let token = tokens.find(|token| request.auth_bytes == message(token).as_bytes());
        self.logins.extend(token);
        let response = SaslAuthenticateResponse::default();
        match token {
            Some(_) => response.with_session_lifetime_ms(SESSION_MS),
            None => response.with_auth_bytes(Bytes::from_static(br#"{"status":"invalid_token"}"#)),
        }
    }

    fn api_versions(&self) -> ApiVersionsResponse {
        let apis = protocol::SUPPORTED.iter().map(|range| {
            api_versions_response::ApiVersion::default()
                .with_api_key(range.api as i16)
                .with_min_version(range.min)
                .with_max_version(if range.api == ApiKey::OffsetCommit && !self.commits_by_id {
                    9
                } else {
                    range.max
                })
        });
        let feature = api_versions_response::FinalizedFeatureKey::default()
            .with_name(text("transaction.version"))
            .with_max_version_level(if self.coordinators.is_v2 { 2 } else { 1 });
        ApiVersionsResponse::default()
            .with_api_keys(apis.collect())
            .with_finalized_features(vec![feature])
    }

    fn metadata(&self, call: &Call, request: MetadataRequest) -> MetadataResponse {
        use metadata_response::*;
        let brokers = self.addresses.iter().zip(0..).map(|((host, port), id)| {
            let broker = MetadataResponseBroker::default().with_node_id(id.into());
            match self.socket.filter(|_| id == 0 && call.is_on_socket) {
                Some(path) => broker.with_host(text(path)),
                None => broker.with_host(text(host)).with_port(*port),
            }
        });
        let stale = self.stale.filter(|(broker, _)| *broker == call.broker);
        let partitions = self.logs.iter().zip(0..).map(|(log, index)| {
            let (leader, epoch) = stale.map_or((log.leader, log.epoch), |(_, view)| view);
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(leader.into())
                .with_leader_epoch(epoch)
                .with_replica_nodes((0..self.addresses.len() as i32).map(Into::into).collect())
        });
        let topics = request.topics.unwrap().into_iter().map(|wanted| {
            let exists = wanted.name.as_ref().is_some_and(|name| name.as_str() == "t");
            let topic = MetadataResponseTopic::default().with_name(wanted.name);
            match self.topic_error.or((!exists).then_some(ErrorCode::UnknownTopicOrPartition)) {
                None => {
                    topic.with_topic_id(self.topic_id).with_partitions(partitions.clone().collect())
                }
                Some(code) => topic.with_error_code(code.code()),
            }
        });
        MetadataResponse::default()
            .with_cluster_id(Some(text(self.cluster_id)))
            .with_brokers(brokers.collect())
            .with_topics(topics.collect())
    }

    fn led_log(&mut self, call: &Call, partition: i32) -> Result<&mut Log, ErrorCode> {
        let log = self.logs.get_mut(partition as usize).filter(|log| log.leader == call.broker);
        call.error.map_or(log.ok_or(ErrorCode::NotLeaderOrFollower), Err)
    }

    fn produce(&mut self, call: &Call, request: ProduceRequest) -> ProduceResponse {
        use produce_response::*;
        assert_eq!(request.acks, -1);
        let mut response = ProduceResponse::default().with_throttle_time_ms(self.throttle_ms);
        for topic in request.topic_data {
            let results = topic.partition_data.into_iter().map(|data| {
                let batch = data.records.unwrap();
                let result = PartitionProduceResponse::default().with_index(data.index);
                let checked = self.coordinators.check_produce(call, data.index, &header(&batch));
                match checked.and_then(|()| self.led_log(call, data.index)?.append(&batch)) {
                    Ok(offset) => result.with_base_offset(offset),
                    Err(code) => {
                        let log = &self.logs[data.index as usize % self.logs.len()];
                        let leader = LeaderIdAndEpoch::default().with_leader_id(log.leader.into());
                        let end =
                            if code == ErrorCode::OffsetOutOfRange { log.end_offset() } else { -1 };
                        let result = result.with_error_code(code.code()).with_base_offset(end);
                        result.with_current_leader(leader.with_leader_epoch(log.epoch))
                    }
                }
            });
            let results =
                TopicProduceResponse::default().with_partition_responses(results.collect());
            response.responses.push(results.with_name(topic.name).with_topic_id(topic.topic_id));
        }
        response
    }

    fn fetch(&mut self, call: &Call, request: FetchRequest) -> Option<FetchResponse> {
        use fetch_response::*;
        let (mut response, mut has_news) = (FetchResponse::default(), call.is_due);
        let (topic_id, mut bytes) = (self.topic_id, 0);
        for topic in request.topics {
            let mut results = FetchableTopicResponse::default().with_topic_id(topic.topic_id);
            for wanted in topic.partitions {
                let mut data = PartitionData::default().with_partition_index(wanted.partition);
                let (offset, epoch) = (wanted.fetch_offset, wanted.last_fetched_epoch);
                match self.led_log(call, wanted.partition) {
                    _ if topic.topic_id != topic_id => {
                        data.error_code = ErrorCode::UnknownTopicId.code()
                    }
                    Err(code) => data.error_code = code.code(),
                    Ok(log) if epoch >= 0 && log.end_of_epoch(epoch) < offset => {
                        data.diverging_epoch.epoch = epoch;
                        data.diverging_epoch.end_offset = log.end_of_epoch(epoch);
                    }
                    Ok(log) if !(log.start_offset..=log.end_offset()).contains(&offset) => {
                        data.error_code = ErrorCode::OffsetOutOfRange.code();
                    }
                    Ok(log) => {
                        let mut records = Vec::new();
                        for batch in
                            log.batches.iter().filter(|it| header(it).last_offset() >= offset)
                        {
                            if bytes < request.max_bytes as usize {
                                records.extend(batch);
                                bytes += batch.len();
                            }
                        }
                        let aborted = log.aborted.iter().filter(|(_, first)| *first >= offset);
                        let aborted = aborted.map(|&(id, first)| {
                            AbortedTransaction::default()
                                .with_producer_id(id.into())
                                .with_first_offset(first)
                        });
                        data.aborted_transactions = Some(aborted.collect());
                        (data.high_watermark, data.last_stable_offset) =
                            (log.end_offset(), log.stable_offset());
                        data.records = Some(records.into());
                    }
                }
                has_news |= data.error_code != 0 || data.diverging_epoch.epoch >= 0 || bytes > 0;
                results.partitions.push(data);
            }
            response.responses.push(results);
        }
        has_news.then_some(response)
    }

    fn list_offsets(&mut self, call: &Call, request: ListOffsetsRequest) -> ListOffsetsResponse {
        use list_offsets_response::*;
        if self.grants_claims && request.topics.is_empty() {
            let held = ClaimResponse {
                error_code: 0,
                status: ClaimStatus::Held,
                version: 1,
                end_offset: 1,
            };
            let mut field = Vec::new();
            held.write(&mut field);
            return ListOffsetsResponse::default()
                .with_unknown_tagged_field(TAG.into(), field.into());
        }

        let topics = request.topics.into_iter().map(|topic| {
            let results = topic.partitions.iter().map(|wanted| {
                let index = wanted.partition_index;
                let result = ListOffsetsPartitionResponse::default().with_partition_index(index);
                match self.led_log(call, index) {
                    Ok(log) if wanted.timestamp == -2 => result.with_offset(log.start_offset),
                    Ok(log) => result.with_offset(log.end_offset()),
                    Err(code) => result.with_error_code(code.code()),
                }
            });
            let results = ListOffsetsTopicResponse::default().with_partitions(results.collect());
            results.with_name(topic.name)
        });
        ListOffsetsResponse::default().with_topics(topics.collect())
    }
}
