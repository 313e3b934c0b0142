//! One queue per drive, which keeps small commits fast beside all other work on that drive.
//!
//! A synced write waits for every byte that the drive has accepted before it. So reads that miss the
//! page cache, bulk writes, syncs and truncations wait here instead, and go to the drive in pieces.
//! WAL writes never wait: their latency sets the size of the pieces. The model is Seastar's I/O
//! scheduler, with feedback in place of calibration.
//!
//! | file | job |
//! |---|---|
//! | `class.rs` | the classes of work, and how an operation gets one |
//! | `budget.rs` | how many bytes may be in flight |
//! | `floors.rs` | how long a commit takes on the idle drive |
//! | `throughput.rs` | how fast the drive completes other work |
//! | `scheduler.rs` | which waiting operation is next |
//! | `drive_queue.rs` | the lock around them, which all shards share |
//! | `transfer.rs` | one operation, from its first piece to its last |

mod budget;
mod class;
mod drive_queue;
mod floors;
mod scheduler;
mod throughput;
mod transfer;

pub use budget::SmallCommit;
pub use class::IoClass;
pub(crate) use drive_queue::DriveQueue;
pub use drive_queue::{DriveProgress, DriveStats, DriveWatch, drive_progress, drive_stats};
pub use scheduler::ClassStats;
pub(crate) use transfer::{BULK_BYTES_MIN, Transfer};
