//! The options of `millrace cluster init`.

use super::host::Host;
use crate::command::Output;
use std::path::PathBuf;

#[derive(Debug, clap::Args)]
pub struct Args {
    /// The name or IP address at which clients and the other hosts reach each host
    #[arg(value_name = "HOST", required_unless_present = "renew")]
    pub hosts: Vec<Host>,
    /// The cluster's folder
    #[arg(long, default_value = "millrace-cluster")]
    pub dir: PathBuf,
    /// The rack or zone of each host, in the order of the hosts and separated by commas
    #[arg(long, value_delimiter = ',')]
    pub racks: Vec<String>,
    /// The cluster's name, which the console shows instead of its id
    #[arg(long, conflicts_with_all = ["add", "renew", "remove"])]
    #[arg(value_parser = clap::builder::NonEmptyStringValueParser::new())]
    pub name: Option<String>,
    /// Set a key of server.properties, as in `--set log.dirs=/mnt/a/data,/mnt/b/data`; repeatable
    #[arg(long, value_name = "KEY=VALUE")]
    pub set: Vec<String>,
    /// The port for clients; nodes reach each other on the next port
    #[arg(long, default_value_t = 9092, conflicts_with = "add")]
    #[arg(value_parser = clap::value_parser!(u16).range(1024..65535))]
    pub port: u16,
    /// Replace the lost cluster of this folder: take its authority, administrator and settings, so
    /// that clients change only the address
    #[arg(long, value_name = "DIR", conflicts_with_all = ["add", "renew", "remove", "port"])]
    pub from: Option<PathBuf>,
    /// Add hosts to an existing folder, with the settings of its newest host
    #[arg(long)]
    pub add: bool,
    /// The node.id of the first added host; default: one above the highest in the folder
    #[arg(long, value_name = "ID", requires = "add")]
    #[arg(value_parser = clap::value_parser!(u32).range(..1_000_000))]
    pub node_id: Option<u32>,
    /// Drop hosts that have left the cluster from the client settings; their folders move to
    /// removed/
    #[arg(long, conflicts_with_all = ["add", "renew", "racks", "set", "port"])]
    #[arg(conflicts_with_all = ["node_id", "ca_cert", "alt_name", "days"])]
    pub remove: bool,
    /// Issue new certificates for these hosts, or for all; the old ones move to replaced/
    #[arg(long, conflicts_with_all = ["add", "node_id", "racks", "set", "port"])]
    pub renew: bool,
    /// Sign with your own authority: a PEM file with its certificate and its chain up to the root
    #[arg(long, value_name = "FILE", requires = "ca_key")]
    pub ca_cert: Option<PathBuf>,
    /// The PEM key of --ca-cert, which is not copied; MILLRACE_CA_PASSWORD decrypts it
    #[arg(long, value_name = "FILE", requires = "ca_cert")]
    pub ca_key: Option<PathBuf>,
    /// A further name or address for the certificates, such as a load balancer's; repeatable
    #[arg(long, value_name = "NAME")]
    pub alt_name: Vec<Host>,
    /// Days until the hosts' certificates expire, unless their authority expires earlier
    #[arg(long, default_value_t = 365, value_parser = clap::value_parser!(u16).range(1..=3650))]
    pub days: u16,
    /// How results are printed
    #[arg(short, long, value_enum, default_value = "table")]
    pub output: Output,
}
