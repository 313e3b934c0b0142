//! A request's access to metrics and logs.

use std::cell::RefCell;

use context::{ApiMetrics, LogLevels};
use metadata::TopicId;

use super::{Authorized, RequestContext};
use crate::rejections::RejectionLimiter;

impl RequestContext {
    /// The request's row in the API table, the metrics of that row, and the limits of the log.
    pub(crate) fn rejection_state(&self) -> (usize, &ApiMetrics, &RefCell<RejectionLimiter>) {
        (self.row, &self.shard.api_metrics[self.row], &self.shard.rejections)
    }

    /// Names a partition for the log. The request has given its topic by name or by id.
    pub(crate) fn partition_name(&self, name: &str, id: TopicId, index: i32) -> String {
        match self.shard.image().topic_by_id(id) {
            Some(topic) => format!("{}-{index}", topic.name),
            None if name.is_empty() => format!("{id}-{index}"),
            None => format!("{name}-{index}"),
        }
    }

    /// The log levels of the process, if it has a log.
    pub(crate) fn log_levels<T>(&self, _checked: &Authorized<T>) -> Option<&'static LogLevels> {
        self.shard.node.setup.log_levels
    }

    /// Records a change that is not a change of metadata in the audit log.
    pub(crate) fn audit_change(&self, change: &str) {
        self.audit().changed(&change);
    }
}
