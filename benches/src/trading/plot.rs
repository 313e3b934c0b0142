//! The plot of scenario 80: latency by percentile, with a row for each rate.

use super::Stack;
use super::results::{Point, Results};
use crate::headline::{PAIRS, Series, percentile_rows, rounded};

/// The Unix socket would hide TCP.
const CURVES: [(Stack, &str); 5] = [
    (Stack::RdkafkaKafka, "series kafka"),
    (Stack::RdkafkaMillrace, "series muted"),
    (Stack::Tcp, "series millrace dashed"),
    (Stack::SharedMemory, "series millrace"),
    (Stack::Aeron, "series dashed"),
];
const NOTE: &str = "Aeron's driver and archive share one thread. Without waiting for its archive, \
                    it is below the axis.";

/// `None` if no latency was measured.
pub fn draw(results: &Results) -> Option<String> {
    let row = |per_second: u32| {
        let panel = |(durability, _)| {
            let series = |(stack, class): (Stack, &'static str)| {
                let latencies = results.best(Point { stack, durability, per_second })?.latencies();
                Some(Series { name: stack.name().to_owned(), class, latencies })
            };
            CURVES.into_iter().filter_map(series).collect::<Vec<_>>()
        };
        let title =
            format!("Produce to consume, {} records/s of 256 B", rounded(per_second.into()));
        (title, PAIRS.map(panel))
    };
    let (svg, bottom) = percentile_rows(results.rates().into_iter().map(row))?;
    let has_aeron = results.trading_windows.iter().any(|it| it.point.stack == Stack::Aeron);
    let title = "Latency from producer to consumer by percentile; lower is better";
    Some(svg.finish(title, bottom, has_aeron.then_some(NOTE), results.is_quick))
}
