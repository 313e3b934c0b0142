//! Reads the metrics of a cluster's nodes, and parses them.

use anyhow::{Context, Result, bail};
use clap::Args;
use client::{Client, ConfigResource, Configs, Health, MetricsEndpoint, Node, Security};
use std::fmt;
use std::io::ErrorKind;
use std::net::IpAddr;

const HEADING: &str = "Metrics";

#[derive(Args, Clone)]
pub struct MetricsFlags {
    /// Read these metrics ports, as [https://]HOST:PORT and separated by commas (default: ask each
    /// node on its Kafka port)
    #[arg(long, value_name = "URL", value_delimiter = ',', help_heading = HEADING)]
    metrics: Vec<String>,
    /// One of millrace.http.users
    #[arg(long, value_name = "NAME:PASSWORD", env = "MILLRACE_METRICS_LOGIN")]
    #[arg(hide_env_values = true, help_heading = HEADING)]
    metrics_login: Option<String>,
    /// Trust the certificates in this PEM file for the metrics ports
    #[arg(long, value_name = "FILE", help_heading = HEADING)]
    metrics_ca: Option<String>,
}

/// Omits the login.
impl fmt::Debug for MetricsFlags {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("MetricsFlags").finish_non_exhaustive()
    }
}

/// The metrics of one node.
pub struct Page {
    /// The address that served them.
    pub address: String,
    pub text: String,
}

impl MetricsFlags {
    /// The pages of the ports that the user named, or else those of these nodes.
    pub fn pages(&self, client: &mut Client, nodes: &[Node]) -> Vec<Result<Page>> {
        match self.metrics.is_empty() {
            true => nodes.iter().map(|node| self.page_of(client, node)).collect(),
            false => self.metrics.iter().map(|url| scrape(&self.endpoint(url)?)).collect(),
        }
    }

    /// The metrics port serves for an earlier release, and for a user without Describe.
    fn page_of(&self, client: &mut Client, node: &Node) -> Result<Page> {
        let rejection = match Health::of(client).metrics(node.id) {
            Ok(Some(text)) => return Ok(Page { address: node.address.clone(), text }),
            Err(error) if error.is_transient() => return Err(error.into()),
            other => other.err(),
        };
        let scraped = url_of(client, node).and_then(|url| scrape(&self.endpoint(&url)?));
        scraped.map_err(|error| rejection.map_or(error, Into::into))
    }

    fn endpoint(&self, url: &str) -> Result<MetricsEndpoint> {
        let (scheme, rest) = url.split_once("://").unwrap_or(("http", url));
        let security = match scheme {
            "http" => Security::default(),
            "https" => {
                let ca = self.metrics_ca.clone().map(|file| ("ssl.ca.location".to_owned(), file));
                let protocol = ("security.protocol".to_owned(), "SSL".to_owned());
                Security::from_properties(&ca.into_iter().chain([protocol]).collect())?
            }
            _ => bail!("a metrics URL begins with http:// or https://"),
        };
        if rest.contains('@') {
            bail!("a metrics URL has no login; use --metrics-login");
        }
        let address = rest.split('/').next().unwrap_or_default();
        Ok(MetricsEndpoint::new(address, &security, self.metrics_login.as_deref()))
    }
}

fn url_of(client: &mut Client, node: &Node) -> Result<String> {
    let entries = Configs::of(client).describe(&ConfigResource::Broker(node.id))?;
    let value = |key| entries.iter().find(|it| it.name == key).and_then(|it| it.value.as_deref());
    let address = value("millrace.metrics.listen").and_then(|it| reachable(it, &node.address));
    let address = address.with_context(|| {
        format!("node {} has no millrace.metrics.listen that this host can reach", node.id)
    })?;
    let is_tls = value("millrace.http.tls").is_some_and(|it| it.eq_ignore_ascii_case("true"));
    Ok(format!("{}://{address}", if is_tls { "https" } else { "http" }))
}

/// The address of a node's port as seen from here. The loopback port of a remote node is not the
/// one of this host.
pub fn reachable(listen: &str, advertised: &str) -> Option<String> {
    let ((host, port), (node_host, _)) = (listen.rsplit_once(':')?, advertised.rsplit_once(':')?);
    let node_host = if advertised.starts_with("unix:/") { "localhost" } else { node_host };
    let ip = |host: &str| host.trim_matches(['[', ']']).parse::<IpAddr>().ok();
    let is_local = |host: &str| host == "localhost" || ip(host).is_some_and(|ip| ip.is_loopback());
    if port == "0" || (is_local(host) && !is_local(node_host)) {
        return None;
    }
    let is_wildcard = host.is_empty() || ip(host).is_some_and(|ip| ip.is_unspecified());
    Some(format!("{}:{port}", if is_wildcard { node_host } else { host }))
}

fn scrape(endpoint: &MetricsEndpoint) -> Result<Page> {
    let page = |text| Page { address: endpoint.address().to_owned(), text };
    endpoint.scrape().map(page).map_err(|error| {
        let remedy = match error.kind() {
            ErrorKind::PermissionDenied => "; use --metrics-login",
            ErrorKind::InvalidData => "; check --metrics-ca",
            _ => "",
        };
        anyhow::anyhow!("cannot read the metrics of {}: {error}{remedy}", endpoint.address())
    })
}

/// One line of the OpenMetrics text format.
#[derive(Debug, PartialEq)]
pub struct Series<'a> {
    pub name: &'a str,
    labels: Vec<(&'a str, String)>,
    pub value: f64,
}

impl<'a> Series<'a> {
    /// `None` for a comment or a malformed line.
    pub fn parse(line: &'a str) -> Option<Self> {
        let (name, mut rest) =
            line.split_at(line.find(['{', ' ']).filter(|_| !line.starts_with('#'))?);
        let mut labels = Vec::new();
        while let Some(label) = rest.strip_prefix(['{', ',']) {
            let Some((key, quoted)) = label.split_once("=\"") else {
                rest = label;
                break;
            };
            let (value, after) = unquote(quoted)?;
            labels.push((key, value));
            rest = after;
        }
        let value = rest.trim_start_matches('}').split_whitespace().next()?.parse().ok()?;
        Some(Series { name, labels, value })
    }

    pub fn only_label(&self) -> Option<(&str, &str)> {
        let [(key, value)] = &self.labels[..] else { return None };
        Some((key, value))
    }

    pub fn label(&self, name: &str) -> Option<&str> {
        self.labels.iter().find(|(key, _)| *key == name).map(|(_, value)| value.as_str())
    }
}

/// A label value up to its closing quote, and the text after that.
fn unquote(text: &str) -> Option<(String, &str)> {
    let (mut value, mut chars) = (String::new(), text.chars());
    loop {
        match chars.next()? {
            '"' => return Some((value, chars.as_str())),
            '\\' => value.push(chars.next().map(|c| if c == 'n' { '\n' } else { c })?),
            c => value.push(c),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_label_may_contain_the_syntax_of_the_format() {
        let series = Series::parse(r#"lag{group="a\"} 1,\\\n",topic="t"} 2.5"#).unwrap();
        assert_eq!((series.name, series.value), ("lag", 2.5));
        assert_eq!(
            [series.label("group"), series.label("topic")],
            [Some("a\"} 1,\\\n"), Some("t")]
        );
        assert_eq!(Series::parse("up 1").unwrap().value, 1.0);
        for bad in ["# EOF", "", "a{b=\"c", "a b"] {
            assert_eq!(Series::parse(bad), None, "{bad}");
        }
    }

    #[test]
    fn a_metrics_port_is_reached_through_the_host_of_its_node() {
        assert_eq!(reachable("0.0.0.0:9644", "a:9092").unwrap(), "a:9644");
        assert_eq!(reachable("10.0.0.1:9644", "a:9092").unwrap(), "10.0.0.1:9644");
        assert_eq!(reachable("127.0.0.1:9644", "localhost:9092").unwrap(), "127.0.0.1:9644");
        assert_eq!(reachable("127.0.0.1:9644", "a:9092"), None);
    }
}
