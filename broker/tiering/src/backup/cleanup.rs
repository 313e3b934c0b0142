//! Deletes the expired segments and the replaced generations of backups after their grace period, and
//! the generations that are given up.
//!
//! It sees only generations that match the log (`survey.rs`). One that a newer copy does not fully
//! replace may have the last readable copy of some records, and gets a marker instead.

use std::rc::Rc;

use context::{Images, ShardContext};
use remote_log::{GenerationName, SegmentName, StoreError};

use super::generations::reach;
use super::policy::{Destination, Policy};
use super::progress::Job;
use super::survey::{confirm_leader, segments_of};
use crate::collect::Collector;
use crate::release::is_intact;
use crate::schedule::Schedule;
use crate::state::RemoteState;

/// Deletes what the backups of a shard's partitions no longer need.
pub(crate) struct Cleanup {
    pub shard: ShardContext,
    pub images: Images,
    pub collector: Rc<Collector>,
    pub schedule: Rc<Schedule>,
}

impl Cleanup {
    pub async fn run(&self, job: Job<'_>) -> Result<(), StoreError> {
        let (id, epoch, state) = (job.partition.id, job.leader_epoch, || job.partition.state());
        let policy = Policy::of(&state(), &self.images.current());
        let found = self
            .schedule
            .backup(id, epoch, |it| (it.obsolete(&state(), policy), it.usable().map(|it| it.name)));
        let (obsolete, usable) = found.unwrap_or_default();
        let newer = usable.filter(|_| policy.destination != Destination::Tier);
        let copied_end = match obsolete.iter().filter_map(|(_, end)| *end).max() {
            Some(end) => Some(copied_end(job, newer, end).await?),
            None => None,
        };
        for (name, end) in obsolete {
            confirm_leader(&self.collector, job).await?;
            if end <= copied_end {
                job.bucket.delete_dirs(&[name.dir(job.dir)]).await?;
            } else {
                job.bucket.keep(&name.dir(job.dir)).await?;
                self.schedule.collect_soon(id);
            }
            self.schedule.backup(id, epoch, |it| it.generations.retain(|it| it.name != name));
        }
        let found = self
            .schedule
            .backup(id, epoch, |it| (it.generations.clone(), it.expired_end(&state())));
        let (generations, start) = found.unwrap_or_default();
        for generation in generations.into_iter().filter(|it| it.first_end <= start) {
            self.expire(job, generation.name, start).await?;
        }
        Ok(())
    }

    /// Deletes single segments, because a later leader may be extending the generation.
    async fn expire(
        &self,
        job: Job<'_>,
        name: GenerationName,
        start: i64,
    ) -> Result<(), StoreError> {
        let (mut expired, left): (Vec<_>, Vec<_>) =
            segments_of(job, name).await?.into_iter().partition(|it| it.end_offset <= start);
        expired.sort_unstable();
        let dirs = Vec::from_iter(expired.iter().map(|it| it.dir(&name.dir(job.dir))));
        job.bucket.delete_dirs(&dirs).await?;
        self.shard.metrics.remote_deleted_segments.add(dirs.len() as u64);
        self.schedule.backup(job.partition.id, job.leader_epoch, |progress| {
            let generations = progress.generations.iter_mut();
            generations.filter(|it| it.name == name).for_each(|it| it.set_segments(&left));
        });
        Ok(())
    }
}

/// How far towards `end` the generation `newer`, or else the remote segments, can be read back from
/// the log start offset.
async fn copied_end(
    job: Job<'_>,
    newer: Option<GenerationName>,
    end: i64,
) -> Result<i64, StoreError> {
    let state = || job.partition.state();
    let (dir, segments): (_, Vec<SegmentName>) = match newer {
        Some(name) => (name.dir(job.dir), segments_of(job, name).await?),
        None => {
            let state = state();
            let listed = state.remote().into_iter().flat_map(|remote| remote.segments());
            (job.dir.to_owned(), listed.map(|it| it.name).collect())
        }
    };
    let mut intact = Vec::new();
    for name in segments.into_iter().filter(|it| it.base_offset < end) {
        if let Some(index) = job.bucket.read_index(&dir, name).await?
            && index.lost().next().is_none()
            && is_intact(job.bucket, &dir, &index).await?
        {
            intact.push(name);
        }
    }
    Ok(reach(state().earliest_offset(), intact))
}
