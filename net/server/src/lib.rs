//! The client-facing server of one shard: accepts connections, splits frames, pipelines requests
//! and responds in order, within bounded memory. Requests and responses are bytes with a header;
//! the crate knows nothing of partitions, topics or groups.
//!
//! Bind a [`Server`], start it with a [`Service`], and stop it. The sans-I/O parts (`frame`,
//! `read_buffer`, `request_queue`, `responses`, `byte_budget`, `deadlines`, `accept_rate`,
//! `connection_limits`) have unit tests; `connection` drives them on a socket. On a listener with an
//! [`Authenticator`], `login_gate` runs TLS and SASL before the service sees a request. A service
//! can have a connection moved to the server of another shard ([`ShardAffinity`]).
//!
//! Source: Kafka's `SocketServer`, `Processor`, `Selector` and `ConnectionQuotas`.

mod accept_rate;
mod acceptor;
mod account;
mod activity;
mod authenticator;
mod byte_budget;
mod close_reason;
mod connection;
mod connection_info;
mod connection_limits;
mod connection_rules;
mod counters;
mod deadlines;
mod frame;
mod identity;
pub mod in_process;
mod linger;
mod login_gate;
mod moving_connection;
mod options;
mod pending_logins;
mod read_buffer;
mod request_queue;
mod request_reader;
mod request_waker;
mod response_room;
mod responses;
mod sasl_session;
mod server;
mod service;
mod shard_affinity;
mod shard_state;
mod write_batch;

pub use account::MemoryPermit;
pub use activity::{Activity, RecentError, Traffic};
pub use authenticator::{Authenticator, LoginLimits};
pub use close_reason::CloseReason;
pub use connection_info::{ConnectionId, ConnectionInfo, Entrance};
pub use connection_limits::{ConnectionLimits, SharedMemoryPools};
pub use connection_rules::{
    CONNECTION_BYTES, ConnectionRules, OPERATOR_CONNECTIONS, Rejection, TLS_CONNECTION_BYTES,
};
pub use counters::{Count, Counters};
pub use frame::{FrameError, FrameSplitter};
pub use identity::Identity;
pub use moving_connection::MovingConnection;
pub use options::{Listener, Options};
pub use response_room::{ReadPace, ResponseRoom};
pub use server::{BindError, RunningServer, Server};
pub use service::{Pipelining, Reply, Request, Service};
pub use shard_affinity::ShardAffinity;
