//! The topics of one Metadata response, as bytes.
//!
//! Large topics and the list of all topics come from the shard's cache (`metadata_cache.rs`), and
//! are attached without a copy. Access is checked for each request, topic by topic. A list that
//! needs much memory of its own takes a listing's slot, and a short one never waits.

use std::ops::Range;
use std::rc::Rc;
use std::sync::Arc;

use bytes::Bytes;
use metadata::{ClientListener, Image, NodeId, Topic};
use protocol::metadata_response::{OPERATIONS_OMITTED, PartitionEntry, TopicHead, TopicWriter};
use protocol::{ErrorCode, Uuid};
use runtime::task::yield_if_slice_used;
use security::{Operation, OperationSet, Resource, ResourceType};

use super::topic::TopicRef;
use super::{AuthorizedTopic, MetadataView, PartitionState, RequestContext};
use crate::metadata_cache::{EncodedTopic, EncodedTopics, Key};
use crate::rejections::Rejections;
use crate::response_memory::CHARGED_BYTES_MIN;

/// LISTENER_NOT_FOUND is known from this version on.
const LISTENER_NOT_FOUND_FROM: i16 = 6;
/// A topic with fewer partitions is encoded for each request that names it.
const CACHED_PARTITIONS_MIN: usize = 32;
/// Fewer cached bytes are copied, which is cheaper than another segment to write.
const ATTACHED_BYTES_MIN: usize = 768;

/// A list under construction.
pub struct TopicList<'a> {
    ctx: &'a RequestContext,
    encoder: Encoder<'a>,
    with_operations: bool,
    segments: Vec<Bytes>,
    /// The bytes after `segments`.
    out: Vec<u8>,
    /// The bytes in `segments` that are not shared with the cache.
    copied_bytes: usize,
    count: usize,
    /// Each error code in the list, with the first topic that has it.
    errors: Vec<(ErrorCode, String)>,
}

impl<'a> TopicList<'a> {
    /// An empty list, which reports the client's authorized operations if `with_operations`.
    pub fn new(ctx: &'a RequestContext, with_operations: bool) -> TopicList<'a> {
        let writer = TopicWriter { version: ctx.version() };
        TopicList {
            ctx,
            encoder: Encoder { writer, listener: ctx.client_listener() },
            with_operations,
            segments: Vec::new(),
            out: Vec::new(),
            copied_bytes: 0,
            count: 0,
            errors: Vec::new(),
        }
    }

    /// Adds every topic that the client may describe. Returns the view that they are from.
    pub async fn push_all(&mut self) -> MetadataView<'a> {
        let (ctx, encoder, usual) = (self.ctx, self.encoder, self.operations(OperationSet::ALL));
        // A request that waited later on would keep the list of an old image in memory.
        ctx.wait_for_unsent_responses().await;
        // Requests that waited together share one result, even if the image keeps changing.
        let version_min = ctx.shard.image().version;
        let encode = async || {
            let image = ctx.shard.image();
            encoder.encode(&image, image.visible_topics().map(|topic| &**topic), usual).await
        };
        let (cache, is_usable) =
            (&ctx.shard.metadata_cache, |it: &Image| it.version >= version_min);
        let all = cache.get(&ctx.shard.node, self.key(None), is_usable, encode).await;
        if ctx.config().access.authorizer.is_none() && !all.has_errors {
            self.count += all.topics.len();
            self.attach(&all.bytes, 0..all.bytes.len());
        } else {
            self.push_visible(&all).await;
        }
        MetadataView::of(ctx, all.image.clone())
    }

    async fn push_visible(&mut self, all: &EncodedTopics) {
        let (writer, usual) = (self.encoder.writer, self.operations(OperationSet::ALL));
        let mut run = 0..0;
        for (topic, &EncodedTopic { end, error }) in all.image.visible_topics().zip(&all.topics) {
            yield_if_slice_used().await;
            self.reserve_if_large().await;
            let permitted = self.ctx.permitted(&all.image, Resource::topic(&topic.name));
            if !permitted.contains(Operation::Describe) {
                self.attach(&all.bytes, std::mem::replace(&mut run, end..end));
                continue;
            }
            self.added(&topic.name, error);
            run.end = end;
            let operations = self.operations(permitted);
            if operations != usual {
                self.attach(&all.bytes, run.start..end - writer.tail_len());
                writer.tail(&mut self.out, operations);
                run = end..end;
            }
        }
        self.attach(&all.bytes, run);
    }

    /// Adds a topic of `view`.
    pub async fn push(&mut self, view: &MetadataView<'_>, topic: AuthorizedTopic<'_>) {
        let (ctx, encoder) = (self.ctx, self.encoder);
        let error = if topic.partitions.len() < CACHED_PARTITIONS_MIN {
            encoder.topic(&mut self.out, *topic).await
        } else {
            let key = Key { authorized_operations: OPERATIONS_OMITTED, ..self.key(Some(&topic)) };
            let encode =
                async || encoder.encode(&view.image, [topic.topic], OPERATIONS_OMITTED).await;
            let is_usable = |image: &Image| image.version == view.image.version;
            let cached =
                ctx.shard.metadata_cache.get(&ctx.shard.node, key, is_usable, encode).await;
            self.attach(&cached.bytes, 0..cached.bytes.len() - encoder.writer.tail_len());
            cached.topics[0].error
        };
        self.end_topic(Some(&topic.name), error);
        self.reserve_if_large().await;
    }

    async fn reserve_if_large(&self) {
        if self.copied_bytes + self.out.len() > CHARGED_BYTES_MIN {
            self.ctx.reserve_listing().await;
        }
    }

    /// Adds a topic that cannot be described.
    pub fn push_error(
        &mut self,
        error: ErrorCode,
        name: Option<&str>,
        id: Uuid,
        is_internal: bool,
    ) {
        let head = TopicHead { error, name, id, is_internal, partition_count: 0 };
        self.encoder.writer.head(&mut self.out, head);
        self.end_topic(name, error);
    }

    /// Reports the errors in the list. Returns the number of topics, and their bytes once the shard
    /// has room to send them.
    pub async fn finish(mut self) -> (usize, Vec<Bytes>) {
        let mut rejections = Rejections::of(self.ctx);
        for (error, name) in &self.errors {
            rejections.note(*error, || (name.clone(), String::new()));
        }
        self.segments.push(self.out.into());
        if self.segments.iter().map(Bytes::len).sum::<usize>() > CHARGED_BYTES_MIN {
            self.ctx.wait_for_unsent_responses().await;
        }
        (self.count, self.segments)
    }

    fn end_topic(&mut self, name: Option<&str>, error: ErrorCode) {
        // Operations are also reported for a nonexistent topic.
        let operations = match name {
            Some(name) if self.with_operations && error != ErrorCode::TopicAuthorizationFailed => {
                self.ctx.authorized_operations(Resource::topic(name))
            }
            _ => OPERATIONS_OMITTED,
        };
        self.encoder.writer.tail(&mut self.out, operations);
        self.added(name.unwrap_or_default(), error);
    }

    fn added(&mut self, name: &str, error: ErrorCode) {
        self.count += 1;
        if error.is_error() && self.errors.iter().all(|(known, _)| *known != error) {
            self.errors.push((error, name.to_owned()));
        }
    }

    fn operations(&self, permitted: OperationSet) -> i32 {
        match self.with_operations {
            true => permitted.intersection(ResourceType::Topic.operations()).bits(),
            false => OPERATIONS_OMITTED,
        }
    }

    fn key(&self, topic: Option<&Topic>) -> Key {
        Key {
            topic: topic.map(|topic| topic.id),
            version: self.encoder.writer.version,
            authorized_operations: self.operations(OperationSet::ALL),
            listener: Rc::clone(&self.ctx.connection.listener),
            shows_shards: self.encoder.listener.shows_shards,
        }
    }

    fn attach(&mut self, bytes: &Bytes, range: Range<usize>) {
        if range.len() < ATTACHED_BYTES_MIN {
            return self.out.extend_from_slice(&bytes[range]);
        }
        if !self.out.is_empty() {
            self.copied_bytes += self.out.len();
            self.segments.push(std::mem::take(&mut self.out).into());
        }
        self.segments.push(bytes.slice(range));
    }
}

/// Encodes topics as seen from one listener.
#[derive(Clone, Copy)]
struct Encoder<'a> {
    writer: TopicWriter,
    listener: ClientListener<'a>,
}

impl Encoder<'_> {
    async fn encode<'t>(
        self,
        image: &'t Arc<Image>,
        topics: impl IntoIterator<Item = &'t Topic>,
        operations: i32,
    ) -> EncodedTopics {
        let (mut out, mut encoded, mut has_errors) = (Vec::new(), Vec::new(), false);
        for topic in topics {
            let error = self.topic(&mut out, TopicRef { image, topic }).await;
            self.writer.tail(&mut out, operations);
            encoded.push(EncodedTopic { end: out.len(), error });
            has_errors |= error.is_error();
        }
        out.shrink_to_fit();
        EncodedTopics { image: image.clone(), bytes: out.into(), topics: encoded, has_errors }
    }

    /// Writes a topic without its tail. Returns the first error of its partitions.
    async fn topic(self, out: &mut Vec<u8>, topic: TopicRef<'_>) -> ErrorCode {
        let (id, partition_count) = (Uuid::from_bytes(topic.id.0), topic.partitions.len());
        let (name, is_internal) = (Some(&*topic.name), topic.internal);
        let mut first_error = ErrorCode::None;
        self.writer
            .head(out, TopicHead { error: first_error, name, id, is_internal, partition_count });
        for index in 0..partition_count as i32 {
            yield_if_slice_used().await;
            let mut state = topic.partition_state(index).unwrap_or_else(|| without_replicas(index));
            let error = self.leader_error(topic, &state);
            topic.name_brokers(&mut state, self.listener);
            let leader_id = state.leader.filter(|_| !error.is_error()).map_or(-1, |it| it.0);
            let [replicas, in_sync, offline] =
                [&*state.replicas, &*state.in_sync, &*state.offline].map(node_ids);
            let leader_epoch = state.leader_epoch;
            let partition = PartitionEntry {
                error,
                index,
                leader_id,
                leader_epoch,
                replicas,
                in_sync,
                offline,
            };
            self.writer.partition(out, partition);
            if !first_error.is_error() {
                first_error = error;
            }
        }
        first_error
    }

    fn leader_error(self, topic: TopicRef<'_>, state: &PartitionState) -> ErrorCode {
        match state.leader {
            Some(leader) if topic.is_reachable(leader, self.listener) => ErrorCode::None,
            Some(_) if self.writer.version >= LISTENER_NOT_FOUND_FROM => {
                ErrorCode::ListenerNotFound
            }
            _ => ErrorCode::LeaderNotAvailable,
        }
    }
}

/// Stands in for a partition whose Raft group is unknown, since the count is already written.
fn without_replicas(index: i32) -> PartitionState {
    let (replicas, in_sync, offline) = Default::default();
    PartitionState { index, leader: None, leader_epoch: -1, replicas, in_sync, offline }
}

fn node_ids(nodes: &[NodeId]) -> impl ExactSizeIterator<Item = i32> {
    nodes.iter().map(|node| node.0)
}

/// The response for every topic of `image`, decoded again.
#[cfg(test)]
pub(crate) fn decoded_topics(
    image: Image,
    listener: &'static str,
    version: i16,
) -> protocol::messages::MetadataResponse {
    use protocol::ApiResponse;

    let listener = ClientListener::named(listener);
    let encoder = Encoder { writer: TopicWriter { version }, listener };
    let all = runtime::block_on(async move {
        let image = Arc::new(image);
        let all = encoder.encode(&image, image.topics().map(|it| &**it), OPERATIONS_OMITTED).await;
        (all.topics.len(), all.bytes)
    });
    let header = protocol::RequestHeader {
        api_key: 3,
        api_version: version,
        correlation_id: 0,
        client_id: None,
    };
    let frame = protocol::metadata_response::frame_with_topics(
        &header,
        &<_>::default(),
        all.0,
        vec![all.1],
    );
    let frame = Bytes::from(frame.expect("a known version").concat());
    let body = frame.slice(8 + usize::from(header.is_flexible())..);
    let response = protocol::messages::MetadataResponse::decode_body(body, version).expect("valid");
    assert_eq!(protocol::encode_response(&header, &response).expect("valid"), frame);
    response
}
