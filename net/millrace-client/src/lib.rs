//! A Kafka client that your own thread polls, for programs that count microseconds.
//!
//! It has no background thread, no lock and no queue between threads. A record is encoded straight
//! into its outgoing batch, and read as slices of the receive buffer. Once its buffers have grown,
//! producing and fetching allocate nothing, unless TLS, compression or transactions are in use. It
//! works with Millrace, and with Apache Kafka 4.
//!
//! - [`Client`] has a [`Producer`] and a [`Consumer`], on TCP or Unix sockets.
//! - `AsyncClient` is the same for tokio, with the feature `tokio`.
//! - [`Session`] is the core without I/O, for other transports and for simulations.
//!
//! # Produce
//!
//! ```no_run
//! use std::time::Duration;
//! use millrace_client::{Client, Options, Outcome, ProducerRecord};
//!
//! let mut client = Client::new(Options::new("127.0.0.1:9092"))?;
//! let orders = client.open_topic("orders", Duration::from_secs(10))?;
//! client.producer().send(ProducerRecord::to(orders).key(b"ACME").value(b"buy 100").token(1))?;
//! let delivery = loop {
//!     client.poll()?;
//!     if let Some(delivery) = client.producer().next_delivery() {
//!         break delivery;
//!     }
//! };
//! match delivery.outcome {
//!     Outcome::Written { offset, .. } => println!("order {} is at {offset:?}", delivery.token),
//!     Outcome::NotWritten(error) => println!("safe to send again: {error}"),
//!     Outcome::Unknown(error) => println!("read the topic before sending again: {error}"),
//! }
//! # Ok::<(), millrace_client::Error>(())
//! ```
//!
//! # Consume in a group
//!
//! ```no_run
//! use std::time::Duration;
//! use millrace_client::{Client, Event, Options};
//!
//! let mut options = Options::new("unix:/run/millrace/client.sock");
//! options.group_id = Some("risk".into());
//! let mut client = Client::new(options)?;
//! let fills = client.topic("fills")?;
//! client.consumer().subscribe(&[fills])?;
//! loop {
//!     client.wait(Duration::from_secs(1))?;
//!     let mut has_read = false;
//!     while let Some(record) = client.consumer().next_record()? {
//!         println!("{}: {:?}", record.offset, record.value);
//!         has_read = true;
//!     }
//!     if has_read {
//!         client.consumer().commit()?;
//!     }
//!     while let Some(event) = client.next_event() {
//!         if let Event::OffsetsCommitted { result: Err(error), .. } = event {
//!             eprintln!("{error}");
//!         }
//!     }
//! }
//! # Ok::<(), millrace_client::Error>(())
//! ```
//!
//! # Read, process and write exactly once
//!
//! ```no_run
//! use std::time::Duration;
//! use millrace_client::{Client, OffsetReset, Options, ProducerRecord};
//!
//! let mut options = Options::new("127.0.0.1:9092");
//! options.group_id = Some("matcher".into());
//! options.transactional_id = Some("matcher-1".into());
//! options.offset_reset = OffsetReset::Earliest;
//! let mut client = Client::new(options)?;
//! let fills = client.open_topic("fills", Duration::from_secs(10))?;
//! let orders = client.topic("orders")?;
//! client.consumer().subscribe(&[orders])?;
//! loop {
//!     client.wait(Duration::from_secs(1))?;
//!     while client.producer().next_delivery().is_some() {}
//!     while let Some(event) = client.next_event() {
//!         println!("{event:?}");
//!     }
//!     let (mut producer, mut consumer) = client.split();
//!     producer.transact(&mut consumer, 1000, |order, producer| {
//!         producer.send(ProducerRecord::to(fills).value(order.value.unwrap_or_default())).map(drop)
//!     })?;
//! }
//! # Ok::<(), millrace_client::Error>(())
//! ```

#![forbid(unsafe_code)]
#![warn(missing_docs)]

mod address;
mod clock;
mod consumer;
mod context;
mod driver;
mod error;
mod event;
mod login;
mod metadata;
mod network;
mod options;
mod producer;
mod readiness;
mod session;
#[doc(hidden)]
pub mod setup;
mod statistics;
mod wire;

pub use address::Address;
pub use consumer::{Consumer, ConsumerRecord, GroupOffsets, Start};
#[cfg(feature = "tokio")]
pub use driver::AsyncClient;
#[cfg(feature = "tls")]
pub use driver::Tls;
pub use driver::{Client, Transport, Waker};
pub use error::{Error, ErrorClass, ErrorCode};
pub use event::{Event, RequestId};
pub use login::Sasl;
pub use metadata::{Cluster, Topic, TopicPartition};
pub use network::{Action, ConnectionId};
pub use options::{Compression, Isolation, OffsetReset, Options};
pub use producer::{Delivery, Outcome, Partitioner, Producer, ProducerRecord};
pub use session::{Io, Session};
pub use statistics::Statistics;
