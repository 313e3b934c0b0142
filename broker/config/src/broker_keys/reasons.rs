//! Why a Kafka key has no effect or is rejected: one sentence each, shown in the startup log and by
//! DescribeConfigs.

pub const THREADS: &str = "a Millrace node runs one thread per core (millrace.shards); there is \
                           no such thread pool or queue to size";
pub const REQUEST_BUDGET: &str = "requests in flight are bounded per shard by \
                                  millrace.request.memory.bytes";
pub const PURGATORY: &str = "delayed requests wait at their partitions and leave nothing to purge";
pub const TIERED: &str =
    "tiered storage is built in and has no plug-ins, thread pools or upload delay";
pub const NOTHING_SECURED: &str = "no listener uses TLS or SASL";
pub const JAVA_TLS: &str = "TLS comes from rustls, not from a Java security provider";
pub const SASL_CLIENT: &str = "a node verifies tickets and tokens, but never requests them";
pub const SCOPE: &str = "token scopes are not used for authorization";
pub const KEY_SET_RETRY: &str = "a failed refresh of the key set is retried every 10 seconds";
pub const JITTER: &str = "one task per shard rolls segments sequentially, so there is no burst \
    to spread out";
pub const POLICY: &str = "Millrace does not load Java classes, so the policy would not be enforced";
pub const OFFLOAD: &str = "assignments are computed on the shard of the group's coordinator";
pub const SHARE_BUILT_IN: &str = "share state and dead letters are written by the node itself";
pub const SHARE_MAJORITY: &str = "share state is stored on a majority of its replicas";
pub const SHARE_SNAPSHOTS: &str = "every change of share state is a snapshot in a compacted topic";
pub const STREAMS: &str = "streams groups have only the sticky assignor, without warm-up tasks, \
    rack awareness or topology descriptions";
pub const COORDINATOR_LOG: &str = "a coordinator runs on the shard that owns its partition and \
    shares that shard's WAL and write batching";
pub const FLUSH: &str = "syncing is controlled by millrace.durability: data is synced before it \
    is acknowledged (disk) or milliseconds afterwards (memory)";
pub const CLEANER: &str = "compaction is paced by its shard, not by I/O buffers and rates";
pub const PREALLOCATE: &str = "segments are written in large pieces from the WAL and need no \
                               preallocation";
pub const RELOCATION_WINDOW: &str = "moves between directories are paced continuously";
pub const FAILOVER_AT_ONCE: &str = "leadership leaves a failed directory without the controller";
pub const ONE_LEVEL: &str = "the LZ4 library has one level";
pub const PACED: &str = "background work is paced by its shard";
pub const METADATA_GROUP: &str = "metadata is stored in Millrace's own Raft group, which manages \
    its files, snapshots and timing itself";
pub const OPEN_WHEN_READY: &str = "all listeners open when the node is ready and has its ACLs";
pub const JOINING: &str = "a node waits for its cluster indefinitely and logs what it waits for";
pub const LINKS: &str = "nodes communicate over Millrace's own RPC, which has its own timeouts \
    and buffers";
pub const PUSH_REPLICATION: &str = "leaders push new records to their followers immediately; \
    followers do not fetch";
pub const COMMIT_INDEX: &str = "high watermarks are recorded in the WAL and its checkpoints";
pub const CONTROLLED_SHUTDOWN: &str =
    "a node always transfers its leaderships before it shuts down";
pub const PREFERRED_LEADER: &str = "a preferred leader regains leadership a few seconds after it is \
    back in sync, without a periodic check";
pub const BY_MAJORITY: &str = "leaders are elected by a majority, and only a replica with all \
    committed records can win";
pub const NO_WINDOWS: &str = "replication is throttled continuously, not over sample windows";
pub const PER_LISTENER: &str = "this setting applies to all listeners of a node; set the key \
    without its prefix";
pub const OFFSETS_AS_COMMITTED: &str = "committed offsets are stored in small batches, which are \
                                        not compressed";
pub const QUOTAS: &str = "quotas are set per entity, with `millrace quota` or kafka-configs";
pub const METRICS: &str = "metrics are exposed to Prometheus (millrace.metrics.listen), not to \
    reporter classes";
pub const PLUGIN: &str = "it belongs to a Java class, and Millrace does not load Java classes";
pub const UNKNOWN: &str = "it is not a known broker key";
pub const PROVIDERS_IN_FILE: &str = "config providers apply to server.properties only";
pub const LARGEST_BATCH: &str = "is above the largest supported value; batches above 32 MiB are \
                                 rejected";
pub const SINGLE_NODE: &str = "cannot be honored: this node is not part of a cluster, so \
                               __consumer_offsets has one replica";
pub const UNSTABLE: &str = "Millrace offers stable versions only";
pub const UNKNOWN_LISTENER: &str =
    "this node has no such listener; the prefix takes a name from `listeners`, in lower case";
