//! `millrace role add|remove|list`.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, json, printable, table};
use anyhow::{Result, ensure};
use clap::{Args, Subcommand};
use security::Principal;
use serde_json::json;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Add users to a role; ACLs name it as Role:NAME
    #[command(after_help = examples!("millrace role add traders alice bob"))]
    Add(Members),
    /// Remove users from a role
    #[command(after_help = examples!("millrace role remove traders bob"))]
    Remove(Members),
    /// List the members of all roles, or of one
    #[command(after_help = examples!("millrace role list traders"))]
    List {
        role: Option<String>,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Debug, Args)]
pub struct Members {
    /// The name of the role
    role: String,
    /// Users, as alice or User:alice
    #[arg(required = true)]
    users: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

fn role_name(text: &str) -> &str {
    text.strip_prefix("Role:").unwrap_or(text)
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Add(members) => change(&members, true),
        Command::Remove(members) => change(&members, false),
        Command::List { role, connect } => {
            let roles = connect.client()?.access().roles(role.as_deref().map(role_name))?;
            if connect.output == Output::Json {
                let roles = roles.iter().map(|(role, of)| json!({"role": role, "members": of}));
                return json(&roles.collect());
            }
            let rows = roles.iter().flat_map(|(role, members)| {
                members.iter().map(|member| vec![printable(role), printable(member)])
            });
            table(&["role", "member"], rows)
        }
    }
}

fn change(Members { role, users, connect }: &Members, add: bool) -> Result<()> {
    ensure!(!users.iter().any(|it| it.starts_with("Role:")), "a role cannot contain other roles");
    let user = |text: &String| Principal::user(text.strip_prefix("User:").unwrap_or(text));
    let (role, members): (_, Vec<_>) = (role_name(role), users.iter().map(user).collect());
    let names: Vec<&str> = members.iter().map(Principal::as_str).collect();
    let mut client = connect.client()?;
    if !add {
        // A typo would otherwise leave the intended user with its access.
        let current = client.access().roles(Some(role))?.remove(role).unwrap_or_default();
        for name in &names {
            ensure!(current.iter().any(|it| it == name), "{name} is not a member of role {role}");
        }
        connect.confirm(&format!("remove {} from role {role}", names.join(", ")))?;
    }
    client.access().set_role_members(role, &members, add)?;
    let (verb, preposition) = if add { ("added", "to") } else { ("removed", "from") };
    let sentence = format!("{verb} {} {preposition} Role:{role}", names.join(", "));
    done(connect.output, &sentence, &json!({"role": role, verb: names}))
}
