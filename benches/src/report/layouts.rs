//! The JSON of a report is its [`Results`]. This adds the fields that released versions have
//! written to `report.json` and `trading.json`, and reads the files of those versions.

use anyhow::{Result, ensure};
use serde_json::{Value, from_value, json};

use crate::clients::Stack;
use crate::driver::Suite;
use crate::limits::HostSpeed;
use crate::results::{Comparison, Results, Row, Sample, bootstrap_interval, median};
use crate::systems::{Durability, System};

pub fn export(results: &Results) -> Result<Value> {
    let mut all = serde_json::to_value(results)?;
    let added = match results.name.as_str() {
        "report" => report_fields(results),
        "trading" => trading_fields(results),
        _ => Value::Null,
    };
    for (field, value) in added.as_object().into_iter().flatten() {
        all[field] = value.clone();
    }
    Ok(all)
}

pub fn import(mut all: Value) -> Result<Results> {
    if let Some(facts) = all.pointer("/conditions/facts").cloned() {
        all["conditions"] = facts;
    }
    let is_trading = all.get("trading_windows").is_some();
    let mut results = match is_trading && all.get("sections").is_none() {
        true => from_trading_fields(&all)?,
        false => from_value(all)?,
    };
    if results.name.is_empty() {
        let suite = if results.backends_only { Suite::Backends } else { Suite::Headline };
        results.name = if is_trading { Suite::Trading } else { suite }.name().to_owned();
        results.sides = [System::Kafka, System::Millrace].map(|it| it.title().to_owned()).into();
        results.probes.extend(results.sections.iter().filter_map(|section| section.host));
        for sample in results.sections.iter_mut().flat_map(|section| &mut section.samples) {
            sample.side = usize::from(sample.system == System::Millrace);
        }
    }
    let is_word = results.name.chars().all(|it| it.is_ascii_lowercase() || it == '-');
    ensure!(is_word, "{:?} is not the name of a report", results.name);
    Ok(results)
}

fn report_fields(results: &Results) -> Value {
    use Durability::{Memory, Synced};
    let matchings: &[_] = match results.sides.first().is_some_and(|it| it == System::Kafka.title())
    {
        true => &[("D2", Memory, Synced), ("D0", Memory, Memory), ("D1", Synced, Synced)],
        false => &[("AA", Synced, Synced)],
    };
    let rows = results.sections.iter().flat_map(|section| results.rows(section));
    let rows = rows.flat_map(|row| matchings.iter().filter_map(move |it| report_row(row, *it)));
    let mut conditions = json!(results.setup);
    conditions["facts"] = json!(results.conditions);
    conditions["host"] = json!(HostSpeed::median(&results.probes));
    let samples = Vec::from_iter(results.samples());
    json!({"conditions": conditions, "rows": Vec::from_iter(rows), "samples": samples})
}

/// Medians of the quiet rounds, or of all if none was quiet.
fn report_row(row: Row<'_>, matching: (&str, Durability, Durability)) -> Option<Value> {
    let both = row.compare(matching.1, matching.2)?;
    let rounds = both.rounds();
    let noisy = rounds.iter().all(Comparison::is_noisy);
    let used = || rounds.iter().filter(|round| noisy || !round.is_noisy());
    let ratios: Vec<f64> = used().map(Comparison::ratio).collect();
    Some(json!({
        "id": both.left.samples[0].id, "matching": matching.0,
        "metric": row.metric.name, "unit": row.metric.unit,
        "left": median(&Vec::from_iter(used().map(|it| it.left.value)))?,
        "right": median(&Vec::from_iter(used().map(|it| it.right.value)))?,
        "ratio": median(&ratios)?, "interval": bootstrap_interval(&ratios),
        "pairs": ratios.len(), "rejected": rounds.len() - ratios.len(), "noisy": noisy,
        "withheld": both.left.is_withheld() || both.right.is_withheld(),
        "kafka_threads": both.left.samples[0].variant, "limit": both.right.limit(row.section),
    }))
}

fn trading_fields(results: &Results) -> Value {
    let of = |number, field: fn(&Sample) -> Value| -> Vec<Value> {
        results.samples().filter(|it| it.id.scenario == number).map(field).collect()
    };
    let probes = |field: fn(&HostSpeed) -> f64| Vec::from_iter(results.probes.iter().map(field));
    json!({
        "trading_windows": of(80, |it| json!({
            "point": {"stack": it.stack, "durability": it.durability, "per_second": it.rate},
            "variant": it.variant.replace("fitted", "fitted threads")
                .replace("default", "default threads"),
            "buckets": it.histograms.get("end-to-end"), "is_noisy": it.usage.is_noisy(),
            "paused": it.get("gaps between polls") / 100.0,
        })),
        "throughputs": of(81, |it| json!({
            "stack": it.stack, "durability": it.durability, "per_second": it.get("records/s"),
        })),
        "resumed_ms": of(82, |it| json!(it.get("writes resume"))),
        "steady": of(83, |it| json!({
            "seconds": it.window_seconds, "per_second": it.rate, "is_noisy": it.usage.is_noisy(),
            "elections": it.get("elections") as u64, "longest_write_ms": it.get("write, longest"),
        })).first(),
        "round_trips_us": probes(|it| it.polled_round_trip_us),
        "synced_writes_us": probes(|it| it.synced_write_p50_us),
        "failures": results.failures(),
    })
}

fn from_trading_fields(all: &Value) -> Result<Results> {
    let (conditions, is_quick) = (from_value(all["conditions"].clone())?, all["is_quick"] == true);
    let mut results = Results { conditions, is_quick, ..Results::default() };
    let list = |field: &str| all[field].as_array().into_iter().flatten();
    let number = |value: &Value| value.as_f64().unwrap_or(f64::NAN);
    let mut add = |name: &str, id, mut sample: Sample, from: &Value, metrics: &[(&str, f64)]| {
        let samples = &mut results.section_mut(name).samples;
        sample.id.scenario = id;
        let key = |it: &Sample| (it.stack, it.rate, it.durability, it.variant.clone());
        sample.pair = samples.iter().filter(|it| key(it) == key(&sample)).count();
        sample.usage.foreign_cpus = f64::from(from["is_noisy"] == true);
        metrics.iter().for_each(|(metric, value)| sample.set(metric, *value));
        samples.push(sample);
    };
    let new = |point: &Value, rate| -> Result<Sample> {
        let stack: Stack = from_value(point["stack"].clone())?;
        Ok(stack.sample(from_value(point["durability"].clone())?, rate))
    };
    for it in list("trading_windows") {
        let mut sample = new(&it["point"], from_value(it["point"]["per_second"].clone())?)?;
        sample.variant = from_value(it["variant"].clone())?;
        sample.set_buckets("end-to-end", from_value(it["buckets"].clone())?);
        let name = sample.stack.map_or("", Stack::scenario);
        add(name, 80, sample, it, &[("gaps between polls", 100.0 * number(&it["paused"]))]);
    }
    for it in list("throughputs") {
        add("client-burst", 81, new(it, None)?, it, &[("records/s", number(&it["per_second"]))]);
    }
    let on_tcp = |rate| Stack::Tcp.sample(Durability::Synced, rate);
    for it in list("resumed_ms") {
        add("silent-leader", 82, on_tcp(None), it, &[("writes resume", number(it))]);
    }
    if let it @ Value::Object(_) = &all["steady"] {
        let mut sample = on_tcp(from_value(it["per_second"].clone())?);
        sample.window_seconds = number(&it["seconds"]);
        let [count, longest] = ["elections", "longest_write_ms"].map(|field| number(&it[field]));
        add("elections", 83, sample, it, &[("elections", count), ("write, longest", longest)]);
    }
    for (trip, write) in list("round_trips_us").zip(list("synced_writes_us")) {
        let (polled_round_trip_us, synced_write_p50_us) = (number(trip), number(write));
        let probe = HostSpeed { polled_round_trip_us, synced_write_p50_us, ..Default::default() };
        results.probes.push(probe);
    }
    results.section_mut("client-latency").failures = from_value(all["failures"].clone())?;
    Ok(results)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_general_report_has_its_released_fields_and_can_be_read_again() {
        let all = export(&Results::example(Suite::General, "MB/s in", &[[2.0, 3.0]; 2])).unwrap();
        let row = json!({
            "id": {"scenario": 0, "point": "maximum"}, "matching": "D1", "metric": "MB/s in",
            "unit": "MB/s", "left": 2.0, "right": 3.0, "ratio": 1.5, "interval": [1.5, 1.5],
            "pairs": 2, "rejected": 0, "noisy": false, "kafka_threads": "", "limit": null,
            "withheld": false,
        });
        assert_eq!((&all["rows"], &all["samples"][1]["side"]), (&json!([row]), &json!(1)));
        assert_eq!(export(&import(all.clone()).unwrap()).unwrap(), all);
    }
}
