//! Finds the schema registry of a cluster, and calls its REST API.

use crate::command::Connect;
use crate::given::Given;
use crate::metrics::reachable;
use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use client::{ConfigResource, Configs, HttpEndpoint, Security};
use registry_log::Context as SchemaContext;
use schemas::limits::DEPENDENCIES_MAX;
use schemas::{Dependency, Schema, SchemaType};
use serde_json::Value;
use std::collections::BTreeSet;

const LOGIN_KEY: &str = "basic.auth.user.info";
const LISTEN_KEY: &str = "millrace.registry.listen";

#[derive(Debug, Args)]
pub struct RegistryFlags {
    /// The schema registry as [https://]HOST:PORT; several are separated by commas (default: the
    /// client property schema.registry.url, or the millrace.registry.listen of the nodes)
    #[arg(long, value_name = "URL", env = "MILLRACE_REGISTRY")]
    registry: Option<Given<String>>,
}

/// An error response of the registry.
#[derive(Debug, thiserror::Error)]
#[error("{message} (error {code})")]
pub struct Rejected {
    pub code: i64,
    message: String,
}

pub struct Rest {
    /// Tried in order, each with the path of its context, if any. Never empty.
    endpoints: Vec<(HttpEndpoint, String)>,
}

impl Rest {
    /// Uses the certificates and the login of the connection to the cluster.
    pub fn new(flags: &RegistryFlags, connect: &Connect) -> Result<Rest> {
        let mut properties = connect.properties()?;
        let protocol = properties.get("security.protocol").cloned().unwrap_or_default();
        let has_tls = protocol.ends_with("SSL");
        let urls = match connect.registry(flags.registry.as_ref())? {
            Some(urls) => urls.split(',').map(|url| url.trim().to_owned()).collect(),
            None => discover(connect)?,
        };
        let endpoint = |url: &String| {
            let (scheme, rest) =
                url.split_once("://").unwrap_or((if has_tls { "https" } else { "http" }, url));
            let protocol = match scheme {
                "https" => protocol.replace("PLAINTEXT", "SSL"),
                // A password that is meant for TLS is not sent without it.
                "http" if has_tls => "PLAINTEXT".to_owned(),
                "http" => protocol.clone(),
                _ => bail!("a registry URL begins with http:// or https://"),
            };
            let rest = rest.trim_end_matches('/');
            let (address, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
            let context = path.strip_prefix("/contexts/").filter(|name| !name.contains('/'));
            if rest.contains('@') || !path.is_empty() && context.is_none() {
                bail!(
                    "a registry URL has no path other than /contexts/NAME, and no login; log in \
                     with --sasl-user"
                );
            }
            properties.insert("security.protocol".to_owned(), protocol);
            let endpoint = HttpEndpoint::new(address, &Security::from_properties(&properties)?);
            let endpoint = match properties.get(LOGIN_KEY) {
                Some(login) => endpoint.with_login(login),
                None => endpoint.with_sasl_login(),
            };
            Ok((endpoint, path.to_owned()))
        };
        Ok(Rest { endpoints: urls.iter().map(endpoint).collect::<Result<_>>()? })
    }

    /// The addresses as messages name them.
    pub fn addresses(&self) -> String {
        let all = self.endpoints.iter().map(|(it, context)| format!("{}{context}", it.address()));
        all.collect::<Vec<_>>().join(",")
    }

    /// Whether the URL names a context.
    pub fn has_context(&self) -> bool {
        self.endpoints.iter().any(|(_, context)| !context.is_empty())
    }

    pub fn get(&self, path: &str) -> Result<Value> {
        self.call("GET", path, None)
    }

    pub fn call(&self, method: &str, path: &str, body: Option<&Value>) -> Result<Value> {
        let body = body.map(Value::to_string);
        let mut failure = anyhow!("no registry address");
        for (endpoint, context) in &self.endpoints {
            let cause = match endpoint.request(method, &format!("{context}{path}"), body.as_deref())
            {
                Ok((status, text)) => return parse_response(status, &text),
                Err(cause) => cause,
            };
            let (address, kind) = (endpoint.address(), cause.kind());
            failure = anyhow!("cannot reach the schema registry at {address}: {cause}");
            // It may have taken effect, and deleting `latest` twice would delete two versions.
            if method == "DELETE" && kind != std::io::ErrorKind::ConnectionRefused {
                break;
            }
        }
        Err(failure)
    }

    /// Parses a schema of a response, with its references.
    pub fn parse(&self, response: &Value) -> Result<Schema> {
        let name = response["schemaType"].as_str().unwrap_or("AVRO");
        let schema_type =
            SchemaType::from_name(name).with_context(|| format!("unknown type {name}"))?;
        let mut dependencies = Vec::new();
        self.collect(response, &mut BTreeSet::new(), &mut dependencies)?;
        Ok(Schema::parse(schema_type, text(&response["schema"]), &dependencies)?)
    }

    fn collect(
        &self,
        of: &Value,
        seen: &mut BTreeSet<String>,
        found: &mut Vec<Dependency>,
    ) -> Result<()> {
        for reference in of["references"].as_array().into_iter().flatten() {
            let context = SchemaContext::of(text(&of["subject"]));
            let mut subject = context.resolve(text(&reference["subject"])).into_owned();
            // The schema of a GUID may be in the default context, whatever the URL names.
            if self.has_context() && !subject.starts_with(":.") {
                subject.insert_str(0, ":.:");
            }
            let subject = subject_path(&subject);
            if seen.len() <= DEPENDENCIES_MAX && seen.insert(format!("{subject} {reference}")) {
                let target =
                    self.get(&format!("{subject}/versions/{}?deleted=true", reference["version"]))?;
                self.collect(&target, seen, found)?;
                let (name, text) =
                    (text(&reference["name"]).into(), text(&target["schema"]).into());
                found.push(Dependency { name, text });
            }
        }
        Ok(())
    }
}

fn parse_response(status: u16, body: &str) -> Result<Value> {
    let not_json = || format!("the response (HTTP status {status}) is not from a schema registry");
    let value: Value = serde_json::from_str(body).ok().with_context(not_json)?;
    match (status, value["error_code"].as_i64()) {
        (200, _) => Ok(value),
        (401, _) => {
            bail!("the schema registry rejected the login; check --sasl-user and its password")
        }
        (_, Some(code)) => Err(Rejected { code, message: text(&value["message"]).into() }.into()),
        _ => bail!(not_json()),
    }
}

fn discover(connect: &Connect) -> Result<Vec<String>> {
    let mut client = connect.client()?;
    let (mut found, mut reason) =
        (Vec::new(), format!("no node has a {LISTEN_KEY} that this host can reach"));
    for node in client.live_nodes()? {
        match Configs::of(&mut client).describe(&ConfigResource::Broker(node.id)) {
            Ok(entries) => {
                let listen =
                    entries.into_iter().find(|it| it.name == LISTEN_KEY).and_then(|it| it.value);
                found.extend(listen.and_then(|listen| reachable(&listen, &node.address)));
            }
            Err(error) => reason = error.to_string(),
        }
    }
    if found.is_empty() {
        bail!("cannot find the schema registry: {reason}; name it with --registry");
    }
    Ok(found)
}

pub fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

pub fn subject_path(subject: &str) -> String {
    format!("/subjects/{}", encoding::percent::encode(subject))
}
