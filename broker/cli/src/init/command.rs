//! Creates a cluster's folder, adds hosts to it or removes them, or renews their certificates.
//! Everything is checked and signed before the first file is written.

use super::args::Args;
use super::folder::{self, CA_CERTIFICATE, CA_KEY, CONFIG, Files, Folder, KEY_STORE, read};
use super::host::Host;
use super::node_file::{NODE_NAME_PREFIX, Node, NodeFile, choose_voters, majority_rack};
use super::{admin_files, report};
use crate::output::note;
use anyhow::{Context, Result, bail, ensure};
use provisioning::{Admin, random_text, shell_word};
use std::path::Path;
use tls::{Identity, IssueError, Issuer, NodeKeyStore, StoreError};

const PASSWORD_VARIABLE: &str = "MILLRACE_CA_PASSWORD";

/// The hosts whose files a command has written; empty only after a removal.
type Written = Vec<(NodeFile, NodeKeyStore)>;

pub fn run(args: &Args) -> Result<()> {
    let written = write(args)?;
    if args.remove { report::removed(args) } else { report::written(args, &written) }
}

pub(super) fn write(args: &Args) -> Result<Written> {
    for (position, host) in args.hosts.iter().enumerate() {
        ensure!(!args.hosts[..position].contains(host), "{host} is listed twice");
    }
    match (args.add, args.remove, args.renew) {
        (true, _, _) => add(args),
        (_, true, _) => remove(args).map(|()| Written::new()),
        (_, _, true) => renew(args),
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
    let lost = args.from.as_deref().map(Folder::open).transpose()?;
    if lost.as_ref().is_some_and(|it| it.newest().node.rack.is_some()) && args.racks.is_empty() {
        note("the lost hosts had racks, and the new ones have none; --racks names them");
    }
    // Clusters that share an authority must not accept each other's nodes.
    let suffix = random_text()[..12].to_ascii_lowercase();
    let node_name = format!("{NODE_NAME_PREFIX}{suffix}");
    let mut identity = Identity::new(&node_name)?;
    let mut files: Files = vec![(".gitignore".into(), "*\n".to_owned())];
    let (issuer, trusted) = match &lost {
        Some(lost) => {
            identity.names = shared_identity(lost)?.names;
            let issuer = load_issuer(args, &lost.path)?;
            if args.ca_key.is_none() {
                files.push((CA_KEY.into(), read(&lost.path.join(CA_KEY))?));
            }
            (issuer, read(&lost.path.join(CA_CERTIFICATE))?)
        }
        None => {
            let issuer = if args.ca_key.is_some() {
                load_issuer(args, &args.dir)?
            } else {
                let new = Issuer::generate(&format!("millrace-ca-{suffix}"));
                files.push((CA_KEY.into(), new.key.clone()));
                Issuer::load(&new.certificate, &new.key, None)?
            };
            let root = issuer.root().to_owned();
            (issuer, root)
        }
    };
    let inherited = args.from.as_deref().and_then(admin_files::admin_of);
    let has_new_password = inherited.is_none();
    let admin = inherited.unwrap_or_else(|| Admin { password: random_text() });
    let (users_key, users) = admin.bootstrap_setting();
    let mut written = Written::new();
    for node in &nodes {
        let mut file = match &lost {
            Some(lost) => lost.newest().for_new_cluster(node, &voters, &node_name)?,
            None => NodeFile::new(node, &voters, args.port, &node_name),
        };
        file.name_other_nodes(&nodes);
        if file.is_voter() {
            file.set(&users_key, &users);
        }
        if let Some(name) = &args.name {
            file.set("millrace.console.cluster.name", name.trim());
        }
        file.customize(&args.set, &args.alt_name, nodes.len())?;
        file.check_replicas(nodes.len())?;
        let store = issue(args, &issuer, identity.clone(), &node.host, &trusted)?;
        let own = host_files(&file, &store, &trusted).into_iter();
        files.extend(own.map(|(name, text)| (folder::of_host(&node.host).join(name), text)));
        written.push((file, store));
    }
    let all = Vec::from_iter(written.iter().map(|(file, _)| file.clone()));
    files.extend(admin_files::new(&admin, &all, &trusted));
    files.push((CA_CERTIFICATE.into(), trusted));
    folder::create(&args.dir, &files)?;
    if let Some(rack) = majority_rack(&voters) {
        note(&format!("the cluster stops if rack {rack} fails; surviving that takes three racks"));
    }
    if let Some(lost) = &lost {
        note_foreign_listener(lost.newest());
        if has_new_password {
            let path = lost.path.join("admin");
            note(&format!("admin has a new password, since {} has no usable one", path.display()));
        }
    }
    Ok(written)
}

fn add(args: &Args) -> Result<Written> {
    let folder = Folder::open(&args.dir)?;
    if let Some(host) = args.hosts.iter().find(|host| folder.has(host)) {
        bail!(
            "{host} already has a folder. If the host was reinstalled or emptied, copy {} to it \
             and run its install.sh again; otherwise leave the host out",
            shell_word(&args.dir.join(folder::of_host(host)))
        );
    }
    let (issuer, trusted) = (load_issuer(args, &args.dir)?, read(&args.dir.join(CA_CERTIFICATE))?);
    let newest = folder.newest();
    ensure!(
        newest.node.rack.is_none() || !args.racks.is_empty(),
        "the other hosts have racks; name the rack of each new host with --racks"
    );
    let hosts = Vec::from_iter(folder.nodes.iter().map(|it| &it.node.host).chain(&args.hosts));
    check_reachable(&hosts)?;
    let identity = shared_identity(&folder)?;
    let mut written = Written::new();
    for node in new_nodes(args, args.node_id.unwrap_or_else(|| folder.next_id()))? {
        if let Some(other) = folder.nodes.iter().find(|it| it.node.id == node.id) {
            bail!("{} already has node.id {}; choose another --node-id", other.node.host, node.id);
        }
        let mut file = newest.for_added(&node);
        file.customize(&args.set, &args.alt_name, hosts.len())?;
        written.push((file, issue(args, &issuer, identity.clone(), &node.host, &trusted)?));
    }
    let mut all = folder.nodes.clone();
    for (file, store) in &written {
        let path = args.dir.join(folder::of_host(&file.node.host));
        folder::create(&path, &host_files(file, store, &trusted))?;
        all.push(file.clone());
    }
    admin_files::list_hosts(&args.dir, &all)?;
    note_foreign_listener(newest);
    note_retired_voters(&all);
    if newest.voter_ids().len() == 1 {
        note(
            "the cluster still has one voter; to survive the loss of a host, list three hosts in \
             controller.quorum.voters and set default.replication.factor=3 on every host, and \
             give existing topics three replicas",
        );
    }
    Ok(written)
}

fn remove(args: &Args) -> Result<()> {
    let folder = Folder::open(&args.dir)?;
    folder.require(&args.hosts)?;
    let (removed, kept): (Vec<_>, Vec<_>) =
        folder.nodes.iter().cloned().partition(|it| args.hosts.contains(&it.node.host));
    ensure!(!kept.is_empty(), "the folder must keep a host; add the new hosts first");
    // First, so that an interrupted command can be repeated.
    admin_files::list_hosts(&args.dir, &kept)?;
    removed.iter().try_for_each(|file| folder.set_aside(&file.node))?;
    note_retired_voters(&kept);
    Ok(())
}

/// An empty node finds the cluster through the other nodes in its list of voters.
fn note_retired_voters(nodes: &[NodeFile]) {
    let is_stranded = |file: &NodeFile| {
        let listed = file.voter_ids();
        let is_seed = |it: &NodeFile| it.node.id != file.node.id && listed.contains(&it.node.id);
        listed.iter().any(|id| *id != file.node.id) && !nodes.iter().any(is_seed)
    };
    if nodes.iter().any(is_stranded) {
        note(
            "the other hosts in controller.quorum.voters are removed, so a new or reinstalled host \
             would not find the cluster; list today's voters in each host's folder",
        );
    }
}

fn note_foreign_listener(model: &NodeFile) {
    if let Some(listener) = model.foreign_listener() {
        let host = &model.node.host;
        note(&format!("the new files advertise {listener}, as {host} does; edit them first"));
    }
}

fn renew(args: &Args) -> Result<Written> {
    let folder = Folder::open(&args.dir)?;
    let (issuer, trusted) = (load_issuer(args, &args.dir)?, read(&args.dir.join(CA_CERTIFICATE))?);
    folder.require(&args.hosts)?;
    let mut written = Written::new();
    for file in &folder.nodes {
        let host = &file.node.host;
        if args.hosts.is_empty() || args.hosts.contains(host) {
            let store = issue(args, &issuer, identity_of(&folder, host)?, host, &trusted)?;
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

/// The authority that the options name, or else that of the folder `dir`.
fn load_issuer(args: &Args, dir: &Path) -> Result<Issuer> {
    let certificate = args.ca_cert.clone().unwrap_or_else(|| dir.join(CA_CERTIFICATE));
    let key = args.ca_key.clone().unwrap_or_else(|| dir.join(CA_KEY));
    ensure!(
        args.ca_key.is_some() || key.exists(),
        "{} has no {CA_KEY}; name the cluster's authority with --ca-cert and --ca-key",
        dir.display()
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

/// The nodes' subject, with the names that they share: those of a load balancer, which also reaches
/// new hosts.
fn shared_identity(folder: &Folder) -> Result<Identity> {
    let newest = &folder.newest().node.host;
    let mut identity = identity_of(folder, newest)?;
    let shared = identity_of(folder, &folder.nodes[0].node.host)?.names;
    identity.names.retain(|name| shared.contains(name) && *name != newest.to_string());
    Ok(identity)
}

fn identity_of(folder: &Folder, host: &Host) -> Result<Identity> {
    let path = folder.path.join(folder::of_host(host)).join(KEY_STORE);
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
