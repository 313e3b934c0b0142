//! Small records, alone and beside each neighbour.
//!
//! The small records get each durability in turn, while a neighbour keeps the system's default.
//! They are measured for exactly as long as the neighbour works. Each neighbour also runs alone.

use std::path::Path;

use anyhow::{Context, Result, ensure};

use super::neighbours::{Neighbour, paced_megabytes};
use crate::load::{NEVER_NS, Recorder, Window, beside};
use crate::results::Sample;
use crate::scenarios::NotApplicable;
use crate::scenarios::storage::tiered::store_in_memory;
use crate::stage::{Paced, Settings, Stage, on_clean_stage, warm_up};
use crate::systems::{Cluster, Place, System};

const SMALL: Paced = Paced::small(250);

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let neighbours = Neighbour::chosen(&settings.neighbours, place);
    ensure!(!neighbours.is_empty(), NotApplicable("uploads need Millrace, and catch-up --nodes 3"));
    let store = store_in_memory()?;
    let mut lines = "log.cleaner.backoff.ms=100\n".to_owned();
    if place.system == System::Millrace {
        let url = format!("file://{}", store.path().display());
        lines += &format!("remote.log.storage.system.enable=true\nmillrace.remote.url={url}");
    }
    let cluster = &Cluster::configured(place, |it| it.add_settings(&lines))?;
    warm_up(cluster, settings)?;
    let (measured, side) = (settings.for_measured_load(), settings.for_side_load());
    let run_beside = |neighbour| {
        settings.for_each_durability(|durability| {
            on_clean_stage(cluster, durability, &measured, |it| {
                measure(it, neighbour, store.path())
            })
        })
    };
    let mut samples = run_beside(Neighbour::Nothing)?;
    for neighbour in neighbours {
        let alone = on_clean_stage(cluster, place.system.default_durability(), &side, |stage| {
            let topic = neighbour.prepare(stage, None)?;
            beside(|_| Ok(()), |window| neighbour.run(stage, store.path(), &topic, window))
        });
        let ((), alone) = alone.context(neighbour.name(place))?;
        let together = run_beside(neighbour).context(neighbour.name(place))?;
        for (quiet, mut sample) in together.into_iter().enumerate() {
            for name in ["end-to-end p50", "end-to-end p99"] {
                sample.set(
                    &format!("{name} over quiet"),
                    sample.get(name) / samples[quiet].get(name),
                );
            }
            sample.withheld.extend(samples[quiet].withheld.clone());
            sample.set("neighbour's MB/s, alone", alone);
            sample.set("of its rate alone", 100.0 * sample.get("neighbour's MB/s") / alone);
            samples.push(sample);
        }
    }
    Ok(samples)
}

fn measure(stage: &mut Stage<'_>, neighbour: Neighbour, store: &Path) -> Result<Vec<Sample>> {
    let has_class = stage.system == System::Millrace && !stage.settings.keeps_standard_class;
    let class = (has_class && stage.place.nodes > 1).then_some(("millrace.class", "latency"));
    let (small, settings) = (stage.topic_with("small", 1, class)?, stage.settings.for_side_load());
    let side = &mut Stage::new(stage.cluster, stage.system.default_durability(), &settings)?;
    let topic = neighbour.prepare(side, Some(stage.leader(&small)?))?;
    // The preparation may have restarted the nodes.
    let stage = &mut stage.with(stage.settings)?;
    let mut engine = SMALL.engine(stage, &small)?;
    let mut recorder = Recorder::new(Window { start_ns: NEVER_NS, end_ns: NEVER_NS });
    let (usage, rate) = beside(
        |window| {
            engine.follows = Some(window.clone());
            stage.run(&mut engine, &mut recorder)
        },
        |window| neighbour.run(side, store, &topic, window),
    )?;
    let (due, delivered) = (recorder.intended_records, recorder.end_to_end.len());
    ensure!(delivered > 0, "none of {due} records arrived; error codes: {:?}", recorder.errors);
    let mut sample = stage.sample(&neighbour.name(stage.place));
    sample.latencies("end-to-end", &recorder.end_to_end);
    sample.set("records measured", delivered as f64);
    sample.set("neighbour's MB/s", rate);
    sample.set("broker CPU", 100.0 * usage.broker_cpu_s / usage.seconds);
    (sample.usage, sample.window_seconds, sample.errors) = (usage, usage.seconds, recorder.errors);
    stage.has_greedy_neighbour = !matches!(neighbour, Neighbour::Nothing | Neighbour::Ingest);
    stage.check_overload(&mut sample)?;
    if neighbour == Neighbour::Ingest && rate < 0.95 * paced_megabytes(stage.place) {
        sample.withhold_latencies();
    }
    Ok(vec![sample])
}
