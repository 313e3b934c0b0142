//! `millrace link create|update|status|promote|reverse|delete`.

use super::reverse::Reverse;
use super::status;
use super::wait::until_possible;
use crate::command::Connect;
use crate::examples::examples;
use crate::output::{done, note};
use crate::position::duration;
use crate::profile::{BOOTSTRAP_KEY, Profiles};
use crate::security_flags::{Properties, read_properties};
use anyhow::{Context, Result, ensure};
use clap::{Args, Subcommand};
use client::{Links, Security};
use serde_json::json;
use std::path::PathBuf;
use std::time::Duration;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Start to mirror topics of another cluster, at the same offsets
    #[command(after_help = examples!(
        "millrace link create dc1 --source kafka-1:9092 --topics orders,payments",
        "millrace link create dc1 --source kafka-1:9093 --source-config dc1.properties --topics '*'",
        "millrace link create dc1 --source dc1:9092 --topics '*' --copy acls,roles,quotas,schemas",
    ))]
    Create(NewLink),
    /// Change the settings of a link, and retry its failed topics
    #[command(after_help = examples!(
        "millrace link update dc1 --topics orders,payments,refunds",
        "millrace link update dc1 --source kafka-1:9093 --source-config new-password.properties",
    ))]
    Update(Definition),
    /// Show the state and lag of all links, or of one
    #[command(visible_alias = "list", after_help = examples!("millrace link status dc1 --partitions"))]
    Status {
        name: Option<String>,
        /// Show a row for each partition
        #[arg(long)]
        partitions: bool,
        #[command(flatten)]
        connect: Connect,
    },
    /// Stop mirroring, and make the topics writable
    ///
    /// Stop the source's producers and consumers first. The command waits until every record and
    /// group offset is copied, and changes nothing if that does not happen in time.
    #[command(after_help = examples!(
        "millrace link promote dc1",
        "millrace link promote dc1 --topics orders",
        "millrace link promote dc1 --allow-data-loss",
    ))]
    Promote(Promote),
    /// Make the old site a mirror of the site that was promoted
    ///
    /// Run it on the old site, with the promoted site as --source. It lists the records that were
    /// never copied, and discards them only with --allow-data-loss. The source's access rules,
    /// configs and group offsets replace those here, as far as the link copies them. If it is
    /// interrupted, run it again, or cancel it with `link delete`.
    #[command(after_help = examples!(
        "millrace link reverse dc2 --source dc2:9092 --topics '*' --dry-run",
        "millrace link reverse dc2 --source dc2:9092 --topics '*' --allow-data-loss",
    ))]
    Reverse(Reverse),
    /// Delete a link; its promoted topics stay
    #[command(after_help = examples!("millrace link delete dc1"))]
    Delete {
        name: String,
        /// Also delete the topics that are not promoted, with their records
        #[arg(long, visible_alias = "delete-topics")]
        allow_data_loss: bool,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Debug, Args)]
pub struct NewLink {
    #[command(flatten)]
    pub(super) definition: Definition,
    /// Put this before the name of each mirror topic
    #[arg(long, value_name = "TEXT")]
    topic_prefix: Option<String>,
}

#[derive(Debug, Args)]
pub struct Definition {
    /// The name of the link
    pub(super) name: String,
    /// Brokers of the source cluster, separated by commas
    #[arg(long, visible_alias = "source-bootstrap", value_name = "HOST:PORT")]
    source: Option<String>,
    /// A Kafka client properties file with the source's security.protocol, ssl.* and sasl.* keys
    #[arg(long, value_name = "FILE")]
    source_config: Option<PathBuf>,
    /// Take the source's address and security settings from this profile
    #[arg(long, value_name = "NAME", conflicts_with = "source_config")]
    source_profile: Option<String>,
    /// Topics to mirror, separated by commas; * matches any text, and a leading ! excludes
    #[arg(long, visible_alias = "topic", value_name = "PATTERNS")]
    topics: Vec<String>,
    /// Groups whose offsets are synced, in the same form; '' for none (default: *)
    #[arg(long, visible_alias = "group", value_name = "PATTERNS")]
    groups: Vec<String>,
    /// Also copy these, separated by commas: acls, roles, quotas, schemas; '' for none
    #[arg(long, value_name = "KINDS")]
    copy: Vec<String>,
    /// Replicas of new mirror topics (default: the source's, at least default.replication.factor)
    #[arg(long, value_name = "N")]
    replication: Option<u16>,
    /// Time between syncs of topics, configs and group offsets (default: 5s)
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    sync_interval: Option<Duration>,
    #[command(flatten)]
    pub(super) connect: Connect,
}

#[derive(Debug, Args)]
pub struct Promote {
    /// The name of the link
    name: String,
    /// Promote only these mirror topics, separated by commas
    #[arg(long, visible_alias = "topic", value_name = "NAMES", value_delimiter = ',')]
    topics: Vec<String>,
    /// Promote now, without the source; records that are not copied yet are left behind
    #[arg(long, visible_alias = "force")]
    allow_data_loss: bool,
    /// How long to wait for the mirrors to catch up
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "60s")]
    timeout: Duration,
    #[command(flatten)]
    connect: Connect,
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Create(link) => {
            let (settings, definition) = (link.settings()?, link.definition);
            let mut client = definition.connect.client()?;
            Links::of(&mut client).create(&definition.name, &settings)?;
            definition.report("created", Links::of(&mut client))
        }
        Command::Update(definition) => {
            let mut client = definition.connect.client()?;
            Links::of(&mut client).update(&definition.name, &definition.settings()?)?;
            definition.report("updated", Links::of(&mut client))
        }
        Command::Status { name, partitions, connect } => {
            let links = Links::of(&mut connect.client()?).status(name.as_deref())?;
            status::print(&links, connect.output, partitions)
        }
        Command::Promote(promote) => promote.run(),
        Command::Reverse(reverse) => reverse.run(),
        Command::Delete { name, allow_data_loss, connect } => {
            let topics = if allow_data_loss { " and its mirror topics" } else { "" };
            connect.confirm(&format!("delete link {name}{topics}"))?;
            Links::of(&mut connect.client()?).delete(&name, allow_data_loss)?;
            done(connect.output, &format!("deleted link {name}"), &json!({"deleted": name}))
        }
    }
}

impl NewLink {
    pub(super) fn settings(&self) -> Result<Properties> {
        let mut settings = self.definition.settings()?;
        ensure!(settings.contains_key(BOOTSTRAP_KEY), "give the source's address with --source");
        ensure!(
            settings.contains_key("topics") || settings.contains_key("copy"),
            "name the topics to mirror with --topics"
        );
        settings.extend(self.topic_prefix.clone().map(|it| ("topic.prefix".to_owned(), it)));
        Ok(settings)
    }
}

impl Definition {
    fn settings(&self) -> Result<Properties> {
        let mut source = match (&self.source_config, &self.source_profile) {
            (Some(path), _) => read_properties(path)
                .with_context(|| format!("--source-config {}", path.display()))?,
            (None, Some(name)) => Profiles::of_user()?.read(name)?,
            (None, None) => Properties::new(),
        };
        let mut settings = Properties::new();
        if let Some(address) = self.source.clone().or(source.remove(BOOTSTRAP_KEY)) {
            settings = Security::self_contained(&source).context("the source's settings")?;
            settings.insert(BOOTSTRAP_KEY.to_owned(), address);
        } else {
            ensure!(source.is_empty(), "give the source's address with --source");
        }
        let list = |entries: &[String]| (!entries.is_empty()).then(|| entries.join(","));
        for (key, value) in [
            ("topics", list(&self.topics)),
            ("groups", list(&self.groups)),
            ("copy", list(&self.copy)),
            ("replication.factor", self.replication.map(|it| it.to_string())),
            ("sync.interval.ms", self.sync_interval.map(|it| it.as_millis().to_string())),
        ] {
            settings.extend(value.map(|value| (key.to_owned(), value)));
        }
        Ok(settings)
    }

    fn report(&self, verb: &str, mut links: Links<'_>) -> Result<()> {
        let topics = links.status(Some(&self.name))?.into_iter().flat_map(|link| link.topics);
        let names: Vec<_> = topics.filter(|it| it.state != "promoted").map(|it| it.name).collect();
        let sentence = format!("{verb} link {}; it mirrors {} topic(s)", self.name, names.len());
        done(self.connect.output, &sentence, &json!({verb: self.name, "topics": names}))
    }
}

impl Promote {
    fn run(self) -> Result<()> {
        let mut client = self.connect.client()?;
        let mut links = Links::of(&mut client);
        let status = links.status(Some(&self.name))?;
        status.iter().flat_map(|link| &link.notices).for_each(|it| note(&format!("problem: {it}")));
        let before = status.into_iter().flat_map(|link| link.topics);
        let mut before: Vec<_> = before.filter(|topic| topic.state != "promoted").collect();
        before.retain(|topic| self.topics.is_empty() || self.topics.contains(&topic.name));
        self.connect.confirm(&format!(
            "promote {} topic(s) of link {}",
            before.len(),
            self.name
        ))?;
        let promote = || links.promote(&self.name, &self.topics, self.allow_data_loss);
        until_possible(self.timeout, promote, |reason| {
            format!(
                "nothing was promoted: {reason}. Stop the source's clients and try again, or use \
                 --allow-data-loss if the source is lost"
            )
        })?;
        for topic in before.iter().filter(|_| self.allow_data_loss) {
            if let Some(lag @ 1..) = topic.lag() {
                note(&format!("{} lacked {lag} offsets at its last fetch", topic.name));
            }
        }
        let names: Vec<_> = before.iter().map(|topic| &topic.name).collect();
        let sentence = format!("promoted {} topic(s) of link {}", names.len(), self.name);
        let value = json!({"link": self.name, "promoted": names, "forced": self.allow_data_loss});
        done(self.connect.output, &sentence, &value)
    }
}
