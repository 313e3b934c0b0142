//! One node: its process, its disk, its log.

use crate::args::{Args, Durability};
use crate::disk::Spared;
use crate::disk_server::MountedDisk;
use crate::seeded::Seeded;
use crate::{load, network, storage_mix};
use anyhow::{Context, Result};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::{Member, Signal};

const READY_TIMEOUT: Duration = Duration::from_secs(60);
const STOP_TIMEOUT: Duration = Duration::from_secs(40);

pub struct Node {
    /// Its `node.id`, from 1.
    pub id: usize,
    pub process: testkit::Node,
    pub disk: MountedDisk,
    second_disk: Option<MountedDisk>,
    /// Whether an injected fault may currently kill or pause the node, or break its disk.
    pub excused: bool,
    member: Member,
    others: Vec<Member>,
    /// The line of the configuration that names the other nodes.
    quorum: String,
    settings: String,
}

fn member(id: usize, dir: PathBuf) -> Member {
    Member::on_host(id as u16, network::address(id), dir)
}

impl Node {
    pub fn create(args: &Args, id: usize, binary: &Path, base: &Path, out: &Path) -> Result<Self> {
        let mount = |name: String| {
            let media = out.join(format!("node-{name}.media"));
            MountedDisk::create(base, &name, &media, args.disk_mb << 20)
        };
        let disk = mount(id.to_string())?;
        let has_second = args.drives || args.storage_mix && storage_mix::has_second_drive(id);
        let second_disk = has_second.then(|| mount(format!("{id}b"))).transpose()?;
        let mut others: Vec<Member> =
            (1..=args.nodes as usize).map(|id| member(id, disk.root.clone())).collect();
        let quorum = testkit::voters(&others);
        let member = others.remove(id - 1);
        let [nsenter, network] = network::entry(id);
        let mut command = Command::new(nsenter);
        command.arg(network).arg(binary).args(member.command(binary).get_args());
        let process = testkit::Node::new(command, out.join(format!("node-{id}.log")));
        let (process, mut settings) = (process.in_own_group(), settings(args, &member));
        if args.storage_mix {
            settings += &storage_mix::settings(&base.join("store"));
        }
        if args.extents {
            settings += storage_mix::ALL_EXTENTS;
        }
        if args.drives {
            // Most records are then extents, with small ones from the WAL between them.
            settings += &format!("millrace.extent.min.bytes={}\n", load::LARGE_SIZE / 4);
        }
        if let Some(second) = &second_disk {
            let dirs = [member.data(), second.root.join("data")];
            settings += &format!("log.dirs={},{}\n", dirs[0].display(), dirs[1].display());
        }
        Ok(Self {
            id,
            disk,
            second_disk,
            process,
            excused: false,
            member,
            others,
            quorum,
            settings,
        })
    }

    pub fn bootstrap(id: usize) -> String {
        member(id, PathBuf::new()).address.to_string()
    }

    pub fn start(&mut self) -> Result<()> {
        self.member.configure(&(self.member.kafka_properties(&self.quorum) + &self.settings))?;
        self.process.start()
    }

    /// Waits until the node's `/ready` endpoint returns 200.
    pub fn wait_ready(&mut self) -> Result<()> {
        let http = self.member.http();
        let ready = self.process.wait_until(READY_TIMEOUT, |_| testkit::http::is_ready(http));
        ready.with_context(|| format!("node {}", self.id))
    }

    /// Stops the node with SIGTERM, as an operator would.
    pub fn stop(&mut self) -> Result<()> {
        self.process.stop(STOP_TIMEOUT).with_context(|| format!("node {}", self.id))
    }

    /// The text of the node's metrics endpoint.
    pub fn metrics(&self) -> Result<String> {
        Ok(testkit::http::get(self.member.http(), "/metrics", READY_TIMEOUT)?.1)
    }

    /// Takes the data directory of one disk away, or brings it back.
    pub fn set_drive_missing(&self, drive: usize, is_missing: bool) -> Result<()> {
        let root = &self.disks().nth(drive).context("the node has no such disk")?.root;
        let (from, to) = if is_missing { ("data", "away") } else { ("away", "data") };
        fs::rename(root.join(from), root.join(to))?;
        Ok(fs::File::open(root)?.sync_all()?)
    }

    fn disks(&self) -> impl Iterator<Item = &MountedDisk> {
        std::iter::once(&self.disk).chain(&self.second_disk)
    }

    /// Cuts the power of the disks alone, and returns the number of sectors lost.
    pub fn cut_disks(&self, spared: Spared, seeded: &mut Seeded) -> Result<usize> {
        self.disks().map(|disk| disk.cut_power(spared, seeded)).sum()
    }

    /// Cuts the machine's power, the disks first, so that no late write of the dying process
    /// persists.
    pub fn cut_power(&mut self, spared: Spared, seeded: &mut Seeded) -> Result<usize> {
        let lost = self.cut_disks(spared, seeded)?;
        self.process.signal(Signal::KILL)?;
        Ok(lost)
    }

    /// Restores power without starting the node.
    pub fn power_on(&mut self) -> Result<()> {
        self.disks().for_each(|disk| disk.disk.fail());
        self.process.kill()?;
        self.disks().try_for_each(MountedDisk::power_on)
    }

    /// Deletes the node's data and configures it to join the cluster as a new node.
    pub fn reset(&mut self) -> Result<()> {
        let data = self.member.data();
        if data.exists() {
            fs::remove_dir_all(&data)?;
        }
        let peers: Vec<String> = self.others.iter().map(|other| other.peer.to_string()).collect();
        self.quorum = format!("controller.quorum.bootstrap.servers={}", peers.join(","));
        Ok(())
    }
}

impl Drop for Node {
    /// A run that ends with an error kills the process, which blocks while the disk holds a request.
    fn drop(&mut self) {
        if self.process.is_running() {
            self.disks().for_each(|disk| disk.disk.fail());
        }
    }
}

fn settings(args: &Args, member: &Member) -> String {
    let durability = match args.durability {
        Durability::Disk => "disk",
        Durability::Memory => "memory",
    };
    format!(
        "broker.session.timeout.ms=3000\n\
         default.replication.factor=3\nmin.insync.replicas=2\n\
         offsets.topic.replication.factor=3\noffsets.topic.num.partitions=6\n\
         transaction.state.log.num.partitions=6\n\
         log.segment.bytes=1048576\nlog.retention.ms=-1\n\
         auto.create.topics.enable=false\n\
         millrace.durability={durability}\n\
         millrace.shards={shards}\nmillrace.shards.pin=false\n\
         millrace.wal.file.bytes=4194304\nmillrace.checkpoint.interval.ms=1000\n\
         millrace.tail.cache.bytes=8388608\nmillrace.disk.reserve.bytes=67108864\n\
         millrace.metrics.listen={http}\n",
        shards = args.shards,
        http = member.http(),
    )
}
