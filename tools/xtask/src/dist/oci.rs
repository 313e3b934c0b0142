//! Writes an OCI image layout (image-spec 1.1) as one tar file.
//!
//! The bytes depend only on the layers' files and the configuration: entries are sorted, and all
//! times are zero. `manifest.json` is added for Docker versions that do not read `index.json`.

use super::contents::Contents;
use crate::step;
use anyhow::{Context, Result};
use serde_json::{Value, json};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const MEDIA_TYPE: &str = "application/vnd.oci.image";
const BLOBS: &str = "blobs/sha256";

/// An uncompressed layer.
pub struct Layer(PathBuf);

impl Layer {
    /// The staged files, owned by root.
    pub fn of(contents: &Contents) -> Result<Layer> {
        let file = contents.root.with_extension("tar");
        archive(&contents.root, &file)?;
        Ok(Layer(file))
    }

    /// Adds staged directories that belong to `owner`, without their parents.
    pub fn append(&self, contents: &Contents, dirs: &[&str], owner: u32) -> Result<()> {
        step::must(tar("--append", &self.0, &contents.root, owner).args(dirs))
    }
}

/// An image whose layers are being added, lowest first.
pub struct Image {
    layout: Contents,
    layers: Vec<Blob>,
    uncompressed_digests: Vec<String>,
}

struct Blob {
    hash: String,
    size: u64,
}

impl Blob {
    fn descriptor(&self, kind: &str) -> Value {
        json!({
            "mediaType": format!("{MEDIA_TYPE}.{kind}"),
            "digest": format!("sha256:{}", self.hash),
            "size": self.size,
        })
    }

    fn path(&self) -> String {
        format!("{BLOBS}/{}", self.hash)
    }
}

impl Image {
    pub fn new(root: PathBuf) -> Result<Image> {
        fs::create_dir_all(root.join(BLOBS))?;
        let layout = Contents { root };
        Ok(Image { layout, layers: Vec::new(), uncompressed_digests: Vec::new() })
    }

    pub fn add(&mut self, Layer(file): Layer) -> Result<()> {
        self.uncompressed_digests.push(format!("sha256:{}", sha256(&file)?));
        step::must(step::command("gzip").env_remove("GZIP").arg("--no-name").arg(&file))?;
        self.layers.push(self.store(&file.with_extension("tar.gz"))?);
        Ok(())
    }

    /// Writes the archive. `settings` is the `config` object of the image's configuration.
    pub fn write(self, name: &str, tag: &str, settings: &Value, file: &Path) -> Result<()> {
        let architecture = architecture(std::env::consts::ARCH);
        let config = self.store_json(&json!({
            "created": "1970-01-01T00:00:00Z",
            "architecture": architecture,
            "os": "linux",
            "config": settings,
            "rootfs": { "type": "layers", "diff_ids": self.uncompressed_digests },
            "history": vec![json!({ "created_by": "cargo xtask dist" }); self.layers.len()],
        }))?;
        let layers = self.layers.iter().map(|layer| layer.descriptor("layer.v1.tar+gzip"));
        let manifest = self.store_json(&json!({
            "schemaVersion": 2,
            "mediaType": format!("{MEDIA_TYPE}.manifest.v1+json"),
            "config": config.descriptor("config.v1+json"),
            "layers": layers.collect::<Vec<_>>(),
        }))?;
        let mut entry = manifest.descriptor("manifest.v1+json");
        entry["platform"] = json!({ "architecture": architecture, "os": "linux" });
        // Engines expand the short name to this one.
        entry["annotations"] = json!({
            "io.containerd.image.name": format!("docker.io/library/{name}:{tag}"),
            "org.opencontainers.image.ref.name": tag,
        });
        let index = json!({
            "schemaVersion": 2,
            "mediaType": format!("{MEDIA_TYPE}.index.v1+json"),
            "manifests": [entry],
        });
        let for_docker = json!([{
            "Config": config.path(),
            "RepoTags": [format!("{name}:{tag}")],
            "Layers": self.layers.iter().map(Blob::path).collect::<Vec<_>>(),
        }]);
        self.layout.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
        self.layout.write("index.json", &index.to_string())?;
        self.layout.write("manifest.json", &for_docker.to_string())?;
        self.layout.normalize_modes()?;
        archive(&self.layout.root, file)
    }

    fn store_json(&self, value: &Value) -> Result<Blob> {
        self.layout.write("blob", &value.to_string())?;
        self.store(&self.layout.root.join("blob"))
    }

    /// Moves a file to the path that its content determines.
    fn store(&self, file: &Path) -> Result<Blob> {
        let blob = Blob { hash: sha256(file)?, size: fs::metadata(file)?.len() };
        fs::rename(file, self.layout.root.join(blob.path()))?;
        Ok(blob)
    }
}

/// Images use Go's names.
pub fn architecture(of_rust: &str) -> &str {
    match of_rust {
        "x86_64" => "amd64",
        "aarch64" => "arm64",
        other => other,
    }
}

/// Names the entries of `root` one by one, because `.` would put `./` before each path.
fn archive(root: &Path, file: &Path) -> Result<()> {
    let names = fs::read_dir(root)?.map(|entry| Ok(entry?.file_name()));
    let mut names = names.collect::<Result<Vec<_>>>()?;
    names.sort();
    step::must(tar("--create", file, root, 0).args(names))
}

fn tar(operation: &str, file: &Path, root: &Path, owner: u32) -> Command {
    let mut tar = step::command("tar");
    tar.env_remove("TAR_OPTIONS").args([operation, "--format=ustar", "--sort=name", "--mtime=@0"]);
    tar.args([format!("--owner={owner}"), format!("--group={owner}")]).arg("--numeric-owner");
    tar.arg("--file").arg(file).arg("--directory").arg(root);
    tar
}

fn sha256(file: &Path) -> Result<String> {
    let printed = step::output(step::command("sha256sum").stdin(fs::File::open(file)?))?;
    Ok(printed.split_whitespace().next().context("sha256sum printed nothing")?.to_owned())
}
