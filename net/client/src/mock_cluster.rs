//! A mock cluster for the client's tests: a few in-process nodes with one topic `t`. Tests can kill
//! nodes, drop responses and change leaders.

use bytes::Bytes;
use protocol::messages::describe_share_group_offsets_response::{
    DescribeShareGroupOffsetsResponseGroup, DescribeShareGroupOffsetsResponsePartition,
    DescribeShareGroupOffsetsResponseTopic,
};
use protocol::messages::fetch_response::{FetchableTopicResponse, PartitionData};
use protocol::messages::find_coordinator_response::Coordinator;
use protocol::messages::list_offsets_response::{
    ListOffsetsPartitionResponse, ListOffsetsTopicResponse,
};
use protocol::messages::metadata_response::{
    MetadataResponseBroker, MetadataResponsePartition, MetadataResponseTopic,
};
use protocol::messages::produce_response::{PartitionProduceResponse, TopicProduceResponse};
use protocol::messages::{
    BrokerId, DescribeConfigsResponse, DescribeShareGroupOffsetsResponse, FetchRequest,
    FetchResponse, FindCoordinatorResponse, InitProducerIdResponse, ListOffsetsRequest,
    ListOffsetsResponse, MetadataResponse, ProduceRequest, ProduceResponse, ProducerId,
    SaslHandshakeResponse,
};
use protocol::{
    ApiKey, ApiRequest, ApiResponse, ErrorCode, RequestHeader, StrBytes, decode_request,
    encode_response,
};
use record::BatchHeader;
use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

use crate::client::name;
use crate::topics::LATEST;

#[derive(Default)]
pub struct Cluster {
    /// Ports of the live nodes by id; a node removed from this map stops responding.
    pub nodes: BTreeMap<i32, u16>,
    /// The leader of each partition; -1 for none.
    pub leaders: Vec<i32>,
    /// Batches of each partition.
    pub logs: Vec<Vec<Bytes>>,
    /// The next request of this API is executed, then its connection closes without a response.
    pub drops_response: Option<ApiKey>,
    /// If set, the nodes require a SASL login, and this counts the requests that they rejected.
    pub requests_without_login: Option<usize>,
    /// Whether the nodes serve only version 0 of ApiVersions.
    pub is_old: bool,
    producers: i64,
}

/// Starts nodes 1, 2 and so on; returns their addresses, separated by commas.
pub fn start(nodes: i32, leaders: &[i32]) -> (String, Arc<Mutex<Cluster>>) {
    let logs = vec![Vec::new(); leaders.len()];
    let cluster = Cluster { leaders: leaders.to_vec(), logs, ..Cluster::default() };
    let cluster = Arc::new(Mutex::new(cluster));
    let addresses = (1..=nodes).map(|node| {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        cluster.lock().unwrap().nodes.insert(node, address.port());
        let cluster = cluster.clone();
        std::thread::spawn(move || {
            for stream in listener.incoming() {
                let cluster = cluster.clone();
                std::thread::spawn(move || serve(stream.unwrap(), node, &cluster));
            }
        });
        address.to_string()
    });
    let addresses: Vec<String> = addresses.collect();
    (addresses.join(","), cluster)
}

/// Serves requests until the client disconnects, the node is dead or a response is to be dropped.
fn serve(mut stream: TcpStream, node: i32, cluster: &Mutex<Cluster>) -> Option<()> {
    loop {
        let mut size = [0; 4];
        stream.read_exact(&mut size).ok()?;
        let mut frame = vec![0; i32::from_be_bytes(size) as usize];
        stream.read_exact(&mut frame).ok()?;
        let mut cluster = cluster.lock().unwrap();
        cluster.nodes.get(&node)?;
        let mut body = Bytes::from(frame);
        let header = RequestHeader::parse(&mut body).unwrap();
        let before_login = [ApiKey::ApiVersions as i16, ApiKey::SaslHandshake as i16];
        if let Some(count) = &mut cluster.requests_without_login
            && !before_login.contains(&header.api_key)
        {
            *count += 1;
            return None;
        }
        let response = cluster.response(&header, body);
        if cluster.drops_response.take_if(|api| *api as i16 == header.api_key).is_some() {
            return None;
        }
        stream.write_all(&response).ok()?;
    }
}

fn read<T: ApiRequest>(header: &RequestHeader, body: Bytes) -> T {
    decode_request(body, header.api_version).unwrap()
}

fn write<T: ApiResponse>(header: &RequestHeader, response: &T) -> Bytes {
    encode_response(header, response).unwrap()
}

/// Every share group has one unfinished record, at offset 0 of partition 0.
fn share_offsets() -> DescribeShareGroupOffsetsResponse {
    let partition = DescribeShareGroupOffsetsResponsePartition::default().with_lag(1);
    let topic = DescribeShareGroupOffsetsResponseTopic::default()
        .with_topic_name(name("t").0)
        .with_partitions(vec![partition]);
    let group = DescribeShareGroupOffsetsResponseGroup::default().with_topics(vec![topic]);
    DescribeShareGroupOffsetsResponse::default().with_groups(vec![group])
}

impl Cluster {
    fn response(&mut self, header: &RequestHeader, body: Bytes) -> Bytes {
        match ApiKey::try_from(header.api_key).unwrap() {
            ApiKey::ApiVersions if self.is_old && header.api_version > 0 => {
                protocol::api_versions::unsupported_version(header).unwrap()
            }
            ApiKey::ApiVersions => {
                write(header, &protocol::api_versions::response(header.api_version, &[], -1))
            }
            ApiKey::SaslHandshake => {
                let enabled =
                    self.requests_without_login.map(|_| StrBytes::from_static_str("PLAIN"));
                let response = SaslHandshakeResponse::default();
                write(header, &response.with_mechanisms(Vec::from_iter(enabled)))
            }
            ApiKey::Metadata => write(header, &self.metadata()),
            ApiKey::DescribeConfigs => write(header, &DescribeConfigsResponse::default()),
            ApiKey::InitProducerId => {
                self.producers += 1;
                let id = ProducerId(self.producers);
                write(header, &InitProducerIdResponse::default().with_producer_id(id))
            }
            ApiKey::Produce => write(header, &self.produce(read(header, body))),
            ApiKey::ListOffsets => write(header, &self.list_offsets(read(header, body))),
            ApiKey::Fetch => write(header, &self.fetch(read(header, body))),
            ApiKey::FindCoordinator => write(header, &self.coordinator(header.api_version)),
            ApiKey::DescribeShareGroupOffsets => write(header, &share_offsets()),
            other => panic!("{other:?} is not mocked"),
        }
    }

    /// Node 1 coordinates every group.
    fn coordinator(&self, version: i16) -> FindCoordinatorResponse {
        let (host, port) = (StrBytes::from_static_str("127.0.0.1"), self.nodes[&1].into());
        let (response, node) = (FindCoordinatorResponse::default(), BrokerId(1));
        if version < 4 {
            return response.with_node_id(node).with_host(host).with_port(port);
        }
        let coordinator = Coordinator::default().with_node_id(node).with_host(host);
        response.with_coordinators(vec![coordinator.with_port(port)])
    }

    fn metadata(&self) -> MetadataResponse {
        let nodes = self.nodes.iter().map(|(id, port)| {
            MetadataResponseBroker::default()
                .with_node_id(BrokerId(*id))
                .with_host(StrBytes::from_static_str("127.0.0.1"))
                .with_port((*port).into())
        });
        let partitions = (0..).zip(&self.leaders).map(|(index, leader)| {
            MetadataResponsePartition::default()
                .with_partition_index(index)
                .with_leader_id(BrokerId(*leader))
        });
        let topic = MetadataResponseTopic::default()
            .with_name(Some(name("t")))
            .with_partitions(partitions.collect());
        MetadataResponse::default().with_brokers(nodes.collect()).with_topics(vec![topic])
    }

    fn produce(&mut self, request: ProduceRequest) -> ProduceResponse {
        let parts = request.topic_data.into_iter().flat_map(|topic| topic.partition_data);
        let results = parts.map(|part| {
            let error = self.append(part.index, part.records.unwrap().to_vec());
            let response = PartitionProduceResponse::default().with_index(part.index);
            response.with_error_code(error.code())
        });
        let results = results.collect();
        let topic =
            TopicProduceResponse::default().with_name(name("t")).with_partition_responses(results);
        ProduceResponse::default().with_responses(vec![topic])
    }

    /// Appends the batch unless its sequence number shows a duplicate or a gap.
    fn append(&mut self, partition: i32, mut batch: Vec<u8>) -> ErrorCode {
        let end = self.end(partition);
        let log = &mut self.logs[partition as usize];
        let new = BatchHeader::parse(&batch).unwrap();
        let last = log.last().map(|last| BatchHeader::parse(last).unwrap());
        match last.filter(|last| last.producer_id == new.producer_id) {
            Some(last) if last.base_sequence == new.base_sequence => return ErrorCode::None,
            Some(last) if last.last_sequence() + 1 != new.base_sequence => {
                return ErrorCode::OutOfOrderSequenceNumber;
            }
            _ => {}
        }
        record::stamp(&mut batch, end, 0);
        log.push(batch.into());
        ErrorCode::None
    }

    fn end(&self, partition: i32) -> i64 {
        let last = self.logs[partition as usize].last();
        last.map_or(0, |batch| BatchHeader::parse(batch).unwrap().next_offset())
    }

    fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        let requested = request.topics.iter().flat_map(|topic| &topic.partitions);
        let found = requested.map(|requested| {
            let end =
                if requested.timestamp == LATEST { self.end(requested.partition_index) } else { 0 };
            ListOffsetsPartitionResponse::default()
                .with_partition_index(requested.partition_index)
                .with_offset(end)
        });
        let topic = ListOffsetsTopicResponse::default()
            .with_name(name("t"))
            .with_partitions(found.collect());
        ListOffsetsResponse::default().with_topics(vec![topic])
    }

    /// One batch of each partition at a time.
    fn fetch(&self, request: FetchRequest) -> FetchResponse {
        let requested = request.topics.iter().flat_map(|topic| &topic.partitions);
        let found = requested.map(|requested| {
            let mut log = self.logs[requested.partition as usize].iter();
            let batch = log.find(|batch| {
                BatchHeader::parse(batch).unwrap().next_offset() > requested.fetch_offset
            });
            PartitionData::default()
                .with_partition_index(requested.partition)
                .with_records(batch.cloned())
        });
        let topic = FetchableTopicResponse::default()
            .with_topic(name("t"))
            .with_partitions(found.collect());
        FetchResponse::default().with_responses(vec![topic])
    }
}
