//! Kafka's own producer test with no setting but the address.

use std::process::Command;

use anyhow::{Result, ensure};

use crate::clients::{VALUE_BYTES, measure_producer, perf_test};
use crate::results::Sample;
use crate::scenarios::NotApplicable;
use crate::stage::Stage;

/// The client's JVM compiles for this many windows.
const LEAD_IN_WINDOWS: f64 = 1.5;

pub fn run(stage: &mut Stage<'_>) -> Result<Vec<Sample>> {
    let has_java = Command::new("java").arg("-version").output().is_ok();
    ensure!(has_java, NotApplicable("it needs a JDK and Maven"));
    let (cluster, lead_in) = (stage.cluster, LEAD_IN_WINDOWS * stage.settings.seconds);
    measure_producer(stage, lead_in, |topic| perf_test(cluster, topic, VALUE_BYTES, u32::MAX))
}
