//! Fetch, versions 4 to 18, without `kafka-protocol`. Requests are parsed in place; responses write
//! their fields to one buffer and attach the record bytes without copying.

mod request;
mod response;
mod versions;

pub use request::{
    FetchPartition, FetchPartitions, FetchRequestView, FetchTopic, FetchTopics, ForgottenTopic,
    ForgottenTopics,
};
pub use response::{
    AbortedTransaction, DivergingEpoch, FetchResponseWriter, FetchResult, PartitionData,
    SnapshotId, read_fetch_response,
};
