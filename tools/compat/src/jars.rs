//! Apache Kafka from its published jars, by Maven: its Java client, its tools and its broker.

use crate::cache::Cache;
use crate::clients;
use crate::toolchain::{JAVA, MAVEN, must};
use anyhow::Result;
use std::path::PathBuf;
use std::process::Command;

pub const KAFKA_VERSION: &str = "4.3.1";

/// The class path with the jars, our compiled programs and the logging configuration.
#[derive(Clone)]
pub struct Jars {
    libs: PathBuf,
    classes: PathBuf,
    logging: PathBuf,
    /// Classes that have another name in these jars than in [`KAFKA_VERSION`].
    renamed: &'static [(&'static str, &'static str)],
}

impl Jars {
    pub fn install(cache: &Cache) -> Result<Self> {
        let sources = clients::folder("java");
        let jars = Self::resolve(cache, "kafka-jars", sources.join("pom.xml"))?;
        jars.compile(cache, "java-programs", &[sources.join("src"), clients::differential()])
    }

    /// The jars of the release after [`KAFKA_VERSION`], with our client programs.
    pub fn install_next_release(cache: &Cache) -> Result<Self> {
        let sources = clients::folder("java");
        let jars = Self::resolve(cache, "next-jars", sources.join("next/pom.xml"))?;
        let renamed = &[(crate::tools::CONFIGS, "org.apache.kafka.tools.ConfigCommand")];
        Self { renamed, ..jars }.compile(cache, "next-programs", &[sources.join("src")])
    }

    /// The libraries that print schemas, with the program that uses them.
    pub fn install_schema_libraries(cache: &Cache) -> Result<Self> {
        let sources = clients::folder("registry/java");
        let jars = Self::resolve(cache, "schema-jars", sources.join("pom.xml"))?;
        jars.compile(cache, "schema-programs", &[sources.join("src")])
    }

    fn resolve(cache: &Cache, name: &str, pom: PathBuf) -> Result<Self> {
        let libs = cache.folder(name, std::slice::from_ref(&pom), |folder| {
            let mut maven = MAVEN.command()?;
            maven
                .args(["-q", "-B", "dependency:copy-dependencies", "-DincludeScope=runtime", "-f"])
                .arg(&pom);
            must(maven.arg(format!("-DoutputDirectory={}", folder.display())))
        })?;
        let logging = clients::folder("java").join("log4j2.properties");
        Ok(Self { libs, classes: PathBuf::new(), logging, renamed: &[] })
    }

    /// The same jars with the programs in these folders instead of ours; `name` is their cache key.
    pub fn compile(&self, cache: &Cache, name: &str, programs: &[PathBuf]) -> Result<Self> {
        let mut made_from = programs.to_vec();
        made_from.push(clients::folder("java").join("pom.xml"));
        let classes = cache.folder(name, &made_from, |folder| {
            let mut javac = JAVA.command()?;
            javac.args(["-XDsuppressNotes", "-d"]).arg(folder).arg("-cp").arg(self.libs.join("*"));
            for program in programs {
                javac.args(java_files(program)?);
            }
            must(&mut javac)
        })?;
        Ok(Self { classes, ..self.clone() })
    }

    /// `java` with the class path and modest memory; arguments of the class follow.
    pub fn java(&self, class: &str) -> Command {
        self.java_with(class, &["-Xmx384m", "-XX:TieredStopAtLevel=1"])
    }

    pub fn java_with(&self, class: &str, options: &[&str]) -> Command {
        let mut java = Command::new("java");
        // The JVM's performance data file is named by process id. Two sandboxes with separate PID
        // namespaces would collide on it, and the loser would print a warning to standard output.
        java.args(["-XX:+UseSerialGC", "-XX:-UsePerfData"]).args(options);
        java.arg(format!("-Dlog4j2.configurationFile={}", self.logging.display()));
        java.arg("-cp").arg(format!("{}:{}/*", self.classes.display(), self.libs.display()));
        java.arg(self.renamed.iter().find(|(old, _)| *old == class).map_or(class, |(_, new)| *new));
        java
    }
}

fn java_files(folder: &std::path::Path) -> Result<Vec<PathBuf>> {
    let mut files = Vec::new();
    for entry in std::fs::read_dir(folder)? {
        let path = entry?.path();
        match path.is_dir() {
            true => files.extend(java_files(&path)?),
            false if path.extension().is_some_and(|end| end == "java") => files.push(path),
            false => {}
        }
    }
    Ok(files)
}
