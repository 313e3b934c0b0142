//! Debezium streams the inserts of a PostgreSQL table exactly once, while its Connect worker and a
//! broker are killed. The suite starts a server of its own from Debian's `postgresql` package.

use crate::clients;
use crate::connect::Worker;
use crate::exactly_once::{Pipeline, survives_kills};
use crate::node::fresh_folder;
use crate::outcome::Report;
use crate::process::Process;
use crate::run::Suites;
use crate::toolchain::{MAVEN, must};
use crate::wait;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs;
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, chown};
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use testkit::address::free_port;

const VERSIONS: &str = "/usr/lib/postgresql";
/// PostgreSQL refuses to run as root.
const NOBODY: u32 = 65_534;

pub fn run(suites: &Suites, report: &mut Report) -> Result<()> {
    let pom = clients::folder("debezium").join("pom.xml");
    let plugins = suites.cache.folder("debezium", std::slice::from_ref(&pom), |folder| {
        let mut maven = MAVEN.command()?;
        maven
            .args(["-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime", "-f"])
            .arg(&pom);
        must(maven.arg(format!("-DoutputDirectory={}", folder.join("debezium").display())))
    })?;
    let (mut node, folder) = (suites.brokers.fresh_with_properties()?, fresh_folder()?);
    let postgres = Postgres::start(&folder.join("postgres"))?;
    postgres.execute("create table orders (id integer primary key)")?;
    let connector = json!({
        "connector.class": "io.debezium.connector.postgresql.PostgresConnector",
        "plugin.name": "pgoutput", "topic.prefix": "shop", "max.batch.size": 20,
        "database.hostname": "127.0.0.1", "database.port": postgres.port,
        "database.user": "postgres", "database.dbname": "postgres",
    });
    let worker = Worker::new(suites, &node, &folder, Some(&plugins), connector)?;
    report.note(
        "PostgreSQL, exactly once",
        survives_kills(suites, &mut node, Debezium { worker, postgres }),
    );
    fs::remove_dir_all(folder)?;
    node.check_alive()
}

struct Postgres {
    programs: PathBuf,
    port: u16,
    server: Process,
}

impl Postgres {
    fn start(data: &Path) -> Result<Postgres> {
        let newest =
            fs::read_dir(VERSIONS).into_iter().flatten().flatten().map(|it| it.path()).max();
        let programs =
            newest.context("PostgreSQL is missing: apt-get install postgresql")?.join("bin");
        fs::create_dir_all(data)?;
        let is_root = fs::metadata(data)?.uid() == 0;
        if is_root {
            chown(data, Some(NOBODY), Some(NOBODY))?;
        }
        let program = |name: &str| {
            let mut command = Command::new(programs.join(name));
            if is_root {
                command.uid(NOBODY).gid(NOBODY);
            }
            command.current_dir(data).arg("-D").arg(data);
            command
        };
        must(program("initdb").args([
            "--username=postgres",
            "--auth=trust",
            "--no-sync",
            "--encoding=UTF8",
        ]))?;
        let port = free_port()?;
        let mut server = program("postgres");
        server.args([
            "-h",
            "127.0.0.1",
            "-p",
            &port.to_string(),
            "-k",
            "",
            "-c",
            "wal_level=logical",
        ]);
        let postgres = Postgres { server: Process::start(&mut server)?, programs, port };
        let ready =
            wait::until("PostgreSQL is ready", || postgres.execute("select 1").map(|()| true));
        ready.with_context(|| postgres.server.exit_reason())?;
        Ok(postgres)
    }

    fn execute(&self, sql: &str) -> Result<()> {
        let mut psql = Command::new(self.programs.join("psql"));
        must(psql.args([
            "-X",
            "-h",
            "127.0.0.1",
            "-U",
            "postgres",
            "-p",
            &self.port.to_string(),
            "-c",
            sql,
        ]))
    }
}

impl Drop for Postgres {
    /// A clean stop, because the server's children are outside its process group.
    fn drop(&mut self) {
        self.server.terminate();
        let _ = self.server.wait(std::time::Duration::from_secs(20));
    }
}

/// The worker is dropped first: the server waits for its clients when it stops.
struct Debezium {
    worker: Worker,
    postgres: Postgres,
}

impl Pipeline for Debezium {
    const OUTPUT: &'static str = "shop.public.orders";

    /// Waits for the end of the initial snapshot, which Debezium would repeat after a crash.
    fn restart(&mut self) -> Result<()> {
        self.worker.restart()?;
        // The division fails while no slot is streaming.
        let streaming = "select 1 / count(*) from pg_replication_slots where active";
        let waited = wait::until("Debezium is streaming", || {
            self.postgres.execute(streaming).map(|()| true)
        });
        waited.with_context(|| self.errors())
    }

    fn feed(&mut self, numbers: Range<usize>) -> Result<()> {
        let (first, last) = (numbers.start, numbers.end - 1);
        self.postgres.execute(&format!(
            "do $$ begin for id in {first}..{last} loop insert into orders values (id); commit; end loop; end $$"
        ))
    }

    fn number_of(value: &str) -> Option<usize> {
        serde_json::from_str::<Value>(value).ok()?["after"]["id"].as_u64()?.try_into().ok()
    }

    fn errors(&self) -> String {
        self.worker.errors()
    }
}
