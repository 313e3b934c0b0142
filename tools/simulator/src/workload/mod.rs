//! The workloads of both worlds, a single node and a cluster.
//!
//! They reach the nodes through [`Requester`], which each world implements. A world decides which
//! operations its clients draw, and adds the checks that only it can make.

mod batches;
mod fetch_session;
mod fetched;
mod owners;
mod requester;
mod sender;
pub mod topics;

#[cfg(test)]
pub use batches::of_size;
pub use batches::{build, build_keyed, read_one, send_once};
pub use fetch_session::{FetchSession, Positions};
pub use fetched::{RecordReader, list_log_start, observe_log_start, resume_at};
pub use owners::Owners;
pub use requester::Requester;
pub use sender::{Batch, Exchange, ProduceClient, Sender, read_results, send_request};
