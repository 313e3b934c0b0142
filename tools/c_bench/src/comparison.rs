//! Starts a node on one CPU, runs both loads on another, and compares their medians.

use std::fs::File;
use std::net::TcpListener;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use anyhow::{Context, Result, ensure};

const BROKER_CPU: &str = "0";
const LOAD_CPU: &str = "1";
const LOG: &str = "node.log";
const ROUNDS: usize = 30;
/// Of one window. The first ones find the caches cold, and do not count.
const RECORDS: usize = 250;
const RECORDS_SKIPPED: usize = 50;
const RATIO_MAX: f64 = 1.1;

struct Node(Child);

impl Node {
    /// A load sees only a timeout when the node has not started or was stopped.
    fn explain_failure(&mut self, dir: &Path) -> String {
        let state = match self.0.try_wait() {
            Ok(Some(status)) => format!("the node has ended with {status}"),
            _ => "a load has failed while the node runs".to_owned(),
        };
        format!("{state}; see {}", dir.join(LOG).display())
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        let _ = self.0.kill().and_then(|()| self.0.wait());
    }
}

/// The library's directory takes the C++ program and the node's files.
pub fn run(broker: &Path, library: &Path) -> Result<()> {
    let dir = library.parent().context("the library has no directory")?;
    let (ours, cpp) = (Path::new(env!("CARGO_MANIFEST_DIR")), dir.join("load"));
    let mut compiler = Command::new("c++");
    compiler.args(["-std=c++23", "-O2", "-I"]).arg(ours.join("../../net/millrace-c/include"));
    compiler.arg(ours.join("src/load.cpp")).arg(library).arg("-o").arg(&cpp);
    output_of(compiler.arg(format!("-Wl,-rpath,{}", dir.display())))?;

    let tcp = TcpListener::bind("127.0.0.1:0")?.local_addr()?.to_string();
    let socket = dir.join("broker.sock").display().to_string();
    let mut node = start_node(broker, dir, &format!("PLAINTEXT://{tcp},LOCAL://{socket}"))?;
    let rust = std::env::current_exe()?;
    let programs: [&[&Path]; 2] = [&[&rust, "load".as_ref()], &[&cpp]];
    println!("| transport | Rust p50, µs | C++ p50, µs | C++ over Rust (quartiles) |");
    println!("|---|--:|--:|--:|");
    let mut worst: f64 = 0.0;
    for (transport, bootstrap) in [("shared memory", &socket), ("TCP", &tcp)] {
        let mut p50s_us = [Vec::new(), Vec::new()];
        for round in 0..ROUNDS {
            for side in [round % 2, 1 - round % 2] {
                let p50_us = window_p50_us(programs[side], bootstrap);
                p50s_us[side].push(p50_us.with_context(|| node.explain_failure(dir))?);
            }
        }
        let [rust_us, cpp_us] = p50s_us;
        let ratios = cpp_us.iter().zip(&rust_us).map(|(cpp, rust)| cpp / rust).collect();
        let [low, ratio, high] = quartiles(ratios);
        let (rust_us, cpp_us) = (quartiles(rust_us)[1], quartiles(cpp_us)[1]);
        println!("| {transport} | {rust_us:.1} | {cpp_us:.1} | {ratio:.2} ({low:.2}–{high:.2}) |");
        worst = worst.max(ratio);
    }
    ensure!(worst <= RATIO_MAX, "C++ takes {worst:.2} times as long; the target is {RATIO_MAX}");
    Ok(())
}

/// The first load waits until the node serves.
fn start_node(broker: &Path, dir: &Path, listeners: &str) -> Result<Node> {
    let properties = format!(
        "node.id=1\nlisteners={listeners}\nlog.dirs={}\nmillrace.shards=1\n\
         millrace.tuning=latency\nmillrace.durability=memory\n",
        dir.join("data").display()
    );
    let config = dir.join("server.properties");
    std::fs::write(&config, properties)?;
    let log = File::create(dir.join(LOG))?;
    let mut node = Command::new("taskset");
    node.args(["-c", BROKER_CPU]).arg(broker).args(["start", "--config"]).arg(config);
    Ok(Node(node.stdout(log.try_clone()?).stderr(log).spawn().context("cannot run taskset")?))
}

fn window_p50_us(program: &[&Path], bootstrap: &str) -> Result<f64> {
    let mut load = Command::new("timeout");
    load.args(["60", "taskset", "-c", LOAD_CPU]).args(program);
    let printed = output_of(load.args([bootstrap, &RECORDS.to_string()]))?;
    let latencies_ns: Vec<f64> = printed.lines().map(str::parse).collect::<Result<_, _>>()?;
    ensure!(latencies_ns.len() == RECORDS, "{} of {RECORDS} latencies", latencies_ns.len());
    Ok(quartiles(latencies_ns[RECORDS_SKIPPED..].to_vec())[1] / 1e3)
}

fn quartiles(mut values: Vec<f64>) -> [f64; 3] {
    values.sort_by(f64::total_cmp);
    [1, 2, 3].map(|quarters| values[values.len() * quarters / 4])
}

fn output_of(command: &mut Command) -> Result<String> {
    let output = command.stderr(Stdio::inherit()).output();
    let output = output.with_context(|| format!("cannot run {command:?}"))?;
    ensure!(output.status.success(), "{command:?} failed with {}", output.status);
    Ok(String::from_utf8(output.stdout)?)
}
