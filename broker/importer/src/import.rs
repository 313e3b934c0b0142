//! The steps of an import: check, create, copy, commit group offsets, promote.
//!
//! Every step is idempotent. Group offsets and settings are applied before the promotion and never
//! after it, so a repeated run neither moves a group that has since made progress nor brings back an
//! ACL that was deleted.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, SystemTime};

use client::{
    Client, ClientError, ConfigResource, Configs, CopiedOffset, Copies, CopyState, ErrorCode,
    GroupAdmin, NewTopic, Partitions,
};

use crate::error::{ImportError, listed};
use crate::retry::retry;
use crate::source::{Remark, Source, SourceTopic};
use crate::transfer::{Job, Transfer};

/// The most topics or offsets in one request, and the most partitions that one request creates.
const REQUEST_ITEMS_MAX: usize = 1_000;

/// How an import runs.
#[derive(Clone, Debug)]
pub struct Options {
    /// The replication factor of all topics; by default each topic's own, up to the cluster's size.
    pub replication: Option<i16>,
    /// The number of threads that copy; at least 1.
    pub workers: usize,
    /// How long the cluster may be unavailable.
    pub timeout: Duration,
}

/// Receives the progress of an import.
pub trait Progress: Sync {
    /// A step begins.
    fn step(&self, description: &str);
    /// This many more of [`Import::bytes`] are in the cluster.
    fn advance(&self, bytes: u64);
}

/// The state of a topic in the cluster before an import runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TopicStatus {
    New,
    /// An earlier run created it and did not finish.
    Incomplete,
    /// An earlier run promoted it.
    Complete,
}

/// A topic of an import.
#[derive(Clone, Copy, Debug)]
pub struct PlannedTopic<'a> {
    pub source: &'a SourceTopic,
    pub status: TopicStatus,
    /// The replication factor with which a new topic is created.
    pub replication: i16,
}

/// An import whose topics have been checked against the cluster.
pub struct Import<'a> {
    /// In the order of the source's inventory.
    pub topics: Vec<PlannedTopic<'a>>,
    /// The groups that are left alone because they are running.
    pub running_groups: BTreeMap<String, Remark>,
    warnings: Vec<String>,
    source: &'a dyn Source,
    connect: &'a (dyn Fn() -> Result<Client, ClientError> + Sync),
    options: Options,
    copies: Copies,
}

impl<'a> Import<'a> {
    /// Checks that the cluster would accept every topic. Changes nothing.
    pub fn plan(
        source: &'a dyn Source,
        connect: &'a (dyn Fn() -> Result<Client, ClientError> + Sync),
        options: Options,
    ) -> Result<Import<'a>, ImportError> {
        let (inventory, mut copies) = (source.inventory(), Copies::new(connect()?));
        let nodes = i16::try_from(copies.client().live_nodes()?.len()).unwrap_or(i16::MAX);
        let topics = inventory.topics.iter().map(|source| {
            let replication = options.replication.unwrap_or(source.replication.min(nodes).max(1));
            PlannedTopic { source, status: TopicStatus::New, replication }
        });
        let (topics, warnings) = (topics.collect(), inventory.warnings.clone());
        let running_groups = BTreeMap::new();
        let mut import =
            Import { topics, running_groups, warnings, source, connect, options, copies };
        let statuses = import.statuses()?;
        import.topics.iter_mut().zip(statuses).for_each(|(topic, status)| topic.status = status);
        import.check_complete_topics()?;
        import.create(true)?;
        import.find_running_groups()?;
        let reduced = import
            .with_status(TopicStatus::New)
            .filter(|it| it.replication < it.source.replication);
        let reduced: Vec<_> = reduced.map(|topic| topic.source.name.clone()).collect();
        if !reduced.is_empty() && import.options.replication.is_none() {
            import.warnings.push(format!(
                "the cluster has {nodes} live node(s), so these topics get fewer replicas than they had: {}",
                listed(&reduced)
            ));
        }
        Ok(import)
    }

    /// The approximate size of the topics that are not complete.
    pub fn bytes(&self) -> u64 {
        self.unfinished().iter().map(|topic| topic.bytes()).sum()
    }

    /// The notes and the warnings of the report; running adds to them.
    pub fn remarks(&self) -> (Vec<String>, Vec<String>) {
        let inventory = self.source.inventory();
        let (mut notes, mut warnings) = (inventory.notes.clone(), self.warnings.clone());
        let of_groups = inventory.group_warnings.iter();
        let of_groups = of_groups.filter(|(group, _)| !self.running_groups.contains_key(*group));
        warnings.extend(of_groups.flat_map(|(_, lines)| lines.iter().cloned()));
        for remark in self.running_groups.values().cloned() {
            match remark {
                Remark::Note(line) => notes.push(line),
                Remark::Warning(line) => warnings.push(line),
            }
        }
        (notes, warnings)
    }

    /// Runs the import.
    pub fn run(&mut self, progress: &dyn Progress) -> Result<(), ImportError> {
        let source = self.source;
        if !self.unfinished().is_empty() || self.topics.is_empty() {
            self.retry(|copies| source.set_defaults(copies.client()))?;
        }
        if !self.unfinished().is_empty() {
            progress.step("creating topics");
            self.create(false)?;
            // Someone else may have created one of them since the plan.
            self.statuses()?;
            if !source.inventory().is_retention_checked {
                self.check_retention();
            }
            progress.step("copying records");
            self.mirror(progress)?;
            self.warnings.extend(self.source.finish()?);
            progress.step("committing group offsets");
            self.commit_offsets()?;
            self.set_group_configs();
            self.configure()?;
            progress.step("opening topics to producers");
            let (topics, next_id) = (self.unfinished(), self.source.inventory().next_producer_id);
            for names in names(&topics).chunks(REQUEST_ITEMS_MAX) {
                self.retry(|copies| Ok(copies.promote(names, next_id)?))?;
            }
        } else if self.topics.is_empty() {
            self.configure()?;
        }
        self.wait_until_open()
    }

    fn configure(&mut self) -> Result<(), ImportError> {
        let source = self.source;
        let warnings = self.retry(|copies| source.configure(copies.client()))?;
        self.warnings.extend(warnings);
        Ok(())
    }

    fn with_status(&self, status: TopicStatus) -> impl Iterator<Item = &PlannedTopic<'a>> {
        self.topics.iter().filter(move |topic| topic.status == status)
    }

    fn unfinished(&self) -> Vec<&'a SourceTopic> {
        let topics = self.topics.iter().filter(|topic| topic.status != TopicStatus::Complete);
        topics.map(|topic| topic.source).collect()
    }

    fn retry<T>(
        &mut self,
        step: impl FnMut(&mut Copies) -> Result<T, ImportError>,
    ) -> Result<T, ImportError> {
        retry(&mut self.copies, self.options.timeout, step)
    }

    /// The status of each topic, unless any name is taken by another topic.
    fn statuses(&mut self) -> Result<Vec<TopicStatus>, ImportError> {
        let (mut statuses, mut conflicts) = (Vec::new(), Vec::new());
        let all: Vec<_> = self.topics.iter().map(|topic| topic.source).collect();
        for topics in all.chunks(REQUEST_ITEMS_MAX) {
            let states = self.retry(|copies| Ok(copies.states(None, &names(topics))?))?;
            for (SourceTopic { name, identity, .. }, state) in topics.iter().copied().zip(states) {
                match state {
                    CopyState::Absent => statuses.push(TopicStatus::New),
                    CopyState::ReadOnly(of) if of == *identity => {
                        statuses.push(TopicStatus::Incomplete)
                    }
                    CopyState::Promoted(of) if of == *identity => {
                        statuses.push(TopicStatus::Complete)
                    }
                    CopyState::ReadOnly(_) | CopyState::Promoted(_) => {
                        conflicts.push((name, " (a copy of another source, or of other contents)"))
                    }
                    _ => conflicts.push((name, "")),
                }
            }
        }
        reject_conflicts(&conflicts).map(|()| statuses)
    }

    /// A source that is still in use grows, and a promoted topic cannot take the new records.
    fn check_complete_topics(&mut self) -> Result<(), ImportError> {
        let complete = Vec::from_iter(self.with_status(TopicStatus::Complete).map(|it| it.source));
        if complete.is_empty() {
            return Ok(());
        }
        let ends = self.retry(|copies| Ok(Partitions::of(copies.client()).end_offsets()?))?;
        let shorter = complete.into_iter().filter(|topic| {
            (0..).zip(&topic.partitions).any(|(index, it)| {
                ends.get(&(topic.name.clone(), index)).is_some_and(|end| *end < it.end)
            })
        });
        reject_conflicts(&Vec::from_iter(shorter.map(|it| (&it.name, " (an earlier copy)"))))
    }

    fn find_running_groups(&mut self) -> Result<(), ImportError> {
        let offsets = self.offsets_to_commit();
        if offsets.is_empty() {
            return Ok(());
        }
        for listed in self.retry(|copies| Ok(GroupAdmin::of(copies.client()).list()?))? {
            let is_idle = ["Empty", "Dead"].iter().any(|it| listed.state.eq_ignore_ascii_case(it));
            if (!is_idle || listed.group_type == "share") && offsets.contains_key(&listed.id) {
                self.skip_running_group(&listed.id)?;
            }
        }
        Ok(())
    }

    fn skip_running_group(&mut self, group: &str) -> Result<(), ImportError> {
        let remark = self.source.skip_running_group(group);
        let remark = remark.ok_or_else(|| ImportError::RunningGroup { group: group.to_owned() })?;
        self.running_groups.insert(group.to_owned(), remark);
        Ok(())
    }

    fn create(&mut self, validate_only: bool) -> Result<(), ImportError> {
        let (mut requests, mut partitions) = (Vec::<Vec<_>>::new(), 0);
        for &PlannedTopic { source, replication, .. } in self.with_status(TopicStatus::New) {
            let new = NewTopic {
                name: source.name.clone(),
                partitions: Some(source.partitions.len() as i32),
                replication: Some(replication),
                configs: source.configs.clone().into_iter().collect(),
            };
            partitions += source.partitions.len();
            match requests.last_mut().filter(|_| partitions <= REQUEST_ITEMS_MAX) {
                Some(request) => request.push((new, source.identity.as_str())),
                None => {
                    requests.push(vec![(new, source.identity.as_str())]);
                    partitions = source.partitions.len();
                }
            }
        }
        let mut create = |topics: &Vec<_>| self.retry(|it| Ok(it.create(topics, validate_only)?));
        requests.iter().try_for_each(&mut create)
    }

    /// Warns if topics inherit a `retention.ms` from this cluster that their records have outlived.
    fn check_retention(&mut self) {
        let mut topics = self.unfinished();
        topics.retain(|topic| {
            let policy = topic.configs.get("cleanup.policy");
            !topic.configs.contains_key("retention.ms")
                && policy.is_none_or(|it| it.contains("delete"))
        });
        let Some(example) = topics.first().map(|it| ConfigResource::Topic(it.name.clone())) else {
            return;
        };
        let entries = Configs::of(self.copies.client()).describe(&example).unwrap_or_default();
        let value =
            entries.into_iter().find(|entry| entry.name == "retention.ms").and_then(|it| it.value);
        let Some(retention_ms) = value.and_then(|text| text.parse::<u64>().ok()) else { return };
        let now_ms = SystemTime::UNIX_EPOCH.elapsed().unwrap_or_default().as_millis() as u64;
        let expired = 0..now_ms.saturating_sub(retention_ms) as i64;
        topics.retain(|topic| {
            topic
                .partitions
                .iter()
                .filter_map(|it| it.first_timestamp_ms)
                .any(|it| expired.contains(&it))
        });
        if !topics.is_empty() {
            let names: Vec<_> = topics.iter().map(|topic| topic.name.clone()).collect();
            self.warnings.push(format!(
                "retention will soon delete the oldest records of {}: they inherit this cluster's \
                 retention.ms of {retention_ms}; raise it now if the source kept records longer",
                listed(&names)
            ));
        }
    }

    fn mirror(&mut self, progress: &dyn Progress) -> Result<(), ImportError> {
        let mut jobs = Vec::new();
        for (topic, planned) in self.topics.iter().enumerate() {
            let is_resumed = planned.status == TopicStatus::Incomplete;
            let partitions = planned.source.partitions.iter().enumerate();
            let partitions =
                partitions.filter(|(_, it)| it.end > 0 && planned.status != TopicStatus::Complete);
            jobs.extend(partitions.map(|(partition, _)| Job { topic, partition, is_resumed }));
        }
        // The largest start first, so that the workers finish at about the same time.
        jobs.sort_by_key(|job| self.topics[job.topic].source.partitions[job.partition].bytes);
        let workers = self.options.workers.min(jobs.len());
        let (source, options, connect) = (self.source, &self.options, self.connect);
        let (jobs, has_failed) = (Mutex::new(jobs), AtomicBool::new(false));
        let transfer = Transfer { source, options, progress, jobs, has_failed };
        let work = || {
            let work = || {
                let mut copies = Copies::new(connect()?);
                retry(&mut copies, options.timeout, |copies| Ok(copies.refresh()?))?;
                transfer.run_worker(&mut copies)
            };
            work().inspect_err(|_| transfer.has_failed.store(true, Ordering::Relaxed))
        };
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..workers).map(|_| scope.spawn(work)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("no worker panics"))
        })
    }

    /// The offsets in the topics that are not complete, of each group that has any.
    fn offsets_to_commit(&self) -> BTreeMap<&'a String, Vec<CopiedOffset>> {
        let (topics, source) = (self.unfinished(), self.source);
        let unfinished: BTreeSet<_> = names(&topics).into_iter().collect();
        let groups = source.inventory().group_offsets.iter().map(|(group, offsets)| {
            let offsets = offsets.iter().filter(|it| unfinished.contains(it.topic.as_str()));
            (group, Vec::from_iter(offsets.cloned()))
        });
        groups.filter(|(_, offsets)| !offsets.is_empty()).collect()
    }

    /// Groups start and stop during the copy, so the coordinators decide again which are running.
    fn commit_offsets(&mut self) -> Result<(), ImportError> {
        self.running_groups.clear();
        // The second is the response of a share group.
        let in_use = [Some(ErrorCode::NonEmptyGroup), Some(ErrorCode::GroupIdNotFound)];
        for (group, offsets) in self.offsets_to_commit() {
            let committed = offsets
                .chunks(REQUEST_ITEMS_MAX)
                .try_for_each(|offsets| self.retry(|copies| Ok(copies.commit(group, offsets)?)));
            match committed {
                Err(ImportError::Client(error)) if in_use.contains(&error.code()) => {
                    self.skip_running_group(group)?;
                }
                other => other?,
            }
        }
        Ok(())
    }

    /// A value may be out of this cluster's bounds, which is no reason to withhold the records.
    fn set_group_configs(&mut self) {
        let source = self.source;
        for (group, configs) in &source.inventory().group_configs {
            let changes = configs.iter().map(|(key, value)| (key.clone(), Some(value.clone())));
            let (resource, changes) =
                (ConfigResource::Group(group.clone()), changes.collect::<Vec<_>>());
            let set =
                self.retry(|it| Ok(Configs::of(it.client()).alter(&resource, &changes, false)?));
            self.warnings.extend(set.err().map(|error| format!("not imported: {error}")));
        }
    }

    /// Waits until every node accepts producers, and no transaction of the source is still open.
    fn wait_until_open(&mut self) -> Result<(), ImportError> {
        let all: Vec<_> = self.topics.iter().map(|topic| topic.source).collect();
        for names in names(&all).chunks(REQUEST_ITEMS_MAX) {
            self.retry(|copies| {
                for node in copies.client().live_nodes()? {
                    let states = copies.states(Some(node.id), names)?;
                    if !states.iter().all(|state| matches!(state, CopyState::Promoted(_))) {
                        return Err(ImportError::Pending("opened the topics on all nodes"));
                    }
                }
                Ok(())
            })?;
        }
        self.retry(|copies| Ok(copies.refresh()?))?;
        for topic in all {
            let is_stable = |stable: BTreeMap<i32, i64>| {
                (0..).zip(&topic.partitions).all(|(index, it)| stable.get(&index) >= Some(&it.end))
            };
            self.retry(|copies| match is_stable(copies.stable_offsets(&topic.name)?) {
                true => Ok(()),
                false => Err(ImportError::Pending("aborted the source's open transactions")),
            })?;
        }
        Ok(())
    }
}

/// Each conflict is a topic's name, and a remark on the topic that has taken it.
fn reject_conflicts(conflicts: &[(&String, &str)]) -> Result<(), ImportError> {
    let describe =
        |&(name, remark): &(&String, &str)| (name.clone(), format!("topic {name}{remark}"));
    let (topics, descriptions) = conflicts.iter().map(describe).unzip();
    if conflicts.is_empty() { Ok(()) } else { Err(ImportError::Conflict { topics, descriptions }) }
}

fn names<'a>(topics: &[&'a SourceTopic]) -> Vec<&'a str> {
    topics.iter().map(|topic| topic.name.as_str()).collect()
}
