//! Creates a cluster's folder, adds hosts to it, or renews their certificates. Everything is
//! checked and signed before the first file is written.

use super::args::Args;
use super::folder::{self, CA_CERTIFICATE, CA_KEY, CONFIG, Files, Folder, KEY_STORE, read};
use super::host::Host;
use super::node_file::{Node, NodeFile, choose_voters, majority_rack};
use crate::command::Output;
use crate::output::{json, note, table, text};
use crate::profile::BOOTSTRAP_KEY;
use crate::question::CONFIRM_KEY;
use anyhow::{Context, Result, bail, ensure};
use provisioning::{Admin, Trust, properties_text, random_text, shell_word};
use serde_json::json;
use std::path::Path;
use tls::{Identity, IssueError, Issuer, NodeKeyStore, StoreError};

const PASSWORD_VARIABLE: &str = "MILLRACE_CA_PASSWORD";
const PROFILE: &str = "admin/profile.properties";

/// The hosts whose files a command has written; never empty.
type Written = Vec<(NodeFile, NodeKeyStore)>;

pub fn run(args: &Args) -> Result<()> {
    report(args, &write(args)?)
}

pub(super) fn write(args: &Args) -> Result<Written> {
    for (position, host) in args.hosts.iter().enumerate() {
        ensure!(!args.hosts[..position].contains(host), "{host} is listed twice");
    }
    match (args.add, args.renew) {
        (true, _) => add(args),
        (_, true) => renew(args),
        _ => create(args),
    }
}

fn create(args: &Args) -> Result<Written> {
    ensure!(
        args.dir.symlink_metadata().is_err(),
        "{} already exists; use --add for further hosts, --renew for new certificates, or another \
         --dir for another cluster",
        args.dir.display()
    );
    ensure!(
        args.hosts.len() != 2,
        "two hosts are no safer than one, since a write needs both; name one, or at least three"
    );
    check_reachable(&Vec::from_iter(&args.hosts))?;
    let nodes = new_nodes(args, 1)?;
    let voters = choose_voters(&nodes);
    // Clusters that share an authority must not accept each other's nodes.
    let suffix = random_text()[..12].to_ascii_lowercase();
    let node_name = format!("millrace-node-{suffix}");
    let mut files: Files = vec![(".gitignore".into(), "*\n".to_owned())];
    let issuer = if args.ca_key.is_some() {
        load_issuer(args)?
    } else {
        let new = Issuer::generate(&format!("millrace-ca-{suffix}"));
        files.push((CA_KEY.into(), new.key.clone()));
        Issuer::load(&new.certificate, &new.key, None)?
    };
    let (trusted, admin) = (issuer.root().to_owned(), Admin { password: random_text() });
    let (users_key, users) = admin.bootstrap_setting();
    let mut written = Written::new();
    for node in &nodes {
        let mut file = NodeFile::new(node, &voters, args.port, &node_name);
        if file.is_voter() {
            file.set(&users_key, &users);
        }
        file.customize(&args.set, nodes.len())?;
        let identity = Identity::new(&node_name)?;
        let store = issue(args, &issuer, identity, &node.host, &trusted)?;
        let own = host_files(&file, &store, &trusted).into_iter();
        files.extend(own.map(|(name, text)| (folder::of_host(&node.host).join(name), text)));
        written.push((file, store));
    }
    let addresses: Vec<String> = voters.iter().map(|it| it.host.with_port(args.port)).collect();
    files.extend(admin_files(&admin, &addresses.join(","), &trusted));
    files.push((CA_CERTIFICATE.into(), trusted));
    folder::create(&args.dir, &files)?;
    if let Some(rack) = majority_rack(&voters) {
        note(&format!("the cluster stops if rack {rack} fails; surviving that takes three racks"));
    }
    Ok(written)
}

fn add(args: &Args) -> Result<Written> {
    let folder = Folder::open(&args.dir)?;
    let (issuer, trusted) = (load_issuer(args)?, read(&args.dir.join(CA_CERTIFICATE))?);
    let newest = &folder.nodes[folder.nodes.len() - 1];
    ensure!(
        newest.node.rack.is_none() || !args.racks.is_empty(),
        "the other hosts have racks; name the rack of each new host with --racks"
    );
    let hosts = Vec::from_iter(folder.nodes.iter().map(|it| &it.node.host).chain(&args.hosts));
    check_reachable(&hosts)?;
    let mut identity = identity_of(args, &newest.node.host)?;
    // A name that the hosts share is that of a load balancer, which also reaches the new ones.
    let shared = identity_of(args, &folder.nodes[0].node.host)?.names;
    identity.names.retain(|name| shared.contains(name) && *name != newest.node.host.to_string());
    let mut written = Written::new();
    for node in new_nodes(args, args.node_id.unwrap_or(newest.node.id.saturating_add(1)))? {
        ensure!(!folder.has(&node.host), "{} already has a folder; leave it out", node.host);
        if let Some(other) = folder.nodes.iter().find(|it| it.node.id == node.id) {
            bail!("{} already has node.id {}; choose another --node-id", other.node.host, node.id);
        }
        let mut file = newest.for_added(&node);
        file.customize(&args.set, hosts.len())?;
        written.push((file, issue(args, &issuer, identity.clone(), &node.host, &trusted)?));
    }
    for (file, store) in &written {
        let path = args.dir.join(folder::of_host(&file.node.host));
        folder::create(&path, &host_files(file, store, &trusted))?;
    }
    if let Some(listener) = newest.foreign_listener() {
        let host = &newest.node.host;
        note(&format!("the new files advertise {listener}, as {host} does; edit them first"));
    }
    if newest.voter_ids().len() == 1 {
        note(
            "the cluster still has one voter; to survive the loss of a host, list three hosts in \
             controller.quorum.voters and set default.replication.factor=3 on every host, and \
             give existing topics three replicas",
        );
    }
    Ok(written)
}

fn renew(args: &Args) -> Result<Written> {
    let folder = Folder::open(&args.dir)?;
    let (issuer, trusted) = (load_issuer(args)?, read(&args.dir.join(CA_CERTIFICATE))?);
    if let Some(host) = args.hosts.iter().find(|host| !folder.has(host)) {
        bail!("{host} has no folder in {}", args.dir.join(folder::HOSTS).display());
    }
    let mut written = Written::new();
    for file in &folder.nodes {
        let host = &file.node.host;
        if args.hosts.is_empty() || args.hosts.contains(host) {
            let store = issue(args, &issuer, identity_of(args, host)?, host, &trusted)?;
            written.push((file.clone(), store));
        }
    }
    let stores = written.iter().map(|(file, store)| (&file.node.host, store.pem.as_str()));
    folder.replace_key_stores(&stores.collect::<Vec<_>>())?;
    Ok(written)
}

fn check_reachable(hosts: &[&Host]) -> Result<()> {
    match hosts.iter().find(|host| hosts.len() > 1 && host.is_loopback()) {
        Some(host) => bail!(
            "other hosts cannot reach {host}; a cluster of several hosts needs the name or address \
             that each has on the network"
        ),
        None => Ok(()),
    }
}

fn new_nodes(args: &Args, first_id: u32) -> Result<Vec<Node>> {
    let (hosts, racks) = (&args.hosts, &args.racks);
    let is_complete = racks.len() == hosts.len() && racks.iter().all(|it| !it.trim().is_empty());
    ensure!(
        racks.is_empty() || is_complete,
        "--racks needs one rack for each host, in their order"
    );
    let mut racks = racks.iter().map(|rack| rack.trim().to_owned());
    let node = |(id, host): (u32, &Host)| Node { id, host: host.clone(), rack: racks.next() };
    Ok((first_id..=u32::MAX).zip(hosts).map(node).collect())
}

/// The authority that the options name, or else the folder's.
fn load_issuer(args: &Args) -> Result<Issuer> {
    let certificate = args.ca_cert.clone().unwrap_or_else(|| args.dir.join(CA_CERTIFICATE));
    let key = args.ca_key.clone().unwrap_or_else(|| args.dir.join(CA_KEY));
    ensure!(
        args.ca_key.is_some() || key.exists(),
        "{} has no {CA_KEY}; name the cluster's authority with --ca-cert and --ca-key",
        args.dir.display()
    );
    let password = std::env::var(PASSWORD_VARIABLE).ok();
    let loaded = Issuer::load(&read_pem(&certificate)?, &read_pem(&key)?, password.as_deref());
    if let Err(IssueError::Store(StoreError::KeyPassword)) = loaded {
        bail!("cannot decrypt {}; set {PASSWORD_VARIABLE} to its password", key.display());
    }
    loaded.with_context(|| {
        format!("cannot sign with {} and {}", certificate.display(), key.display())
    })
}

fn read_pem(path: &Path) -> Result<String> {
    let text = read(path)?;
    ensure!(text.contains("-----BEGIN "), "{} is not a PEM file", path.display());
    Ok(text)
}

fn identity_of(args: &Args, host: &Host) -> Result<Identity> {
    let path = args.dir.join(folder::of_host(host)).join(KEY_STORE);
    Identity::of_key_store(&read_pem(&path)?).with_context(|| path.display().to_string())
}

fn issue(
    args: &Args,
    issuer: &Issuer,
    mut identity: Identity,
    host: &Host,
    trusted: &str,
) -> Result<NodeKeyStore> {
    for name in [host].into_iter().chain(&args.alt_name).map(Host::to_string) {
        if !identity.names.contains(&name) {
            identity.names.push(name);
        }
    }
    let issued = issuer.issue(&identity, args.days, trusted);
    issued.with_context(|| format!("cannot issue a certificate for {host}"))
}

fn host_files(file: &NodeFile, store: &NodeKeyStore, trusted: &str) -> Files {
    vec![
        (CONFIG.into(), file.text()),
        (KEY_STORE.into(), store.pem.clone()),
        (CA_CERTIFICATE.into(), trusted.to_owned()),
        ("install.sh".into(), include_str!("install.sh").to_owned()),
    ]
}

/// No file has a path of this machine, so the folder can be copied.
fn admin_files(admin: &Admin, addresses: &str, trusted: &str) -> Files {
    let bootstrap = format!("{BOOTSTRAP_KEY}={addresses}\n");
    let java = properties_text(&admin.java_settings(Trust::Pem(trusted)));
    let librdkafka = admin.librdkafka_text(CA_CERTIFICATE);
    let hint = "# To use this file from another directory, make ssl.ca.location absolute.\n";
    vec![
        (PROFILE.into(), format!("{bootstrap}{CONFIRM_KEY}=true\n{java}")),
        ("admin/client.properties".into(), format!("{bootstrap}{java}")),
        ("admin/librdkafka.properties".into(), format!("{hint}{bootstrap}{librdkafka}")),
        (Path::new("admin").join(CA_CERTIFICATE), trusted.to_owned()),
    ]
}

fn report(args: &Args, written: &[(NodeFile, NodeKeyStore)]) -> Result<()> {
    let (mut objects, mut rows) = (Vec::new(), Vec::new());
    for (file, store) in written {
        let Node { id, host, rack } = &file.node;
        let path = args.dir.join(folder::of_host(host)).display().to_string();
        let expiry = jiff::Timestamp::from_second(store.expiry)?;
        objects.push(json!({
            "node": id, "host": host.to_string(), "rack": rack, "voter": file.is_voter(),
            "certificate_expires": expiry.to_string(), "folder": path,
        }));
        let voter = if file.is_voter() { "yes" } else { "no" }.to_owned();
        let (rack, day) = (rack.clone().unwrap_or("-".to_owned()), expiry.strftime("%F"));
        rows.push(vec![id.to_string(), host.to_string(), rack, voter, day.to_string(), path]);
    }
    if args.output == Output::Json {
        return json(&objects.into());
    }
    table(&["node", "host", "rack", "voter", "expires", "folder"], rows)?;
    text(&next_steps(args, &written[0].0.node.host.folder_name()))
}

fn next_steps(args: &Args, example: &str) -> String {
    if args.renew {
        return format!(
            "\nCopy each folder to its host, and install the certificate as root. No restart is \
             needed.\n  install -m 640 -g millrace {example}/{KEY_STORE} /etc/millrace/"
        );
    }
    let afterwards = match args.add {
        true => "Then move replicas to the new nodes:\n  millrace cluster balance".to_owned(),
        false => format!(
            "Then connect:\n  millrace profile set prod --command-config {}\n  \
             millrace cluster health --wait 60 --profile prod\n\
             Keep {} private: its files give full access to the cluster.",
            shell_word(&args.dir.join(PROFILE)),
            args.dir.display()
        ),
    };
    format!(
        "\nOn each host, install Millrace, copy the host's folder there, and run its script as \
         root:\n  sh {example}/install.sh\n{afterwards}"
    )
}
