//! Partitions are created in steps until a count or the node's limit is reached.

use anyhow::{Context, Result, bail};
use protocol::ErrorCode;
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{CreateTopicsRequest, TopicName};

use crate::host;
use crate::host::cpu_seconds;
use crate::results::Sample;
use crate::stage::Settings;
use crate::systems::{Cluster, Durability, Place, System};
use crate::wire::{Admin, text};

const STEP: i32 = 10_000;

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    settings
        .sizes(&[100_000], &[100_000, 1_000_000])
        .iter()
        .map(|&wanted| measure(place, wanted))
        .collect()
}

fn measure(place: &Place, wanted: i32) -> Result<Sample> {
    let cluster = Cluster::plain(place)?;
    let (mut admin, empty_mib) =
        (Admin::connect(cluster.address())?, host::resident_mib(&cluster.pids()));
    let mut created = 0;
    while created < wanted {
        let step = STEP.min(wanted - created);
        let topic = CreatableTopic::default()
            .with_name(TopicName(text(&format!("step-{created}"))))
            .with_num_partitions(step)
            .with_replication_factor(place.nodes.try_into()?);
        let request =
            CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(120_000);
        let result = admin.call(4, &request)?.topics.pop().context("empty response")?;
        match result.error_code {
            0 => created += step,
            code if code == ErrorCode::PolicyViolation.code() => break,
            code => bail!("creating partitions: error {code} {:?}", result.error_message),
        }
    }
    let point = format!("{wanted} partitions wanted");
    let mut sample = Sample::new(&point, System::Millrace, Durability::Synced);
    let resident = host::resident_mib(&cluster.pids());
    sample.set("partitions created", f64::from(created));
    sample.set("resident", resident);
    sample.set(
        "resident per partition",
        (resident - empty_mib) * f64::from(1 << 20) / f64::from(created),
    );
    sample.set("broker CPU time", cpu_seconds(&cluster.pids()));
    Ok(sample)
}
