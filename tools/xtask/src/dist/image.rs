//! The container image, built without an engine or a base image.
//!
//! Its files and settings are those of `deploy/Containerfile`; `tools/deploy/run image` compares
//! the two.

use super::contents::{Binary, Contents};
use super::image_base::{self, USER_ID};
use super::oci::{self, Image, Layer};
use anyhow::Result;
use serde_json::{Value, json};
use std::fs;
use std::path::Path;

const NAME: &str = "millrace";
const SECOND_NS: u64 = 1_000_000_000;
/// The second is where Compose files for the apache/kafka image mount their volume.
const DATA_DIRECTORIES: [&str; 2] = ["var/lib/millrace", "var/lib/kafka/data"];

/// Writes the archive into `out`; returns the file name.
pub fn build(binary: &Binary, work: &Path, out: &Path) -> Result<String> {
    let mut image = Image::new(work.join("image"))?;
    image.add(Layer::of(&image_base::stage(&binary.path, work.join("image-base"))?)?)?;
    image.add(own_layer(binary, work)?)?;
    let (version, architecture) = (&binary.version, oci::architecture(std::env::consts::ARCH));
    let name = format!("{NAME}-{version}-linux-{architecture}.oci.tar");
    image.write(NAME, version, &settings(version), &out.join(&name))?;
    Ok(name)
}

fn own_layer(binary: &Binary, work: &Path) -> Result<Layer> {
    let contents = Contents { root: work.join("image-own") };
    contents.copy(&binary.path, "usr/bin/millrace")?;
    for (source, path) in [
        ("deploy/container/millrace-healthcheck", "usr/bin/millrace-healthcheck"),
        ("deploy/container/server.properties", "etc/millrace/server.properties"),
        ("LICENSE", "usr/share/doc/millrace/copyright"),
    ] {
        contents.copy(Path::new(source), path)?;
    }
    fs::create_dir_all(contents.root.join("var/lib/kafka"))?;
    contents.normalize_modes()?;
    let layer = Layer::of(&contents)?;
    for dir in DATA_DIRECTORIES {
        fs::create_dir(contents.root.join(dir))?;
    }
    contents.normalize_modes()?;
    layer.append(&contents, &DATA_DIRECTORIES, USER_ID)?;
    Ok(layer)
}

fn settings(version: &str) -> Value {
    json!({
        "User": format!("{USER_ID}:{USER_ID}"),
        "Env": ["PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"],
        "Entrypoint": ["/usr/bin/millrace"],
        "Cmd": ["start", "--env", "--config", "/etc/millrace/server.properties"],
        "Volumes": { "/var/lib/millrace": {} },
        "ExposedPorts": { "9092/tcp": {}, "9093/tcp": {}, "9644/tcp": {} },
        "StopSignal": "SIGTERM",
        // Docker's extension of the OCI format.
        "Healthcheck": {
            "Test": ["CMD", "/usr/bin/millrace-healthcheck"],
            "Interval": 5 * SECOND_NS,
            "Timeout": 5 * SECOND_NS,
            "StartPeriod": 60 * SECOND_NS,
        },
        "Labels": {
            "org.opencontainers.image.title": "Millrace",
            "org.opencontainers.image.version": version,
        },
    })
}
