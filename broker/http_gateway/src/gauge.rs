//! Counts open requests, streams and consumer instances in the gateway's gauges.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use context::GatewayMetrics;

use crate::call::Gateway;

type Gauge = fn(&GatewayMetrics) -> &AtomicU64;

/// Adds one to a gauge until it is dropped.
pub(crate) struct Counted(Arc<GatewayMetrics>, Gauge);

impl Counted {
    pub fn new(gateway: &Gateway, gauge: Gauge) -> Counted {
        let metrics = gateway.broker.node().metrics.gateway.clone();
        gauge(&metrics).fetch_add(1, Relaxed);
        Counted(metrics, gauge)
    }
}

impl Drop for Counted {
    fn drop(&mut self) {
        self.1(&self.0).fetch_sub(1, Relaxed);
    }
}
