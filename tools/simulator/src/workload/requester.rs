//! How a workload's requests reach the nodes.

use crate::shared::{RETRY_PAUSE, RunState, TopicPartition};
use crate::wire::Lost;
use protocol::messages::InitProducerIdRequest;
use protocol::{ApiRequest, ErrorCode};
use runtime::time::sleep;
use std::rc::Rc;

/// A client of a single node or of a cluster.
pub trait Requester {
    /// Whether there is one node, whose responses are therefore never those of a deposed leader.
    const IS_STANDALONE: bool;

    fn state(&self) -> Rc<RunState>;

    /// Whether retention may delete records of a partition.
    fn is_retained(&self, at: &TopicPartition) -> bool;

    /// Retries until a node responds.
    async fn send_to_any<R: ApiRequest>(&mut self, request: &R) -> R::Response;

    /// Sends a request once.
    async fn send_to_leader<R: ApiRequest>(
        &mut self,
        at: &TopicPartition,
        request: &R,
    ) -> Result<R::Response, Lost>;

    /// Drops what a failed request may have shown to be unusable: a `lost` connection, or the cached
    /// leaders.
    async fn reset(&mut self, lost: bool);

    /// Notes a retriable error, after which the request may still be executed.
    fn note_inconclusive(&mut self) {}

    /// Prepares the retry of a request to a leader. A single node's client that has just waited for
    /// a new connection does not pause again.
    async fn before_retry(&mut self, lost: bool) {
        self.reset(lost).await;
        if !(lost && Self::IS_STANDALONE) {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Retries a request on any node until it succeeds or fails with a non-retriable error.
    async fn until<R: ApiRequest>(
        &mut self,
        request: &R,
        code: impl Fn(&R::Response) -> i16,
    ) -> Result<R::Response, Option<ErrorCode>> {
        loop {
            let response = self.send_to_any(request).await;
            match ErrorCode::from_code(code(&response)) {
                Some(ErrorCode::None) => return Ok(response),
                Some(error) if error.is_retriable() => {
                    self.note_inconclusive();
                    sleep(RETRY_PAUSE).await;
                }
                error => return Err(error),
            }
        }
    }

    async fn producer_id(&mut self) -> i64 {
        let request = InitProducerIdRequest::default()
            .with_transactional_id(None)
            .with_producer_id((-1).into())
            .with_producer_epoch(-1)
            .with_transaction_timeout_ms(60_000);
        loop {
            let response = self.send_to_any(&request).await;
            if response.error_code == 0 {
                return response.producer_id.0;
            }
            self.state().mark("a producer id request failed");
            sleep(RETRY_PAUSE).await;
        }
    }
}
