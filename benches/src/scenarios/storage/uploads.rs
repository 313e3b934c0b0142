//! The same load on a plain and on a tiered topic, each closing about four segments a second. The
//! store is in memory, so that its writes do not compete with the node's.

use anyhow::{Result, ensure};

use super::tiered;
use super::tiered::store_in_memory;
use crate::results::Sample;
use crate::stage::{Paced, Settings, Stage};
use crate::systems::{Durability, Place};

pub fn run(place: &Place, settings: &Settings) -> Result<Vec<Sample>> {
    let measure = |&megabytes: &i32| {
        let store = store_in_memory()?;
        let (cluster, _) = tiered::start(place, Some(store.path()))?;
        let stage = &mut Stage::new(&cluster, Durability::Synced, settings)?;
        // One batch each millisecond.
        let paced =
            Paced { burst: megabytes.try_into()?, ..Paced::bulk(f64::from(megabytes) * 1e6) };
        let mut measure = |topic, configs: &[_]| {
            tiered::create(
                &mut stage.admin,
                topic,
                4,
                &(megabytes * 250_000).to_string(),
                configs,
            )?;
            paced.run(stage, topic, &format!("{megabytes} MB/s"))
        };
        let (quiet, mut sample) =
            (measure("plain", &[])?, measure(tiered::TOPIC, &[tiered::TIERED])?);
        sample.compare_with_quiet(&quiet);
        let uploaded = cluster.metric("millrace_remote_uploaded_bytes_total")?;
        ensure!(uploaded > 0.0, "nothing was uploaded during the measurement");
        sample.set("MB uploaded", uploaded / 1e6);
        Ok(sample)
    };
    settings.sizes(&[5], &[5, 50]).iter().map(measure).collect()
}
