//! Divides the process's file descriptor limit among segment files, connections and HTTP ports.
//!
//! Computed once, before the shards start. Otherwise a node with a low limit would accept
//! connections until no descriptor is left for a WAL file or a segment. With the budget, excess
//! connections are rejected and the log names the limit to raise.

use config::NodeConfig;
use server::OPERATOR_CONNECTIONS;

/// Segment files that a shard does not give up for connections.
const SEGMENT_FILES_KEPT: usize = 1024;
/// Descriptors per segment file: large writes use a second one that bypasses the page cache.
const DESCRIPTORS_PER_FILE: usize = 2;
/// Descriptors for rings, WAL files, listeners, peer connections and checkpoint files.
const OTHERS_PER_SHARD: usize = 64;
const GATEWAY_DIVISOR: usize = 8;
const HTTP_PORT_DIVISOR: usize = 32;
const HTTP_PORT_CONNECTIONS_MAX: usize = 256;
const HTTP_PORT_KEYS: [&str; 3] =
    ["millrace.metrics.listen", "millrace.console.listen", "millrace.registry.listen"];

/// The file descriptor budget of a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Descriptors {
    /// Segment files that a shard may keep open.
    pub segment_files_per_shard: usize,
    /// Client connections that the whole node may accept, besides the operator's.
    pub connections: usize,
    /// Connections to the HTTP gateway.
    pub gateway_connections: usize,
    /// Connections to each of the other HTTP ports.
    pub http_port_connections: usize,
}

impl Default for Descriptors {
    fn default() -> Descriptors {
        Descriptors {
            segment_files_per_shard: SEGMENT_FILES_KEPT,
            connections: usize::MAX,
            gateway_connections: usize::MAX,
            http_port_connections: usize::MAX,
        }
    }
}

impl Descriptors {
    /// Divides `limit` descriptors. Segments get half of what the HTTP ports leave, or less if
    /// `max.connections` needs more than the other half.
    pub fn share(limit: usize, shards: usize, config: &NodeConfig) -> Descriptors {
        let shards = shards.max(1);
        let ports = |key| usize::from(config.values.get(key).is_some_and(|it| !it.is_empty()));
        let gateway_connections = limit / GATEWAY_DIVISOR;
        let http_port_connections = (limit / HTTP_PORT_DIVISOR).min(HTTP_PORT_CONNECTIONS_MAX);
        let http = ports("millrace.gateway.listen") * gateway_connections
            + HTTP_PORT_KEYS.into_iter().map(ports).sum::<usize>() * http_port_connections;
        let rest = limit.saturating_sub(http + shards * OTHERS_PER_SHARD + OPERATOR_CONNECTIONS);
        let per_file = shards * DESCRIPTORS_PER_FILE;
        let spare_files = rest.saturating_sub(config.limits.connections_max) / per_file;
        let files = spare_files.max(SEGMENT_FILES_KEPT).min(rest / 2 / per_file).max(1);
        Descriptors {
            segment_files_per_shard: files,
            connections: rest.saturating_sub(files * per_file),
            gateway_connections,
            http_port_connections,
        }
    }

    /// A warning if the limit allows fewer connections than `max.connections`.
    pub fn shortage(limit: usize, shards: usize, config: &NodeConfig) -> Option<String> {
        let wanted = config.limits.connections_max;
        let room = |limit| Descriptors::share(limit, shards, config).connections;
        let connections = Some(room(limit)).filter(|it| *it < wanted)?;
        let enough = (0..usize::BITS).map(|bits| 1 << bits).find(|it| room(*it) >= wanted)?;
        Some(format!(
            "the limit of {limit} open files leaves room for {connections} of \
             max.connections={wanted} connections; set `LimitNOFILE={enough}` or more in the \
             systemd unit or run `ulimit -n`, or lower max.connections"
        ))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with_two_ports() -> NodeConfig {
        let text = "node.id=1\nlog.dirs=/x\nmillrace.gateway.listen=127.0.0.1:1\n\
                    millrace.metrics.listen=127.0.0.1:2";
        NodeConfig::from_properties(text).unwrap().0
    }

    #[test]
    fn segments_get_more_files_from_a_higher_limit_and_leave_room_for_all_connections() {
        let config = with_two_ports();
        for (limit, shards, files) in [(20_000, 2, 1_771), (1 << 20, 8, 28_647)] {
            assert_eq!(Descriptors::share(limit, shards, &config).segment_files_per_shard, files);
            assert_eq!(Descriptors::shortage(limit, shards, &config), None);
        }
    }

    #[test]
    fn the_budget_stays_within_a_low_limit_and_the_suggested_limit_suffices() {
        let config = with_two_ports();
        for limit in [1024, 1100, 4096, 10_000] {
            for shards in [1, 2, 4] {
                let shared = Descriptors::share(limit, shards, &config);
                let files = shards * (2 * shared.segment_files_per_shard + OTHERS_PER_SHARD);
                let http = shared.gateway_connections + shared.http_port_connections;
                assert_eq!(files + http + shared.connections + OPERATOR_CONNECTIONS, limit);
                assert!(shared.connections >= 128, "{limit} {shards}");
                let warning =
                    Descriptors::shortage(limit, shards, &config).expect("too few for the default");
                let remedy = warning.split_once("LimitNOFILE=").expect("a remedy").1;
                let remedy: usize = remedy.split('`').next().unwrap().parse().unwrap();
                assert_eq!(Descriptors::shortage(remedy, shards, &config), None);
            }
        }
    }
}
