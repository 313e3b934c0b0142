//! The size and free space of a node's data volume.

use crate::connection::Connection;
use crate::error::ClientError;
use protocol::messages::DescribeLogDirsRequest;

/// The volume of one log directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskSpace {
    pub total_bytes: u64,
    pub usable_bytes: u64,
}

impl Connection {
    /// One entry for each log directory of this node whose volume reports its size.
    pub fn disk_space(&mut self) -> Result<Vec<DiskSpace>, ClientError> {
        let response =
            self.call(&DescribeLogDirsRequest::default().with_topics(Some(Vec::new())))?;
        let known = response.results.iter().filter_map(|dir| {
            let total_bytes = dir.total_bytes.try_into().ok()?;
            Some(DiskSpace { total_bytes, usable_bytes: dir.usable_bytes.try_into().ok()? })
        });
        Ok(known.collect())
    }
}
