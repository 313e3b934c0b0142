//! Why another node rejects a starting one, with the messages for the operator.

use config::NodeConfig;
use metadata::NodeId;
use rpc::{CallError, CallFailure, Rejection};

use crate::messages::{ID_IN_USE, JOIN_REJECTED};

/// A rejection that a prompt retry does not overcome.
pub(crate) enum JoinRejection {
    /// The two nodes belong to different clusters.
    Foreign(String),
    /// This node cannot be part of the cluster.
    Permanent(String),
    /// The id belongs to another directory, which a recovery may yet give up.
    IdInUse(String),
    /// This directory is barred, so most nodes that it knows may be gone.
    Expelled(String),
}

impl JoinRejection {
    /// Classifies the response of the node `who`. `None` is a transient failure.
    pub fn check<T>(
        config: &NodeConfig,
        who: &str,
        response: Result<T, CallError>,
    ) -> Result<Option<T>, JoinRejection> {
        let rejected = match response {
            Ok(response) => return Ok(Some(response)),
            Err(CallError::Rejected(rejected)) => rejected,
            Err(CallError::Failed(CallFailure { code: JOIN_REJECTED, reason })) => {
                return Err(JoinRejection::Permanent(reason));
            }
            Err(CallError::Failed(CallFailure { code: ID_IN_USE, reason })) => {
                return Err(JoinRejection::IdInUse(reason));
            }
            Err(error) => {
                tracing::debug!(peer = who, %error, "no response from peer");
                return Ok(None);
            }
        };
        let (dir, me) = (config.data_dir.display(), config.node_id);
        match rejected {
            Rejection::ForeignCluster => Err(JoinRejection::Foreign(format!(
                "{dir} belongs to another cluster than {who}; name the voters of its own cluster, \
                 or keep this directory and use a new one"
            ))),
            Rejection::UsedNodeId => Err(JoinRejection::IdInUse(format!(
                "node.id={me} is used by a node with another data directory than {dir}"
            ))),
            Rejection::Expelled => {
                Err(JoinRejection::Expelled(metadata::expulsion_message(NodeId(me))))
            }
            // The server list includes this node.
            Rejection::OwnNodeId => Ok(None),
            other => {
                tracing::warn!(peer = who, "peer rejected the connection: {other}");
                Ok(None)
            }
        }
    }

    pub fn into_message(self) -> String {
        match self {
            JoinRejection::Foreign(message)
            | JoinRejection::Permanent(message)
            | JoinRejection::IdInUse(message)
            | JoinRejection::Expelled(message) => message,
        }
    }
}
