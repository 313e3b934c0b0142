//! What a restore does to one cluster: the store's contents, adapted to what that cluster has.
//!
//! Planning changes nothing, so a dry run has the same report, and a failure precedes the copy.

use std::collections::{BTreeMap, BTreeSet};
use std::error::Error;

use client::{Client, ClientError, ConfigResource, Configs, Copies, CopyState};
use importer::{BatchReader, ImportError, Inventory, Remark, Source};
use metadata::SCHEMAS_TOPIC;

use super::advice::this_command;
use super::broker_configs::BrokerConfigs;
use super::selection::Selection;
use super::settings::Settings;
use super::source::{BucketSource, now_ms};
use super::target::{Target, TargetNode};
use super::topic_choice::Candidate;
use super::topic_configs::TopicConfigs;

/// The most topics in one request.
const REQUEST_TOPICS_MAX: usize = 1_000;

pub(super) struct Plan<'a> {
    source: &'a BucketSource,
    selection: &'a Selection,
    settings: Option<&'a Settings>,
    inventory: Inventory,
    /// The dynamic configs that are added.
    configs: BrokerConfigs,
}

impl<'a> Plan<'a> {
    pub fn new(
        source: &'a BucketSource,
        selection: &'a Selection,
        settings: Option<&'a Settings>,
        chosen: &[Candidate],
        target: &Target,
        client: Client,
    ) -> Result<Plan<'a>, Box<dyn Error>> {
        let (inventory, configs) = (source.inventory().clone(), BrokerConfigs::default());
        let mut plan = Plan { source, selection, settings, inventory, configs };
        let mut copies = Copies::new(client);
        let nodes = TargetNode::fetch_all(copies.client())?;
        let lost_node = source.archive.node_catalog()?;
        if let Some(settings) = settings {
            let report = &mut plan.inventory;
            let restored = BTreeSet::from_iter(report.topics.iter().map(|it| it.name.as_str()));
            let has_others = target
                .topics
                .keys()
                .any(|it| it != SCHEMAS_TOPIC && !restored.contains(it.as_str()));
            settings.check(copies.client(), report)?;
            plan.configs =
                settings.configs.plan(copies.client(), has_others, &mut report.warnings)?;
            match &lost_node {
                Some(lost) => settings.configs.compare_files(lost, &nodes, &plan.configs, report),
                None => report.notes.push(
                    "the store lacks the lost cluster's server.properties; compare it with this \
                     cluster's yourself"
                        .to_owned(),
                ),
            }
            let omitted = lost_node.iter().flat_map(|it| &it.omitted);
            report
                .warnings
                .extend(omitted.map(|it| format!("not restored: {it}, which no backup has")));
        } else if !target.wrote(&source.archive.catalog) {
            let line =
                "the ACLs, roles, quotas, users and broker configs of the source are left out";
            plan.inventory.notes.push(line.to_owned());
        }
        // An idle cluster writes no manifests, but refreshes its catalogs.
        let running_ms =
            lost_node.map_or(0, |it| it.written_ms).max(source.archive.catalog.written_ms);
        plan.adapt_topics(&mut copies, &nodes, chosen, running_ms)?;
        plan.select_group_configs(copies.client())?;
        Ok(plan)
    }

    /// `running_ms` is the last time at which the source is known to have run.
    fn adapt_topics(
        &mut self,
        copies: &mut Copies,
        nodes: &[TargetNode],
        chosen: &[Candidate],
        running_ms: i64,
    ) -> Result<(), ClientError> {
        let none = BrokerConfigs::default();
        let mut values =
            Vec::from_iter(nodes.iter().map(|it| [none.values_of(it), self.configs.values_of(it)]));
        if values.is_empty() {
            values.push(Default::default());
            let line = "this user may not read the cluster's configs, so the topics may inherit other \
                        values than they did";
            self.inventory.warnings.push(line.to_owned());
        }
        let racks = nodes.iter().filter_map(|it| it.rack.clone()).collect();
        let (catalog, selection) = (&self.source.archive.catalog, self.selection);
        let mut configs = TopicConfigs::new(catalog, values, racks, selection.no_tiering);
        let suffix = selection.suffix.as_deref().unwrap_or_default();
        let deletions =
            chosen.iter().filter_map(|it| Some((it.topic.name.clone() + suffix, it.deleted_ms?)));
        let deletions = BTreeMap::from_iter(deletions);
        for topics in self.inventory.topics.chunks_mut(REQUEST_TOPICS_MAX) {
            let states = copies.states(None, &Vec::from_iter(topics.iter().map(|it| &*it.name)))?;
            for (topic, state) in topics.iter_mut().zip(states) {
                // Any other topic is complete, or a conflict.
                if matches!(state, CopyState::Absent | CopyState::ReadOnly(_)) {
                    let end_ms =
                        deletions.get(&topic.name).map_or(running_ms, |ms| running_ms.min(*ms));
                    configs.keep_inherited(topic);
                    configs.protect_records(
                        topic,
                        selection.until.is_none().then_some(end_ms),
                        now_ms(),
                    );
                }
            }
        }
        configs.report(&mut self.inventory);
        Ok(())
    }

    /// Group configs replace none either. A copy under another name leaves them alone.
    fn select_group_configs(&mut self, cluster: &mut Client) -> Result<(), ClientError> {
        let (selection, report) = (self.selection, &mut self.inventory);
        report.group_configs.retain(|group, _| {
            selection.suffix.is_none()
                && (selection.topics.is_empty() || report.group_offsets.contains_key(group))
        });
        for (group, configs) in &mut report.group_configs {
            let existing =
                match Configs::of(cluster).describe(&ConfigResource::Group(group.clone())) {
                    Err(error) if error.is_transient() => return Err(error),
                    // The import reports the same error when it sets the configs.
                    described => described.unwrap_or_default(),
                };
            for own in existing.into_iter().filter(|it| it.source == "group") {
                let (key, own) = (own.name, own.value.unwrap_or_default());
                if let Some(former) = configs.remove(&key).filter(|former| *former != own) {
                    let line =
                        format!("not restored: {key}={former}, because group {group} has {own}");
                    report.warnings.push(line);
                }
            }
        }
        report.group_configs.retain(|_, configs| !configs.is_empty());
        Ok(())
    }
}

impl Source for Plan<'_> {
    fn inventory(&self) -> &Inventory {
        &self.inventory
    }

    fn open(
        &self,
        topic: usize,
        partition: usize,
        offset: i64,
    ) -> Result<Box<dyn BatchReader + '_>, ImportError> {
        self.source.open(topic, partition, offset)
    }

    fn finish(&self) -> Result<Vec<String>, ImportError> {
        self.source.finish()
    }

    fn set_defaults(&self, cluster: &mut Client) -> Result<(), ImportError> {
        Ok(self.configs.apply(cluster)?)
    }

    fn skip_running_group(&self, group: &str) -> Option<Remark> {
        let line = format!("group {group} is running, and is left alone");
        Some(match self.selection.suffix {
            Some(_) => Remark::Note(line),
            None => Remark::Warning(format!(
                "{line}, so it may skip or repeat records; to give it the restored offsets, stop its \
                 consumers and run: {}",
                this_command().without(&["dry-run"]).with("group", group)
            )),
        })
    }

    fn configure(&self, cluster: &mut Client) -> Result<Vec<String>, ImportError> {
        Ok(self.settings.map_or(Ok(Vec::new()), |it| it.apply(cluster))?)
    }
}
