//! The administrator's client settings. Their `bootstrap.servers` lists every host of the folder.

use super::folder::{self, CA_CERTIFICATE, Files};
use super::node_file::NodeFile;
use crate::profile::BOOTSTRAP_KEY;
use crate::question::CONFIRM_KEY;
use anyhow::Result;
use provisioning::{Admin, Trust, properties_text};
use std::path::Path;

pub const PROFILE: &str = "admin/profile.properties";
const JAVA: &str = "admin/client.properties";
const LIBRDKAFKA: &str = "admin/librdkafka.properties";

/// No file has a path of this machine, so the folder can be copied.
pub fn new(admin: &Admin, nodes: &[NodeFile], trusted: &str) -> Files {
    let bootstrap = bootstrap_line(nodes).unwrap_or_default();
    let java = properties_text(&admin.java_settings(Trust::Pem(trusted)));
    let librdkafka = admin.librdkafka_text(CA_CERTIFICATE);
    let hint = "# To use this file from another directory, make ssl.ca.location absolute.\n";
    vec![
        (PROFILE.into(), format!("{bootstrap}{CONFIRM_KEY}=true\n{java}")),
        (JAVA.into(), format!("{bootstrap}{java}")),
        (LIBRDKAFKA.into(), format!("{hint}{bootstrap}{librdkafka}")),
        (Path::new("admin").join(CA_CERTIFICATE), trusted.to_owned()),
    ]
}

/// The administrator of the cluster's folder `dir`, if its password needs no quoting.
pub fn admin_of(dir: &Path) -> Option<Admin> {
    let text = folder::read(&dir.join(LIBRDKAFKA)).ok()?;
    let value = |key| text.rsplit(['\n', '\r']).find_map(|it| it.strip_prefix(key));
    let password = value("sasl.password=").filter(|_| value("sasl.username=") == Some("admin"))?;
    let is_plain = !password.is_empty() && !password.contains(['"', '\\']);
    is_plain.then(|| Admin { password: password.to_owned() })
}

/// Lists `nodes` in those of the files that are still in `dir`, and keeps their other lines.
pub fn list_hosts(dir: &Path, nodes: &[NodeFile]) -> Result<()> {
    let Some(bootstrap) = bootstrap_line(nodes) else { return Ok(()) };
    for path in [PROFILE, JAVA, LIBRDKAFKA].map(|name| dir.join(name)) {
        if path.exists() {
            folder::replace(&path, &with_bootstrap(&folder::read(&path)?, &bootstrap))?;
        }
    }
    Ok(())
}

fn bootstrap_line(nodes: &[NodeFile]) -> Option<String> {
    let addresses = Vec::from_iter(nodes.iter().filter_map(NodeFile::client_address));
    (!addresses.is_empty()).then(|| format!("{BOOTSTRAP_KEY}={}\n", addresses.join(",")))
}

fn with_bootstrap(text: &str, bootstrap: &str) -> String {
    let (mut changed, mut is_continued) = (String::new(), false);
    for line in text.replace("\r\n", "\n").split_terminator(['\n', '\r']) {
        let key = line.trim_start().split(['=', ':', ' ', '\t']).next();
        if is_continued {
            is_continued = line.ends_with('\\');
        } else if key == Some(BOOTSTRAP_KEY) {
            is_continued = line.ends_with('\\');
            changed.push_str(bootstrap);
        } else {
            changed.extend([line, "\n"]);
        }
    }
    changed
}
