//! What scenarios are built from: topics and timed runs on running nodes, and the usual loads.

mod meter;
mod paced;
mod reads;
pub mod run_topics;
mod saturation;
mod session;
mod settings;
mod sizes;
mod stalls;
mod warm_up;

pub use meter::Meter;
pub use paced::{Paced, STEADY};
pub use reads::{add_readers, evict, read_once};
pub use saturation::{BIG_BATCHES, DEFAULT_BATCHES, Ingest, SMALL_RECORDS, WAL_BATCHES};
pub use session::Stage;
pub use settings::Settings;
pub use sizes::for_each_size;
pub use stalls::{STALLS, observe};
pub use warm_up::{on_clean_stage, rest, warm_up};
