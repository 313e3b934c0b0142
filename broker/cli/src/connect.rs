//! The options that every client command has: which cluster to use, how to log in, and how to print.
//!
//! A flag wins over the environment, and so does a profile or a file that a flag names. Variables win
//! over a profile that no flag names. The current profile applies only if no address is given, so
//! its credentials never go to another cluster by accident.
//!
//! The address in a `--command-config` file is not used: released scripts would otherwise reach
//! another cluster than before. If it differs, commands warn, and destructive ones fail.

use crate::error_format::with_clause;
use crate::given::{Given, is_flag};
use crate::output::{note, printable};
use crate::profile::{BOOTSTRAP_KEY, Profiles};
use crate::question::{self, CONFIRM_KEY};
use crate::security_flags::{Origin, Properties, SecurityFlags};
use anyhow::{Result, bail};
use clap::{Args, ValueEnum};
use client::{Client, ClientError, Security};
use std::sync::Once;

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";
const BOOTSTRAP_VARIABLE: &str = "MILLRACE_BOOTSTRAP";
pub const REGISTRY_KEY: &str = "schema.registry.url";

#[derive(Debug, Args)]
pub struct Connect {
    /// A node of the cluster; several are separated by commas (default: the current profile's, or
    /// localhost:9092)
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        env = BOOTSTRAP_VARIABLE
    )]
    bootstrap: Option<Given<String>>,
    /// Use the address and security settings of this profile
    #[arg(long, value_name = "NAME", env = "MILLRACE_PROFILE")]
    profile: Option<Given<String>>,
    /// Do not ask before a destructive command, even if the profile says so
    #[arg(short, long)]
    yes: bool,
    /// How results are printed
    #[arg(short, long, value_enum, default_value = "table")]
    pub output: Output,
    #[command(flatten)]
    security: SecurityFlags,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Output {
    Table,
    Json,
}

/// A cluster and how to connect to it.
#[derive(Clone)]
pub struct Target {
    pub bootstrap: String,
    pub security: Security,
}

impl Connect {
    pub fn client(&self) -> Result<Client> {
        let Target { bootstrap, security } = self.target()?;
        Client::connect_with(&bootstrap, &security).map_err(|error| match self.advice(&error) {
            // Callers recognize a transient error by its type, which a clause would hide.
            Some(advice) if !error.is_transient() => with_clause(&error.into(), &advice),
            _ => error.into(),
        })
    }

    /// The options to add after a failure to connect, if the profiles explain it.
    pub fn advice(&self, error: &ClientError) -> Option<String> {
        let in_effect = self.profile().ok()?.map(|(name, _)| name);
        match (error, in_effect) {
            (ClientError::NoBroker { .. }, None) => {
                Some(match Profiles::of_user().ok().and_then(|it| it.current().ok()?) {
                    Some(name) => format!(
                        "add --profile {name}, because an address alone does not use the current \
                         profile"
                    ),
                    None => "add --profile NAME, --command-config FILE or --tls-ca FILE".to_owned(),
                })
            }
            (ClientError::Connect { .. }, Some(name))
                if self.bootstrap.is_none() && error.is_transient() =>
            {
                Some(format!("to log in to another host as usual, also add --profile {name}"))
            }
            _ => None,
        }
    }

    pub fn target(&self) -> Result<Target> {
        // A command may connect several times.
        static WARNED: Once = Once::new();
        let (mut properties, conflict) = self.resolve()?;
        if let Some(conflict) = conflict {
            WARNED.call_once(|| note(&printable(&format!("millrace: {conflict}"))));
        }
        let bootstrap = properties.remove(BOOTSTRAP_KEY).unwrap_or(DEFAULT_BOOTSTRAP.to_owned());
        Ok(Target { bootstrap, security: Security::from_properties(&properties)? })
    }

    /// Names the cluster on which `action`, as in "delete topic orders", is about to happen, and asks
    /// first if the profile says so. Every destructive command calls it before its first change.
    pub fn confirm(&self, action: &str) -> Result<()> {
        self.confirm_at(action, &self.cluster()?)
    }

    /// Like [`Self::confirm`], for a `place` other than the cluster.
    pub fn confirm_at(&self, action: &str, place: &str) -> Result<()> {
        let (properties, conflict) = self.resolve()?;
        if let Some(conflict) = conflict {
            bail!("nothing was changed: {conflict}");
        }
        let (name, mut profile) = self.profile()?.unzip();
        let is_own = |profile: &Properties| overlap(address_in(profile), address_in(&properties));
        let relation = if profile.as_ref().is_some_and(is_own) { "" } else { "not that of " };
        let name = name.map(|name| format!(" ({relation}profile {name})")).unwrap_or_default();
        let setting = profile.as_mut().and_then(|it| it.remove(CONFIRM_KEY)).filter(|_| !self.yes);
        question::confirm(&format!("{action} on {place}{name}"), setting.as_deref())
    }

    /// Whether `--yes` was given.
    pub fn has_yes(&self) -> bool {
        self.yes
    }

    /// Whether [`Self::confirm`] asks a question.
    pub fn asks(&self) -> Result<bool> {
        let setting = self.profile()?.and_then(|(_, mut profile)| profile.remove(CONFIRM_KEY));
        Ok(!self.yes && setting.is_some_and(|it| it.eq_ignore_ascii_case("true")))
    }

    /// The cluster as messages name it.
    pub fn cluster(&self) -> Result<String> {
        Ok(format!("cluster {}", address_in(&self.properties()?)))
    }

    /// The client properties that result from the profile, the file and the flags.
    pub fn properties(&self) -> Result<Properties> {
        Ok(self.resolve()?.0)
    }

    /// The properties, and a message if the file has the address of another cluster.
    fn resolve(&self) -> Result<(Properties, Option<String>)> {
        let mut profile = self.profile()?.map(|(_, properties)| properties).unwrap_or_default();
        let own = profile.remove(BOOTSTRAP_KEY);
        let given = self.bootstrap.as_ref().and_then(|it| it.get(!is_flag(&self.profile)));
        let bootstrap = given.cloned().or(own.clone());
        // Schema commands would otherwise still go to the cluster that the flag has replaced.
        if is_flag(&self.bootstrap) && !is_flag(&self.profile) && bootstrap != own {
            profile.remove(REGISTRY_KEY);
        }
        let variable = std::env::var(BOOTSTRAP_VARIABLE).ok();
        let origin = match is_flag(&self.profile) {
            true if variable.is_some() && variable != bootstrap => Origin::FlagForOtherCluster,
            true => Origin::Flag,
            false => Origin::Implicit,
        };
        let mut properties = self.security.apply(profile, origin)?;
        let in_file = properties.remove(BOOTSTRAP_KEY);
        properties.extend(bootstrap.map(|address| (BOOTSTRAP_KEY.to_owned(), address)));
        let overrides_file =
            is_flag(&self.bootstrap) || given.is_some() && !self.security.names_file();
        let used = address_in(&properties);
        let conflict = in_file.filter(|it| !overrides_file && !overlap(it, used)).map(|unused| {
            format!(
                "the --command-config file has {BOOTSTRAP_KEY}={unused}, but the command goes to \
                 {used}; name the cluster with --bootstrap"
            )
        });
        Ok((properties, conflict))
    }

    /// The address of the schema registry, given the value of `--registry` or its variable.
    /// `None` if the cluster must be asked for it.
    pub fn registry(&self, option: Option<&Given<String>>) -> Result<Option<String>> {
        let own = self.properties()?.remove(REGISTRY_KEY);
        let is_named = is_flag(&self.profile) || own.is_some() && self.security.names_file();
        Ok(option.and_then(|it| it.get(!is_named)).cloned().or(own))
    }

    /// The name and the content of the profile in effect.
    fn profile(&self) -> Result<Option<(String, Properties)>> {
        let name = match (&self.profile, &self.bootstrap) {
            (Some(name), _) => Some(name.value.clone()),
            (None, Some(_)) => None,
            (None, None) => Profiles::of_user().map_or(Ok(None), |it| it.current())?,
        };
        let Some(name) = name else { return Ok(None) };
        let properties = Profiles::of_user()?.read(&name)?;
        Ok(Some((name, properties)))
    }
}

impl Target {
    pub fn client(&self) -> Result<Client> {
        Ok(Client::connect_with(&self.bootstrap, &self.security)?)
    }
}

fn address_in(properties: &Properties) -> &str {
    properties.get(BOOTSTRAP_KEY).map_or(DEFAULT_BOOTSTRAP, String::as_str)
}

/// Whether two lists of addresses have a node in common.
fn overlap(first: &str, second: &str) -> bool {
    let nodes = |list: &str| -> Vec<String> {
        let nodes = list.split(',').map(str::trim).filter(|node| !node.is_empty());
        nodes.map(|node| node.to_ascii_lowercase().replace("localhost:", "127.0.0.1:")).collect()
    };
    let second = nodes(second);
    nodes(first).iter().any(|node| second.contains(node))
}
