//! The options that every client command has: which cluster to use, how to log in, and how to print.
//!
//! A flag wins over its environment variable, and both over the profile. The current profile applies
//! only if no address is given, so its credentials never go to another cluster by accident.

use crate::profile::{BOOTSTRAP_KEY, Profiles};
use crate::security_flags::{Properties, SecurityFlags};
use anyhow::Result;
use clap::{Args, ValueEnum};
use client::{Client, Security};

const DEFAULT_BOOTSTRAP: &str = "localhost:9092";

#[derive(Debug, Args)]
pub struct Connect {
    /// A node of the cluster; several are separated by commas (default: the current profile's, or
    /// localhost:9092)
    #[arg(
        short,
        long,
        visible_alias = "bootstrap-server",
        value_name = "HOST:PORT",
        env = "MILLRACE_BOOTSTRAP"
    )]
    bootstrap: Option<String>,
    /// Use the address and security settings of this profile
    #[arg(long, value_name = "NAME", env = "MILLRACE_PROFILE")]
    profile: Option<String>,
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
        self.target()?.client()
    }

    pub fn target(&self) -> Result<Target> {
        let mut properties = self.properties()?;
        let bootstrap = properties.remove(BOOTSTRAP_KEY).unwrap_or(DEFAULT_BOOTSTRAP.to_owned());
        Ok(Target { bootstrap, security: Security::from_properties(&properties)? })
    }

    /// The client properties that result from the profile, the file and the flags.
    pub fn properties(&self) -> Result<Properties> {
        let profile = match (&self.profile, &self.bootstrap) {
            (Some(name), _) => Profiles::of_user()?.read(name)?,
            (None, Some(_)) => Properties::new(),
            (None, None) => {
                Profiles::of_user().map_or(Ok(Properties::new()), |it| it.read_current())?
            }
        };
        let bootstrap = self.bootstrap.clone().or(profile.get(BOOTSTRAP_KEY).cloned());
        let mut properties = self.security.apply(profile)?;
        properties.remove(BOOTSTRAP_KEY);
        properties.extend(bootstrap.map(|address| (BOOTSTRAP_KEY.to_owned(), address)));
        Ok(properties)
    }
}

impl Target {
    pub fn client(&self) -> Result<Client> {
        Ok(Client::connect_with(&self.bootstrap, &self.security)?)
    }
}
