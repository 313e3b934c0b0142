//! `millrace user set|delete|list`: users with SCRAM passwords.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::input::{Input, Lines};
use crate::output::{done, json, printable, table};
use anyhow::{Context, Result, bail, ensure};
use clap::Subcommand;
use security::ScramMechanism;
use serde_json::json;
use std::io::{IsTerminal, stdin};

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Create a user or change its password, which is read from standard input
    #[command(after_help = examples!("millrace user set alice < password.txt"))]
    Set {
        name: String,
        /// Only for this mechanism, SCRAM-SHA-256 or SCRAM-SHA-512; default: both
        #[arg(long, value_name = "MECHANISM", value_parser = mechanism)]
        scram: Option<ScramMechanism>,
        /// PBKDF2 iterations
        #[arg(long, default_value_t = 4096, value_parser = clap::value_parser!(u16).range(4096..=16384))]
        iterations: u16,
        #[command(flatten)]
        connect: Connect,
    },
    /// Delete a user's credentials; its ACLs, roles and open connections remain
    #[command(after_help = examples!("millrace user delete alice"))]
    Delete {
        name: String,
        #[command(flatten)]
        connect: Connect,
    },
    /// List the users and their mechanisms
    #[command(after_help = examples!("millrace user list"))]
    List {
        #[command(flatten)]
        connect: Connect,
    },
}

fn mechanism(text: &str) -> Result<ScramMechanism, &'static str> {
    ScramMechanism::from_name(&text.to_uppercase()).ok_or("use SCRAM-SHA-256 or SCRAM-SHA-512")
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Set { name, scram, iterations, connect } => {
            let (mut client, password) = (connect.client()?, read_password()?);
            for mechanism in ScramMechanism::ALL {
                if scram.is_none_or(|only| only == mechanism) {
                    client.access().set_password(&name, mechanism, &password, iterations)?;
                }
            }
            done(connect.output, &format!("set the password of user {name}"), &json!({"set": name}))
        }
        Command::Delete { name, connect } => {
            let mut client = connect.client()?;
            let credentials = client.access().scram_users()?.remove(&name).with_context(|| {
                format!("user {name} does not exist; `millrace user list` shows those that do")
            })?;
            connect.confirm(&format!("delete user {name}"))?;
            for (mechanism, _) in credentials {
                client.access().delete_credential(&name, mechanism)?;
            }
            done(connect.output, &format!("deleted user {name}"), &json!({"deleted": name}))
        }
        Command::List { connect } => {
            let users = connect.client()?.access().scram_users()?;
            let rows = users.iter().flat_map(|(user, credentials)| {
                credentials.iter().map(move |(mechanism, count)| (user, mechanism.name(), count))
            });
            if connect.output == Output::Json {
                let rows = rows.map(|(user, mechanism, iterations)| {
                    json!({"user": user, "mechanism": mechanism, "iterations": iterations})
                });
                return json(&rows.collect());
            }
            let rows =
                rows.map(|(user, it, count)| vec![printable(user), it.into(), count.to_string()]);
            table(&["user", "mechanism", "iterations"], rows)
        }
    }
}

/// An argument would show the password in the process list, and a terminal would echo it.
fn read_password() -> Result<String> {
    const HOW: &str = "pipe the password into this command, as in: \
                       read -rs PW; echo \"$PW\" | millrace user set alice";
    ensure!(!stdin().is_terminal(), HOW);
    let mut lines = Lines::of(stdin(), false);
    loop {
        match lines.next().context("cannot read the password")? {
            Input::Line(line) if !line.is_empty() => {
                return String::from_utf8(line).ok().context("the password is not UTF-8");
            }
            Input::Line(_) | Input::Pause => {}
            Input::End => bail!("the password is empty; {HOW}"),
        }
    }
}
