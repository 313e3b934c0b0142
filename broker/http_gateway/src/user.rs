//! An authenticated user of the gateway. A stream or a consumer keeps it beyond its request.

use std::sync::Arc;
use std::time::Duration;

use http_server::{Caller, LoginError, Reservation};
use metadata::{Image, NodeId, Topic};
use protocol::ApiRequest;
use security::{Operation, Resource};

use crate::call::{Gateway, NAME};
use crate::error::{GatewayError, Result};
use crate::kafka;
use crate::memory::Access;

/// Includes the wait of a fetch.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct User {
    pub gateway: Arc<Gateway>,
    pub caller: Caller,
}

impl User {
    pub fn name(&self) -> &str {
        self.caller.identity.principal.as_str()
    }

    pub fn is_logged_in(&self) -> bool {
        self.gateway.broker.is_current(&self.caller)
    }

    /// The whole metadata. The handler checks ACLs for what it shows of it.
    pub fn image(&self) -> Result<Arc<Image>> {
        Ok(self.gateway.broker.image().ok_or(LoginError::NotReady)?)
    }

    /// Audits a denial.
    pub fn authorize(&self, operation: Operation, resource: Resource<'_>) -> Result<()> {
        Ok(self.gateway.broker.authorize(&self.caller, NAME, operation, resource)?)
    }

    pub fn may_read(&self, topic: &str) -> bool {
        self.gateway.broker.allows(&self.caller, Operation::Read, Resource::topic(topic))
    }

    /// Like [`User::may_read`], and audits a denial.
    pub fn authorize_read(&self, topic: &str) -> Result<()> {
        self.authorize(Operation::Read, Resource::topic(topic))
    }

    /// The topic, if it exists and the user may read it.
    pub fn readable(&self, name: &str) -> Result<Arc<Topic>> {
        self.authorize_read(name)?;
        self.image()?.topic(name).cloned().ok_or_else(|| GatewayError::NoTopic(name.to_owned()))
    }

    /// An empty reservation in this user's name.
    pub fn reservation(&self, access: Access<'_>) -> Arc<Reservation> {
        self.gateway.memory.reservation(&self.caller, access)
    }

    /// Whether the node is stopping. A request without an end of its own must end then.
    pub fn is_draining(&self) -> bool {
        !self.gateway.broker.node().accepts_http()
    }

    /// Counts and logs an error that the status of its response does not show.
    pub fn record_rejection(&self, topic: &str, error: &GatewayError) {
        let Gateway { broker, rejections, .. } = &*self.gateway;
        rejections.record(broker.image(), topic, Some(self.caller.peer), error);
    }

    /// Counts the bad items that a request has skipped, and logs the `first` error.
    pub fn record_skipped(&self, topic: &str, items: usize, first: &GatewayError) {
        let (Gateway { broker, rejections, .. }, peer) = (&*self.gateway, Some(self.caller.peer));
        rejections.record_as(("skipped", items), broker.image(), topic, peer, first);
    }

    /// Sends `request` once. Returns the response and its throttle time.
    pub async fn call<T: ApiRequest>(
        &self,
        node: NodeId,
        version: i16,
        request: &T,
    ) -> Result<(T::Response, Duration)> {
        let sent = kafka::call(&self.gateway.broker, &self.caller, node, version, request);
        kafka::within(RESPONSE_TIMEOUT, node, sent).await
    }
}
