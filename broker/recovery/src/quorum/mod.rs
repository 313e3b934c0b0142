//! Rebuilds a metadata quorum that has lost its majority, while the surviving nodes run or start.
//!
//! Lives on: the metadata shard. `controller::lost_quorum` has the decisions.
//!
//! 1. **Request** (`requests.rs`): only a file in a survivor's data directory begins a rebuild.
//! 2. **Survey** (`survey.rs`): every survivor describes its metadata log, and tries the lost nodes.
//! 3. **Give up** (`rebuild.rs`): every survivor durably promises to reject the lost nodes. The old
//!    quorum can then never commit again with a survivor, so a second survey is final.
//! 4. **Restart**: one survivor takes the most complete metadata, adds the expulsions, stores it,
//!    and leads a new log as its only voter. The others are its learners, and get a snapshot.
//!
//! A rebuild that is interrupted at any point is completed by another. Data groups are untouched:
//! those with a majority keep serving, and the same request then recovers the others.

mod calls;
mod rebuild;
mod requests;
mod survey;

pub(crate) use rebuild::QuorumRebuilder;
pub(crate) use requests::RequestFiles;
pub use survey::QuorumSurveyor;
