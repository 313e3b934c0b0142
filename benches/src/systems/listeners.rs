//! Listeners that a scenario adds to its nodes before they start: TLS, metrics, and a Unix socket.

use std::net::SocketAddr;
use std::ops::Range;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Result, ensure};
use testkit::Member;
use tls::{Authority, Setting};

use super::cluster::Cluster;
use super::system::System;

/// Above the ports of the largest cluster.
const PORT_OFFSET: u16 = 100;
const METRICS_PORT_OFFSET: u16 = 200;
const SCRAPE_TIMEOUT: Duration = Duration::from_secs(60);
/// Nodes that share a CPU would poll in each other's time. Without the return of leadership to
/// preferred replicas, every election has a failure, or a false suspicion, as its cause.
const TUNED_CLUSTER: &str = "millrace.shards.spin.us=0\nauto.leader.rebalance.enable=false";
const VALID: Range<i64> = 0..4_000_000_000;

/// The TLS listener of the node with this plaintext address.
pub fn tls_address(node: SocketAddr) -> SocketAddr {
    SocketAddr::new(node.ip(), node.port() + PORT_OFFSET)
}

fn metrics_address(member: &Member) -> SocketAddr {
    SocketAddr::new(member.address.ip(), member.address.port() + METRICS_PORT_OFFSET)
}

pub fn unix_socket(member: &Member) -> PathBuf {
    member.dir.join("broker.sock")
}

impl Cluster {
    /// Both systems get the same keys.
    pub fn add_tls_listeners(&mut self) -> Result<()> {
        let authority = Authority::new("ca", VALID);
        for member in self.members() {
            let issued = authority.issue("node", &[&member.address.ip().to_string()], VALID);
            let store = member.dir.join("node.pem");
            std::fs::write(&store, issued.key + &issued.certificate)?;
            // This also matches `advertised.listeners`.
            let listeners = format!("listeners=SSL://{},PLAINTEXT:", tls_address(member.address));
            let properties = std::fs::read_to_string(member.config_file())?;
            member.configure(&format!(
            "{}\nlistener.security.protocol.map=CONTROLLER:PLAINTEXT,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
             ssl.keystore.type=PEM\nssl.keystore.location={}\n",
            properties.replace("listeners=PLAINTEXT:", &listeners),
            store.display()
        ))?;
        }
        std::fs::write(self.authority_file(), authority.certificate())?;

        let trust = |key: &str| {
            let setting =
                Setting { key: key.to_owned(), value: authority.certificate().to_owned() };
            (key == "ssl.truststore.certificates").then_some(setting)
        };
        self.tls = Some(tls::Settings::collect(trust).load()?.client()?);
        Ok(())
    }

    /// Like [`Cluster::add_tls_listeners`], and Millrace's nodes use mutual TLS with each other.
    pub fn add_tls_for_clients_and_peers(&mut self) -> Result<()> {
        self.add_tls_listeners()?;

        self.add_settings(&format!(
            "listener.security.protocol.map=CONTROLLER:SSL,PLAINTEXT:PLAINTEXT,SSL:SSL\n\
             listener.name.controller.ssl.client.auth=required\n\
             ssl.truststore.type=PEM\nssl.truststore.location={}",
            self.authority_file().display()
        ))
    }

    /// The certificate that clients of the TLS listeners must trust.
    pub fn authority_file(&self) -> PathBuf {
        self.dir().join("ca.pem")
    }

    pub fn add_metrics_listeners(&mut self) -> Result<()> {
        self.edit_settings(|it, text| {
            format!("{text}\nmillrace.metrics.listen={}\n", metrics_address(it))
        })
    }

    /// Gives Millrace `millrace.tuning=latency`, with a Unix socket on a single node and metrics in
    /// a cluster.
    pub fn tune_for_latency(&mut self) -> Result<()> {
        if self.place.system == System::Kafka {
            return Ok(());
        }
        self.add_defaults("millrace.tuning=latency")?;
        if self.place.nodes > 1 {
            return self.add_defaults(TUNED_CLUSTER).and_then(|()| self.add_metrics_listeners());
        }
        self.edit_settings(|member, text| {
            let listeners = format!("\nlisteners=PLAINTEXT://{}", member.address);
            text.replace(
                &listeners,
                &format!("{listeners},LOCAL://{}", unix_socket(member).display()),
            )
        })
    }

    /// The metrics of all nodes.
    pub fn scrape(&self) -> Result<String> {
        let page = |member| {
            let (status, page) =
                testkit::http::get(metrics_address(member), "/metrics", SCRAPE_TIMEOUT)?;
            ensure!(
                status == 200 && page.ends_with("# EOF\n"),
                "the scrape failed with status {status}"
            );
            Ok(page)
        };
        self.members().iter().map(page).collect()
    }

    /// The sum of a metric, or of one of its series, over all nodes.
    pub fn metric(&self, name: &str) -> Result<f64> {
        sum_of(name, &self.scrape()?)
    }

    /// Like [`Cluster::metric`], for several metrics of one scrape.
    pub fn metrics<const N: usize>(&self, names: [&str; N]) -> Result<[f64; N]> {
        let page = self.scrape()?;

        let mut sums = [0.0; N];
        for (sum, name) in sums.iter_mut().zip(names) {
            *sum = sum_of(name, &page)?;
        }
        Ok(sums)
    }
}

fn sum_of(name: &str, page: &str) -> Result<f64> {
    let samples = page.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(['{', ' ']));
    let value = |rest: &str| rest.rsplit(' ').next().unwrap_or_default().parse::<f64>();
    let values = samples.map(value).collect::<Result<Vec<_>, _>>()?;
    ensure!(!values.is_empty(), "the node has no metric {name}");
    Ok(values.iter().sum())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_missing_metric_is_not_a_count_of_zero() {
        let page = "ab 9\na{shard=\"0\"} 2\na 3\n";
        assert_eq!(sum_of("a", page).unwrap(), 5.0);
        assert!(sum_of("b", page).is_err());
    }
}
