//! Gives restored topics the effective configs that they had.
//!
//! Invariant: a value that a topic inherited stays inherited if every node gives the same value.
//! Otherwise it becomes an override, or a warning names the difference.

use std::collections::{BTreeMap, BTreeSet};

use config::{BACKUP_KEY, BrokerValues, Meaning, TopicConfig, TopicOverrides};
use importer::{Inventory, SourceTopic, listed};
use remote_log::TopicCatalog;

use super::advice::this_command;
use super::target::Values;

const RETENTION_KEY: &str = "retention.ms";
const HOUR_MS: i64 = 3_600_000;

/// The former value of each inherited key that differs, and its value in the target.
type Differences = BTreeMap<String, (String, String)>;

/// Adapts the configs of one topic after another, and collects the report.
pub(super) struct TopicConfigs {
    /// The values of one node before the restore sets any defaults, and afterwards.
    values: [BrokerValues; 2],
    /// Likewise, over all nodes.
    differences: [Differences; 2],
    racks: BTreeSet<String>,
    no_tiering: bool,
    /// The topics of each difference, and whether they keep the former value.
    affected: BTreeMap<(bool, String, (String, String)), Vec<String>>,
    /// The topics whose oldest records have outlived their retention.
    expiring: Vec<String>,
    warnings: Vec<String>,
}

impl TopicConfigs {
    /// `nodes` has the values of each node before the restore sets any defaults, and afterwards.
    pub fn new(
        catalog: &TopicCatalog,
        nodes: Vec<[BrokerValues; 2]>,
        racks: BTreeSet<String>,
        no_tiering: bool,
    ) -> TopicConfigs {
        let differences = [0, 1].map(|when| {
            nodes.iter().flat_map(|values| differences(catalog, &values[when])).collect()
        });
        TopicConfigs {
            values: nodes.into_iter().next().unwrap_or_default(),
            differences,
            racks,
            no_tiering,
            affected: BTreeMap::new(),
            expiring: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Adds overrides for the values that the topic would not inherit.
    pub fn keep_inherited(&mut self, topic: &mut SourceTopic) {
        let [before, after] = &self.values;
        let mut wanted = self.differences[1].clone();
        // The cluster validates the topic before the restore has set the defaults that it relies on.
        if !is_valid(&topic.configs, before) && is_valid(&topic.configs, after) {
            wanted.extend(self.differences[0].clone());
        }
        wanted.retain(|key, _| !topic.configs.contains_key(key));
        if self.no_tiering {
            wanted.remove(BACKUP_KEY);
        }
        let suitable = wanted.iter().filter(|(key, (former, _))| self.suits_site(key, former));
        let mut pins = Values::from_iter(suitable.map(|(key, it)| (key.clone(), it.0.clone())));
        let joined = |pins: &Values| {
            Values::from_iter(topic.configs.clone().into_iter().chain(pins.clone()))
        };
        // A cluster without an object store rejects a backup interval.
        if !pins.is_empty() && !is_valid(&joined(&pins), after) {
            pins.remove(BACKUP_KEY);
        }
        topic.configs = joined(&pins);
        for (key, values) in wanted {
            let entry = self.affected.entry((pins.contains_key(&key), key, values));
            entry.or_default().push(topic.name.clone());
        }
    }

    /// An override must neither turn this cluster's backups off, nor name the racks of another site.
    fn suits_site(&self, key: &str, former: &str) -> bool {
        match key {
            BACKUP_KEY => former != "-1",
            "millrace.leader.racks" => {
                former.split(',').all(|rack| rack.is_empty() || self.racks.contains(rack))
            }
            _ => true,
        }
    }

    /// Keeps retention from undoing the restore of a topic's state of `state_ms`.
    ///
    /// The oldest records of a busy topic are always about to expire, which is only noted. Once half of
    /// its retention has passed since that state, most restored records are, so the retention is raised.
    /// That also holds without a time, for a restore of the past: it may be meant for the expired records.
    pub fn protect_records(&mut self, topic: &mut SourceTopic, state_ms: Option<i64>, now_ms: i64) {
        let overrides = TopicOverrides::from_stored(topic.configs.clone());
        let config = TopicConfig::resolve(&overrides, &self.values[1]);
        if !config.cleanup_policy.delete {
            return;
        }
        let (name, retention_ms) = (&topic.name, config.retention_ms);
        let bytes_max = u64::try_from(config.retention_bytes).unwrap_or(u64::MAX);
        if topic
            .partitions
            .iter()
            .any(|it| it.bytes > bytes_max.saturating_add(config.segment_bytes))
        {
            let lift = this_command().other("topic alter", &[name.as_str()]);
            self.warnings.push(format!(
                "{name} exceeds its retention.bytes={bytes_max}, so its oldest records will be deleted; \
                 to keep them, run: {}",
                lift.with("config", "retention.bytes=-1")
            ));
        }
        let filled = topic.partitions.iter().filter(|it| it.end > it.log_start);
        let oldest_ms = filled.filter_map(|it| it.first_timestamp_ms).filter(|ms| *ms >= 0).min();
        let Some(age_ms) = oldest_ms.map(|ms| now_ms - ms).filter(|_| retention_ms >= 0) else {
            return;
        };
        if age_ms <= retention_ms {
            return;
        }
        let raised_ms =
            age_ms.saturating_add(retention_ms.max(HOUR_MS)) / HOUR_MS * HOUR_MS + HOUR_MS;
        let mut raised = topic.configs.clone();
        let own = raised.insert(RETENTION_KEY.to_owned(), raised_ms.to_string());
        if state_ms.is_some_and(|ms| now_ms.saturating_sub(ms) <= retention_ms / 2)
            || !is_valid(&raised, &self.values[1])
        {
            self.expiring.push(name.clone());
            return;
        }
        let alter = this_command().other("topic alter", &[name.as_str()]);
        let undo = match own {
            Some(own) => alter.with("config", &format!("{RETENTION_KEY}={own}")),
            None => alter.with("delete-config", RETENTION_KEY),
        };
        self.warnings.push(format!(
            "{name} gets retention.ms={raised_ms}, because its {retention_ms} would delete the restored \
             records at once; when you no longer need them, run: {undo}"
        ));
        topic.configs = raised;
    }

    pub fn report(self, report: &mut Inventory) {
        let alter = |topic: &str| this_command().other("topic alter", &[topic]);
        for ((is_kept, key, (former, own)), topics) in self.affected {
            let (names, first) = (listed(&topics), &topics[0]);
            match is_kept {
                true => report.notes.push(format!(
                    "{key}={former} was inherited, and is now a config of {names}, because this \
                     cluster's default is {own}; to let {first} follow the default{}, run: {}",
                    if key.starts_with("retention.") || key == "cleanup.policy" {
                        ", which may delete its records"
                    } else {
                        ""
                    },
                    alter(first).with("delete-config", &key)
                )),
                false => report.warnings.push(format!(
                    "not restored: the inherited {key}={former} of {names}; this cluster's default \
                     is {own}"
                )),
            }
        }
        if let Some(first) = self.expiring.first() {
            report.notes.push(format!(
                "retention will soon delete the oldest records of {}; to keep those of {first}, run: {}",
                listed(&self.expiring),
                alter(first).with("config", "retention.ms=-1")
            ));
        }
        report.warnings.extend(self.warnings);
        report.is_retention_checked = true;
    }
}

fn differences(catalog: &TopicCatalog, node: &BrokerValues) -> Differences {
    let inherited = TopicConfig::resolve(&TopicOverrides::default(), node);
    let differing = catalog.topic_defaults.iter().filter_map(|(key, former)| {
        config::topic_key(key).filter(|it| it.meaning == Meaning::Applied)?;
        let own = inherited.text_of(key).filter(|own| own != former)?;
        Some((key.clone(), (former.clone(), own)))
    });
    differing.collect()
}

fn is_valid(configs: &Values, node: &BrokerValues) -> bool {
    TopicOverrides::from_stored(configs.clone()).check_inherited(node).is_ok()
}
