//! `millrace acl add|remove|list`.

use crate::command::{Connect, Output};
use crate::examples::examples;
use crate::output::{done, json, printable, table};
use anyhow::{Result, bail, ensure};
use clap::{ArgGroup, Args, Subcommand};
use security::{
    Acl, AclFilter, Operation, PatternFilter, PatternType, Permission, Principal, Resource,
    ResourceType,
};
use serde_json::json;
use std::collections::BTreeSet;
use std::net::IpAddr;

#[derive(Debug, Subcommand)]
pub enum Command {
    /// Allow or deny operations on resources
    #[command(after_help = examples!(
        "millrace acl add --allow User:alice --consumer --topic orders --group billing",
    ))]
    Add(Rules),
    /// Remove the ACLs that `add` creates with the same options
    #[command(after_help = examples!(
        "millrace acl remove --allow User:alice --producer --topic orders",
    ))]
    Remove(Rules),
    /// List all ACLs, or those that apply to the given resources
    #[command(after_help = examples!("millrace acl list --topic orders"))]
    List {
        /// Only the ACLs of this principal
        #[arg(long, value_parser = Principal::parse)]
        principal: Option<Principal>,
        #[command(flatten)]
        resources: Resources,
        #[command(flatten)]
        connect: Connect,
    },
}

#[derive(Debug, Args)]
pub struct Resources {
    /// A topic, or * for all; repeatable
    #[arg(long, value_name = "NAME")]
    topic: Vec<String>,
    /// A group, or * for all; repeatable
    #[arg(long, value_name = "ID")]
    group: Vec<String>,
    /// A transactional id, or * for all; repeatable
    #[arg(long, value_name = "ID")]
    transactional_id: Vec<String>,
    /// The cluster
    #[arg(long)]
    cluster: bool,
    /// A delegation token, or * for all; repeatable
    #[arg(long, value_name = "ID")]
    delegation_token: Vec<String>,
    /// A principal as the owner of delegation tokens, such as User:alice; repeatable
    #[arg(long, value_name = "PRINCIPAL")]
    token_owner: Vec<String>,
}

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("who").args(["allow", "deny"]).required(true))]
#[command(group = ArgGroup::new("what").args(["operation", "producer", "consumer"]).required(true).multiple(true))]
pub struct Rules {
    /// A principal to allow, such as User:alice, Role:traders or User:*; repeatable
    #[arg(long, value_name = "PRINCIPAL", value_parser = Principal::parse)]
    allow: Vec<Principal>,
    /// A principal to deny, which overrides every grant; repeatable
    #[arg(long, value_name = "PRINCIPAL", value_parser = Principal::parse)]
    deny: Vec<Principal>,
    /// Operations, separated by commas: all, read, write, create, delete, alter, describe,
    /// describe-configs, alter-configs and others
    #[arg(long, value_delimiter = ',', value_parser = operation)]
    operation: Vec<Operation>,
    /// What a producer needs: write, describe and create on the topics, and write and describe on
    /// the transactional ids
    #[arg(long, requires = "topic", conflicts_with = "deny")]
    producer: bool,
    /// What a consumer needs: read and describe on the topics, and read on the groups
    #[arg(long, requires = "topic", requires = "group", conflicts_with = "deny")]
    consumer: bool,
    #[command(flatten)]
    resources: Resources,
    /// Treat the names of the resources as prefixes
    #[arg(long)]
    prefixed: bool,
    /// Only for clients at this IP address, or in a subnet such as 10.0.0.0/8; repeatable
    #[arg(long, value_name = "ADDRESS", value_parser = parse_host)]
    host: Vec<String>,
    #[command(flatten)]
    connect: Connect,
}

fn operation(text: &str) -> Result<Operation, String> {
    let name = text.replace(['-', '_'], "");
    let mut all = Operation::ALL.iter().copied();
    all.find(|it| it.name().eq_ignore_ascii_case(&name))
        .ok_or_else(|| format!("the operations are {}", names(Operation::ALL.iter().copied())))
}

fn names(operations: impl Iterator<Item = Operation>) -> String {
    operations.map(Operation::name).collect::<Vec<_>>().join(", ")
}

/// A subnet keeps its spelling, because ACLs are deleted by their text. Only `add` validates it,
/// since earlier releases stored malformed ones.
fn parse_host(text: &str) -> Result<String, &'static str> {
    match text.parse::<IpAddr>() {
        Ok(address) => Ok(address.to_string()),
        Err(_) if text.contains('/') => Ok(text.to_owned()),
        Err(_) => Err("expected an IP address, or a subnet such as 10.0.0.0/8"),
    }
}

impl Resources {
    fn all(&self) -> Vec<Resource<'_>> {
        let lists = [
            (ResourceType::Topic, &self.topic),
            (ResourceType::Group, &self.group),
            (ResourceType::TransactionalId, &self.transactional_id),
            (ResourceType::DelegationToken, &self.delegation_token),
            (ResourceType::User, &self.token_owner),
        ];
        let named = lists.into_iter();
        let named =
            named.flat_map(|(kind, names)| names.iter().map(move |name| Resource { kind, name }));
        named.chain(self.cluster.then_some(Resource::CLUSTER)).collect()
    }
}

impl Rules {
    fn operations(&self, kind: ResourceType) -> Result<Vec<Operation>> {
        use Operation::{All, Create, Describe, Read, Write};
        let applies = |operation: &Operation| kind.operations().contains(*operation);
        if let Some(other) = self.operation.iter().find(|it| **it != All && !applies(it)) {
            let valid = names(Operation::ALL.iter().copied().filter(applies));
            bail!("{other} is not an operation on a {kind} resource, which has All, {valid}");
        }
        let mut operations = self.operation.clone();
        match kind {
            ResourceType::Topic if self.producer => operations.extend([Write, Describe, Create]),
            ResourceType::TransactionalId if self.producer => operations.extend([Write, Describe]),
            _ => {}
        }
        match kind {
            ResourceType::Topic if self.consumer => operations.extend([Read, Describe]),
            ResourceType::Group if self.consumer => operations.push(Read),
            _ => {}
        }
        ensure!(!operations.is_empty(), "give --operation for the {kind} resource");
        Ok(operations)
    }

    fn acls(&self) -> Result<Vec<Acl>> {
        let resources = self.resources.all();
        ensure!(!resources.is_empty(), "name a resource, such as --topic orders or --cluster");
        let (permission, principals) = match self.allow.is_empty() {
            true => (Permission::Deny, &self.deny),
            false => (Permission::Allow, &self.allow),
        };
        let mut hosts = self.host.clone();
        hosts.extend(self.host.is_empty().then(|| "*".to_owned()));
        let mut acls = BTreeSet::new();
        for Resource { kind, name } in resources {
            let is_prefix = self.prefixed && kind != ResourceType::Cluster;
            ensure!(!is_prefix || !name.ends_with('*'), "write the prefix {name} without its *");
            for operation in self.operations(kind)? {
                for principal in principals {
                    acls.extend(hosts.iter().map(|host| Acl {
                        resource_type: kind,
                        pattern_type: if is_prefix {
                            PatternType::Prefixed
                        } else {
                            PatternType::Literal
                        },
                        resource_name: name.to_owned(),
                        principal: principal.clone(),
                        host: host.clone(),
                        operation,
                        permission,
                    }));
                }
            }
        }
        Ok(acls.into_iter().collect())
    }
}

pub fn run(command: Command) -> Result<()> {
    match command {
        Command::Add(rules) => {
            let acls = rules.acls()?;
            acls.iter().filter(|acl| acl.has_subnet()).try_for_each(Acl::validate)?;
            let mut client = rules.connect.client()?;
            client.access().create_acls(&acls)?;
            let principals = rules.allow.iter().chain(&rules.deny);
            principals.clone().filter_map(type_warning).for_each(|text| crate::output::note(&text));
            for role in principals.filter(|it| it.kind() == "Role") {
                // The ACLs exist now, so a failed lookup must not fail the command.
                let found = client.access().roles(Some(role.name()));
                if found.is_ok_and(|roles| roles.values().all(Vec::is_empty)) {
                    crate::output::note(&format!(
                        "warning: {} has no members, so only an OAuth claim can give a client that \
                         role; `millrace role list` shows the roles that have members",
                        printable(role.as_str())
                    ));
                }
            }
            print(&acls, rules.connect.output)
        }
        Command::Remove(rules) => {
            let acls = rules.acls()?;
            rules.connect.confirm(&format!("remove {} ACL(s)", acls.len()))?;
            let removed = rules.connect.client()?.access().delete_acls(&acls)?;
            ensure!(removed > 0, "no such ACL exists; `millrace acl list` shows those that do");
            let sentence = format!("removed {removed} ACL(s)");
            done(rules.connect.output, &sentence, &json!({"removed": removed}))
        }
        Command::List { principal, resources, connect } => {
            let all = AclFilter { principal: principal.map(String::from), ..AclFilter::default() };
            let on = |resource: Resource<'_>| AclFilter {
                resource_type: Some(resource.kind),
                resource_name: Some(resource.name.to_owned()),
                pattern: PatternFilter::Match,
                ..all.clone()
            };
            let mut filters: Vec<_> = resources.all().into_iter().map(on).collect();
            if filters.is_empty() {
                filters.push(all);
            }
            let (mut client, mut acls) = (connect.client()?, BTreeSet::new());
            for filter in &filters {
                acls.extend(client.access().acls(filter)?);
            }
            print(&Vec::from_iter(acls), connect.output)
        }
    }
}

/// Kafka stores any principal, but every session here is a `User` with `Role`s, or a `Local` user.
fn type_warning(principal: &Principal) -> Option<String> {
    let is_uid = |name: &str| name.parse::<u32>().is_ok_and(|uid| uid.to_string() == name);
    let reason = match principal.kind() {
        "User" | "Role" => return None,
        "Local" if is_uid(principal.name()) => return None,
        "Local" => "a local user is named by its numeric user id, as in Local:1000",
        _ => "the principal types are User, Role and Local, and they are case-sensitive",
    };
    Some(format!("warning: {} matches no client; {reason}", printable(principal.as_str())))
}

fn print(acls: &[Acl], output: Output) -> Result<()> {
    const COLUMNS: [&str; 7] =
        ["permission", "principal", "operation", "resource", "pattern", "name", "host"];
    fn row(acl: &Acl) -> [&str; 7] {
        [
            acl.permission.name(),
            acl.principal.as_str(),
            acl.operation.name(),
            acl.resource_type.name(),
            acl.pattern_type.name(),
            &acl.resource_name,
            &acl.host,
        ]
    }
    let object = |acl| serde_json::Value::from_iter(COLUMNS.into_iter().zip(row(acl)));
    match output {
        Output::Json => json(&acls.iter().map(object).collect()),
        Output::Table => table(&COLUMNS, acls.iter().map(|acl| row(acl).map(printable).to_vec())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_principal_type_that_no_client_has_is_warned_about() {
        let warning = |text| type_warning(&Principal::parse(text).unwrap());
        assert!(warning("user:carol").unwrap().contains("user:carol matches no client"));
        assert_eq!((warning("User:carol"), warning("Role:traders")), (None, None));
        assert_eq!(warning("Local:1000"), None);
    }

    #[test]
    fn a_local_user_that_is_not_a_plain_user_id_is_warned_about() {
        let warning = |text| type_warning(&Principal::parse(text).unwrap());
        for text in
            ["Local:daemon", "Local:*", "Local:01", "Local:+1", "Local:", "Local:4294967296"]
        {
            assert!(warning(text).is_some_and(|it| it.contains("numeric user id")), "{text}");
        }
        assert_eq!(warning("Local:0"), None);
    }
}
