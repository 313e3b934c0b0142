//! The settings of a client.

use std::time::Duration;

use crate::{Address, Error, Partitioner, Sasl};

/// The longest time that the protocol's 32 bits of milliseconds can express.
const DURATION_MAX: Duration = Duration::from_millis(i32::MAX as u64);
/// Keeps every size within the protocol's 32 bits.
const BYTES_MAX: usize = 1 << 30;

/// The settings of a client. Start with [`Options::new`], and assign the fields that you need.
///
/// ```
/// use millrace_client::{Isolation, Options};
///
/// let mut options = Options::new("broker-1:9092,broker-2:9092");
/// options.group_id = Some("risk".into());
/// options.isolation = Isolation::ReadCommitted;
/// ```
#[derive(Debug, Clone)]
#[non_exhaustive]
pub struct Options {
    /// [Addresses](Address) of some brokers, separated by commas. The client returns to them if it
    /// reaches no broker that it knows.
    pub bootstrap: String,
    /// The name in the brokers' logs and quotas. Default: `millrace-client`.
    pub client_id: String,
    /// Encrypts every TCP connection. Default: none.
    #[cfg(feature = "tls")]
    pub tls: Option<crate::Tls>,
    /// Logs in on every connection, except on a Unix socket that has no login. Default: none.
    pub sasl: Option<Sasl>,
    /// Whether connections to a Unix socket offer shared memory, on Linux. They use the socket
    /// if the broker declines, or if a proxy keeps the memory from arriving. Default: yes.
    pub shared_memory: bool,
    /// Whether naming a missing topic asks the broker to create it. Default: no.
    pub auto_create_topics: bool,

    /// A leader or coordinator whose response is this late is suspect: the client asks the other
    /// brokers for its successor, and keeps waiting for the response. After ten times as long, it
    /// replaces the connection if the broker responds on another. Default: 100 ms.
    pub suspect_after: Duration,
    /// A connection whose response is this late is closed. Default: 10 s.
    pub request_timeout: Duration,
    /// The pause before a retry. Reconnections double it up to a second. Default: 20 ms.
    pub retry_backoff: Duration,
    /// A larger response closes its connection. Default: 128 MiB.
    pub response_bytes_max: usize,
    /// Keeps a poll short: it reads about this much, and writes about this much. Raise it if you
    /// poll rarely. Default: 64 KiB.
    pub poll_bytes_max: usize,

    /// The producer stops retrying a record after this time. Default: 30 s.
    pub delivery_timeout: Duration,
    /// The limit for records that were sent and whose deliveries were not taken. Default: 32 MiB.
    pub send_buffer_bytes: usize,
    /// A batch takes no record that would make it larger, before compression. One that a broker
    /// rejects as too large is halved and sent again. Default: 256 KiB.
    pub batch_bytes_max: usize,
    /// The limit for one record's key, value and headers. Default: 1 MiB.
    pub record_bytes_max: usize,
    /// The codec of produced batches. Default: none.
    pub compression: Compression,
    /// How keys map to partitions. Default: as in Kafka's Java client.
    pub partitioner: Partitioner,
    /// Whether a failed record fails all later records of its partition, until
    /// [`Producer::resume`](crate::Producer::resume), so that the log has no gap. Default: no.
    pub stop_on_failure: bool,
    /// Makes the producer transactional, and fences earlier producers with this id. Default: none.
    pub transactional_id: Option<String>,
    /// A transactional client connects, but fences no producer and stays out of its group until
    /// [`Producer::take_over`](crate::Producer::take_over). Default: no.
    pub standby: bool,
    /// The broker aborts a transaction that is open for longer. Default: 60 s.
    pub transaction_timeout: Duration,

    /// The group for subscriptions and committed offsets. Default: none.
    pub group_id: Option<String>,
    /// Makes the member static: after it unsubscribes, its partitions wait one session timeout for
    /// a client with the same id. Default: none.
    pub group_instance_id: Option<String>,
    /// The time to give up revoked partitions before the group removes the member. Default: 5 min.
    pub rebalance_timeout: Duration,
    /// A member gives up its partitions if no heartbeat succeeds for this long, and for two
    /// heartbeat intervals. Match it to the brokers' `group.consumer.session.timeout.ms`. Default:
    /// 45 s.
    pub session_timeout: Duration,
    /// Whether records of open and aborted transactions are read. Default: automatic.
    pub isolation: Isolation,
    /// Where reading continues without a valid position. Default: at the end.
    pub offset_reset: OffsetReset,
    /// How long a broker holds a fetch while there are no records. It adds no latency to records,
    /// but a silent leader becomes suspect only after it. Default: 100 ms.
    pub fetch_wait: Duration,
    /// The size that one fetch asks for. A broker exceeds it for one larger batch. Default: 4 MiB.
    pub fetch_bytes_max: usize,
    /// No fetch is sent while this much is fetched and not read. Each paused partition can keep one
    /// fetch beyond it. Default: 16 MiB.
    pub receive_buffer_bytes: usize,
    /// A fetched batch that decompresses to more counts as corrupt. Default: 64 MiB.
    pub decompressed_bytes_max: usize,
}

/// The codec of produced batches. The consumer reads all of them.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Compression {
    /// No compression, and the lowest latency.
    #[default]
    None,
    /// gzip at its default level.
    Gzip,
    /// Snappy.
    Snappy,
    /// LZ4.
    Lz4,
    /// Zstandard at level 3.
    Zstd,
}

/// Which records of transactions a consumer reads.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum Isolation {
    /// All of them, as soon as they are written.
    ReadUncommitted,
    /// Only those of committed transactions.
    ReadCommitted,
    /// `ReadCommitted` for a standby, and for a client with a group id and a transactional id.
    /// Otherwise `ReadUncommitted`, as in Kafka.
    #[default]
    Automatic,
}

/// Where a consumer continues if its group has no offset, or its position is not in the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
#[non_exhaustive]
pub enum OffsetReset {
    /// At the first record.
    Earliest,
    /// After the last record.
    #[default]
    Latest,
    /// Nowhere: the partition stops with [`Error::Stopped`].
    Fail,
}

impl Options {
    /// The defaults, with the [bootstrap](Options::bootstrap) addresses.
    pub fn new(bootstrap: impl Into<String>) -> Options {
        Options {
            bootstrap: bootstrap.into(),
            client_id: "millrace-client".to_owned(),
            #[cfg(feature = "tls")]
            tls: None,
            sasl: None,
            shared_memory: true,
            auto_create_topics: false,
            suspect_after: Duration::from_millis(100),
            request_timeout: Duration::from_secs(10),
            retry_backoff: Duration::from_millis(20),
            response_bytes_max: 128 << 20,
            poll_bytes_max: 64 << 10,
            delivery_timeout: Duration::from_secs(30),
            send_buffer_bytes: 32 << 20,
            batch_bytes_max: 256 << 10,
            record_bytes_max: 1 << 20,
            compression: Compression::None,
            partitioner: Partitioner::Murmur2,
            stop_on_failure: false,
            transactional_id: None,
            standby: false,
            transaction_timeout: Duration::from_secs(60),
            group_id: None,
            group_instance_id: None,
            rebalance_timeout: Duration::from_secs(300),
            session_timeout: Duration::from_secs(45),
            isolation: Isolation::Automatic,
            offset_reset: OffsetReset::Latest,
            fetch_wait: Duration::from_millis(100),
            fetch_bytes_max: 4 << 20,
            receive_buffer_bytes: 16 << 20,
            decompressed_bytes_max: 64 << 20,
        }
    }

    pub(crate) fn reads_committed(&self) -> bool {
        match self.isolation {
            Isolation::ReadUncommitted => false,
            Isolation::ReadCommitted => true,
            Isolation::Automatic => {
                self.standby || (self.transactional_id.is_some() && self.group_id.is_some())
            }
        }
    }

    /// Checks all options, and returns the bootstrap addresses.
    pub(crate) fn validate(&self) -> Result<Vec<Address>, Error> {
        for (name, duration) in [
            ("suspect_after", self.suspect_after),
            ("request_timeout", self.request_timeout),
            ("retry_backoff", self.retry_backoff),
            ("delivery_timeout", self.delivery_timeout),
            ("transaction_timeout", self.transaction_timeout),
            ("rebalance_timeout", self.rebalance_timeout),
            ("session_timeout", self.session_timeout),
            ("fetch_wait", self.fetch_wait),
        ] {
            if !(Duration::from_millis(1)..=DURATION_MAX).contains(&duration) {
                return Err(Error::invalid(name, "must be between 1 ms and 24 days"));
            }
        }
        for (name, bytes) in [
            ("response_bytes_max", self.response_bytes_max),
            ("poll_bytes_max", self.poll_bytes_max),
            ("send_buffer_bytes", self.send_buffer_bytes),
            ("batch_bytes_max", self.batch_bytes_max),
            ("record_bytes_max", self.record_bytes_max),
            ("fetch_bytes_max", self.fetch_bytes_max),
            ("receive_buffer_bytes", self.receive_buffer_bytes),
            ("decompressed_bytes_max", self.decompressed_bytes_max),
        ] {
            if !(1..=BYTES_MAX).contains(&bytes) {
                return Err(Error::invalid(name, "must be between 1 byte and 1 GiB"));
            }
        }
        if self.fetch_bytes_max > self.response_bytes_max / 2 {
            return Err(Error::invalid("fetch_bytes_max", "exceeds half of response_bytes_max"));
        }
        for (name, id) in [
            ("client_id", Some(&self.client_id)),
            ("transactional_id", self.transactional_id.as_ref()),
            ("group_id", self.group_id.as_ref()),
            ("group_instance_id", self.group_instance_id.as_ref()),
        ] {
            if id.is_some_and(|id| !(1..=protocol::wire::STRING_BYTES_MAX).contains(&id.len())) {
                return Err(Error::invalid(name, "must have 1 to 32,767 bytes"));
            }
        }
        if self.standby && self.transactional_id.is_none() {
            return Err(Error::invalid("standby", "it needs the option transactional_id"));
        }
        self.sasl.iter().try_for_each(Sasl::validate)?;
        self.bootstrap.split(',').map(|address| address.trim().parse()).collect()
    }
}

/// A validated duration as the protocol writes it.
pub(crate) fn millis(duration: Duration) -> i32 {
    duration.as_millis() as i32
}
