//! The load generator: agents, each with one connection, driven by one spinning thread.
//!
//! By default nothing here sleeps: the thread has a dedicated CPU, so a send happens within a
//! microsecond of its intended time and a response is seen as soon as it arrives. Latencies count
//! from the *intended* time, so a broker that stalls pays for every record that should have been
//! sent meanwhile (no coordinated omission).

mod backlog_reader;
mod batch_maker;
mod committer;
mod consumer;
mod deleter;
mod engine;
mod group_member;
mod open_loop;
mod payload;
mod probe;
mod recorder;
mod saturate;
mod share_consumer;
mod side_load;

pub use backlog_reader::BacklogReader;
pub use batch_maker::{BatchTemplate, ProducerIdentity};
pub use committer::Committer;
pub use consumer::Consumer;
pub use deleter::Deleter;
pub use engine::{Agent, Engine, Wait};
pub use group_member::{GroupMember, GroupProgress};
pub use open_loop::{OpenLoop, OpenLoopProducer};
pub use payload::Payload;
pub use probe::Probe;
pub use recorder::{Recorder, Window};
pub use saturate::{Saturate, SaturatingProducer};
pub use share_consumer::ShareConsumer;
pub use side_load::{NEVER_NS, SharedWindow, beside};
