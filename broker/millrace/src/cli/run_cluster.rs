//! `millrace dev -n 3`: a cluster for development, one process per node on this host.
//!
//! This process starts the nodes, prints their addresses, prints the ready line once they all know
//! each other, and waits for them to exit. SIGTERM, SIGINT or SIGHUP to this process stops all
//! nodes. A single node may be killed and restarted by hand to watch how the others react.
#![allow(
    clippy::disallowed_methods,
    reason = "runs in the process's main thread, beside the processes that have shards"
)]

use std::fs;
use std::io::{BufRead, BufReader};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, ChildStdout, Command, ExitStatus, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use client::Security;
use rustix::process::{Pid, Signal, kill_process};
use signal_hook::consts::{SIGCHLD, SIGHUP, SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use super::args::DevArgs;
use super::dev_security::{self, DevSecurity};
use super::run_node::{ORDINARY, escape, holds_one_node, reject_unrelated_files, report_failure};
use super::{logs, optional};

/// Offset of a node's peer port from its client port. With the usual client ports, the result stays
/// below the ephemeral port range.
const PEER_PORT_DISTANCE: u16 = 1_000;

struct Running {
    node: u16,
    file: PathBuf,
    process: Child,
}

/// Runs a development cluster until it is stopped; returns the exit code.
pub fn dev(args: DevArgs) -> i32 {
    logs::expect_format("", &args.set);
    match run(args) {
        Ok(code) => code,
        Err(message) => report_failure(&message),
    }
}

fn run(args: DevArgs) -> Result<i32, String> {
    let ports = ports(args.port, args.nodes)?;
    let (dir, temporary) = match &args.data {
        // The nodes' config files contain this path and may be used from any working directory.
        Some(dir) => {
            let dir = std::path::absolute(dir).map_err(|e| format!("{}: {e}", dir.display()))?;
            if holds_one_node(&dir) {
                return Err(format!(
                    "{} has the data of a single node; start it without --nodes, or choose another \
                     directory",
                    dir.display()
                ));
            }
            reject_unrelated_files(&dir)?;
            (dir, false)
        }
        None => (std::env::temp_dir().join(format!("millrace-dev-{}", std::process::id())), true),
    };
    let security = args.secure.then(|| DevSecurity::prepare(&dir, args.port)).transpose()?;
    let client = security.as_ref().map(DevSecurity::client).transpose()?.unwrap_or_default();
    let hangup = (!runtime::signal::ignores_hangup()).then_some(SIGHUP);
    let mut signals = Signals::new([SIGINT, SIGTERM, SIGCHLD].into_iter().chain(hangup))
        .map_err(|e| format!("failed to install signal handlers: {e}"))?;
    let mut running = Vec::new();
    for node in 1..=args.nodes {
        match start(&args, &dir, node, &ports, security.as_ref()) {
            Ok(started) => running.push(started),
            Err(message) => {
                stop(&running);
                return Err(message);
            }
        }
    }
    for Running { node, file, process } in &running {
        let port = ports[usize::from(*node) - 1];
        let (pid, file) = (process.id(), file.display());
        logs::print_lines(&format!(
            "node {node}: process {pid}, clients 127.0.0.1:{port}, millrace start -c {file}"
        ));
    }
    let addresses: Vec<String> = ports.iter().map(|port| format!("127.0.0.1:{port}")).collect();
    let first = running.first_mut().and_then(|first| first.process.stdout.take());
    let ready = announce(addresses, client, &dir, first);
    let mut code = 0;
    while !running.is_empty() {
        for signal in signals.wait() {
            if signal != SIGCHLD {
                stop(&running);
            }
        }
        let before = code;
        running.retain_mut(|one| match one.process.try_wait() {
            Ok(None) => true,
            Ok(Some(status)) => {
                logs::print_lines(&format!("node {} has exited: {status}", one.node));
                code = code.max(exit_code(status));
                false
            }
            Err(error) => {
                logs::print_message(&format!("failed to wait for node {}: {error}", one.node));
                false
            }
        });
        if code > before && !ready.load(Ordering::Relaxed) && !running.is_empty() {
            logs::print_message("a node failed to start (see above); stopping the others");
            stop(&running);
        }
    }
    if temporary && code == 0 {
        let _ = fs::remove_dir_all(&dir);
    }
    Ok(code)
}

/// Prints the ready line once a topic can have a replica on each node. A separate thread waits for
/// that, while this one watches the processes. The returned flag is set when the line is printed.
/// The HTTP addresses follow, from the output of the `first` node.
fn announce(
    addresses: Vec<String>,
    security: Security,
    dir: &Path,
    first: Option<ChildStdout>,
) -> Arc<AtomicBool> {
    let ready = Arc::new(AtomicBool::new(false));
    let ready_flag = ready.clone();
    let line = format!(
        "millrace is ready: bootstrap.servers={} data={} nodes={}",
        addresses.join(","),
        dir.display(),
        addresses.len()
    );
    std::thread::spawn(move || {
        if client::wait_for_nodes(&addresses, &security, addresses.len(), None).is_ok() {
            ready_flag.store(true, Ordering::Relaxed);
            let http = first.map(http_addresses).unwrap_or_default();
            logs::print_lines(format!("{line}\n{http}").trim_end());
        }
    });
    ready
}

/// The line after a node's ready line, if it has one. The node writes both at once.
fn http_addresses(output: ChildStdout) -> String {
    let mut reader = BufReader::new(output);
    let _ = reader.read_line(&mut String::new());
    String::from_utf8_lossy(reader.buffer()).into_owned()
}

fn exit_code(status: ExitStatus) -> i32 {
    // A node killed by a signal is not a failure: the user is probably testing failover.
    status.code().unwrap_or(0)
}

/// One client port per node, starting at `first`. Fails if a peer port would be out of range.
fn ports(first: u16, nodes: u16) -> Result<Vec<u16>, String> {
    if first == 0 {
        return Err("several nodes must know each other's ports; choose one with --port".to_owned());
    }
    let last =
        first.checked_add(nodes - 1).filter(|last| last.checked_add(PEER_PORT_DISTANCE).is_some());
    match last {
        Some(last) => Ok((first..=last).collect()),
        None => Err(format!(
            "--port {first} leaves no room for the ports of {nodes} nodes; choose one below {}",
            u16::MAX - PEER_PORT_DISTANCE - nodes
        )),
    }
}

fn start(
    args: &DevArgs,
    dir: &Path,
    node: u16,
    ports: &[u16],
    security: Option<&DevSecurity>,
) -> Result<Running, String> {
    let home = dir.join(format!("node-{node}"));
    let file = home.join("server.properties");
    let cannot = |e: std::io::Error| format!("cannot write {}: {e}", file.display());
    fs::create_dir_all(&home).map_err(cannot)?;
    if security.is_some() {
        // The file has the administrator's password.
        fs::set_permissions(&home, fs::Permissions::from_mode(0o700)).map_err(cannot)?;
    }
    fs::write(&file, properties(args, &home, node, ports, security)).map_err(cannot)?;
    let program = std::env::current_exe().map_err(|e| format!("cannot find this program: {e}"))?;
    let mut command = Command::new(program);
    // A node's own ready line is discarded, because it does not mean that the cluster is ready.
    command.arg("start").arg("--config").arg(&file).arg("--with-parent");
    command.args(args.strict.then_some("--strict"));
    command.stdin(Stdio::null()).stdout(if node == 1 { Stdio::piped() } else { Stdio::null() });
    let process = command.spawn().map_err(|e| format!("node {node} cannot be started: {e}"))?;
    Ok(Running { node, file, process })
}

fn properties(
    args: &DevArgs,
    home: &Path,
    node: u16,
    ports: &[u16],
    security: Option<&DevSecurity>,
) -> String {
    let (listener, peers) =
        if args.secure { (dev_security::LISTENER, "SSL") } else { ("PLAINTEXT", "PLAINTEXT") };
    let port = ports[usize::from(node) - 1];
    let peer = |port: u16| port + PEER_PORT_DISTANCE;
    let voters: Vec<String> =
        (1..).zip(ports).map(|(id, port)| format!("{id}@127.0.0.1:{}", peer(*port))).collect();
    let replicas = ports.len().min(3);
    let mut text = format!(
        "process.roles=broker,controller\nnode.id={node}\ncontroller.quorum.voters={voters}\n\
         listeners={listener}://127.0.0.1:{port},CONTROLLER://127.0.0.1:{peer}\n\
         advertised.listeners={listener}://127.0.0.1:{port}\n\
         controller.listener.names=CONTROLLER\n\
         listener.security.protocol.map=CONTROLLER:{peers},{listener}:{listener}\n\
         default.replication.factor={replicas}\noffsets.topic.replication.factor={replicas}\n\
         log.dirs={data}\n{ORDINARY}\n",
        voters = voters.join(","),
        peer = peer(port),
        data = escape(&home.join("data")),
    );
    text.push_str(&optional::dev_properties(home.parent().unwrap_or(home), node == 1, &args.set));
    // A key that appears twice in the file would get a warning.
    if !args.set.iter().any(|pair| pair.starts_with("millrace.log.level=")) {
        text.push_str("millrace.log.level=warn\n");
    }
    text.extend(security.map(DevSecurity::node_properties));
    if let Some(shards) = args.shards {
        text.push_str(&format!("millrace.shards={shards}\n"));
    }
    for pair in &args.set {
        text.push_str(&setting_of(pair, node));
        text.push('\n');
    }
    text
}

/// Adapts `--set KEY=VALUE` to one node: HTTP ports count up from the given port.
fn setting_of(pair: &str, node: u16) -> String {
    let own = || {
        let is_http = |key: &str| key.starts_with("millrace.") && key.ends_with(".listen");
        let (key, address) = pair.split_once('=').filter(|(key, _)| is_http(key))?;
        let (host, port) = address.rsplit_once(':')?;
        let port = port.parse::<u16>().ok().filter(|port| *port > 0)?.checked_add(node - 1)?;
        Some(format!("{key}={host}:{port}"))
    };
    own().unwrap_or_else(|| pair.to_owned())
}

fn stop(running: &[Running]) {
    for one in running {
        let _ = kill_process(Pid::from_child(&one.process), Signal::TERM);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_node_has_a_port_for_clients_and_one_for_its_peers() {
        assert_eq!(ports(9092, 3).unwrap(), [9092, 9093, 9094]);
        assert!(ports(0, 3).is_err());
        let error = ports(64_535, 3).unwrap_err();
        assert!(error.contains("below 64532"), "{error}");
        assert!(ports(64_531, 3).is_ok());
    }

    #[test]
    fn every_node_has_a_port_for_metrics() {
        let of = |node| setting_of("millrace.metrics.listen=127.0.0.1:9644", node);
        assert_eq!(of(1), "millrace.metrics.listen=127.0.0.1:9644");
        assert_eq!(of(3), "millrace.metrics.listen=127.0.0.1:9646");
        assert_eq!(
            setting_of("millrace.metrics.listen=[::]:0", 2),
            "millrace.metrics.listen=[::]:0"
        );
        assert_eq!(setting_of("num.partitions=3", 2), "num.partitions=3");
    }
}
