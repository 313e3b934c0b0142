//! The options that choose what `millrace restore` takes from the store.

use std::path::PathBuf;

/// What to restore.
#[derive(Clone, clap::Args)]
pub(super) struct Selection {
    /// Restore only this topic; repeatable.
    #[arg(long = "topic", value_name = "TOPIC")]
    pub topics: Vec<String>,
    /// Do not restore this topic; repeatable.
    #[arg(long = "exclude-topic", value_name = "TOPIC")]
    pub excluded_topics: Vec<String>,
    /// Append this to the topics' names, to restore them beside topics that exist.
    #[arg(long, value_name = "TEXT")]
    pub suffix: Option<String>,
    /// Restore the last deleted topic of each --topic, although a newer topic has its name.
    #[arg(long, requires = "topics", conflicts_with = "unknown_segments")]
    pub deleted: bool,
    /// Restore the topic with this id, if several have had the name of a --topic; repeatable.
    #[arg(long = "topic-id", value_name = "ID", requires = "topics", conflicts_with_all = ["until", "unknown_segments"])]
    pub topic_ids: Vec<String>,
    /// Only give this group its offsets, after a restore has left it alone because it was running;
    /// repeatable.
    #[arg(long = "group", value_name = "GROUP",
        conflicts_with_all = ["suffix", "skip_groups", "settings_only", "unknown_segments", "verify", "list", "lost_offsets"])]
    pub groups: Vec<String>,
    /// Give groups their latest offsets, even if they then skip work whose output is not restored.
    #[arg(long, requires = "allow_data_loss", conflicts_with = "skip_groups")]
    pub latest_offsets: bool,
    /// Do not restore the offsets and configs of groups.
    #[arg(long)]
    pub skip_groups: bool,
    /// Turn tiering and backups off in the restored topics, for a cluster without an object store.
    #[arg(long)]
    pub no_tiering: bool,
    /// Skip lost records, transactions whose outcome is lost, and stale secrets, and report them.
    #[arg(long)]
    pub allow_data_loss: bool,
    /// Restore the segments and topics that the cluster reported as unknown, instead of its own.
    #[arg(long)]
    pub unknown_segments: bool,
    /// Restore the restore point of this time, or else end each partition before its first batch with
    /// a later timestamp; 2026-01-31T12:00:00.412Z or @MILLISECONDS.
    #[arg(long, value_name = "TIME", value_parser = cli::parse_instant)]
    pub until: Option<i64>,
    /// Do not restore ACLs, roles, quotas, users and broker configs; --topic, --suffix and
    /// --unknown-segments imply it.
    #[arg(long)]
    pub skip_settings: bool,
    /// Restore only ACLs, roles, quotas, users and broker configs.
    #[arg(long, conflicts_with_all = ["skip_settings", "topics", "suffix", "unknown_segments", "until"])]
    pub settings_only: bool,
    /// Also give each node the dynamic configs of the lost node with its id.
    #[arg(long)]
    pub node_configs: bool,
    /// A file with the lost cluster's millrace.backup.secrets.key (default: the key in
    /// --server-config).
    #[arg(long, value_name = "FILE")]
    pub secrets_key_file: Option<PathBuf>,
    /// Do not restore users and secret configs, which needs no key.
    #[arg(long, conflicts_with = "secrets_key_file")]
    pub skip_secrets: bool,
    /// Restore the last uploaded users and secret configs of a cluster that later ran without its key.
    #[arg(long, conflicts_with = "skip_secrets")]
    pub allow_stale_secrets: bool,
}

impl Selection {
    pub fn includes(&self, topic: &String) -> bool {
        (self.topics.is_empty() || self.topics.contains(topic))
            && !self.excluded_topics.contains(topic)
            && !self.settings_only
    }

    /// Settings concern the whole cluster, so a restore of single topics leaves them alone.
    pub fn includes_settings(&self) -> bool {
        !self.skip_settings
            && !self.unknown_segments
            && self.topics.is_empty()
            && self.groups.is_empty()
            && self.suffix.is_none()
    }
}
