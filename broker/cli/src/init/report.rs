//! Prints the hosts whose folders a command has changed, and the next steps.

use super::admin_files::PROFILE;
use super::args::Args;
use super::folder::{self, KEY_STORE};
use super::node_file::{Node, NodeFile};
use crate::command::Output;
use crate::output::{done, json, table, text};
use anyhow::Result;
use provisioning::shell_word;
use serde_json::json;
use tls::NodeKeyStore;

pub fn written(args: &Args, written: &[(NodeFile, NodeKeyStore)]) -> Result<()> {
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
    text(&next_steps(args, &written[0].0))
}

pub fn removed(args: &Args) -> Result<()> {
    let hosts = Vec::from_iter(args.hosts.iter().map(ToString::to_string));
    let (names, command) = (hosts.join(", "), set_profile(args));
    let sentence = format!("the client settings no longer list {names}; now run: {command}");
    done(args.output, &sentence, &json!({ "removed": hosts }))
}

fn set_profile(args: &Args) -> String {
    format!("millrace profile set prod --command-config {}", shell_word(&args.dir.join(PROFILE)))
}

fn next_steps(args: &Args, first: &NodeFile) -> String {
    let (example, set_profile) = (first.node.host.folder_name(), set_profile(args));
    if args.renew {
        return format!(
            "\nCopy each folder to its host, and install the certificate as root. No restart is \
             needed.\n  install -m 640 -g millrace {example}/{KEY_STORE} /etc/millrace/"
        );
    }
    let console = first
        .console_url()
        .map(|url| format!("The console is at {url}; trust ca.pem, and log in as admin.\n"));
    let afterwards = match args.add {
        true => format!(
            "Then update your profile, and move replicas to the new nodes:\n  {set_profile}\n  \
             millrace cluster balance --profile prod"
        ),
        false => format!(
            "Then connect:\n  {set_profile}\n  millrace cluster health --wait 60 --profile prod\n\
             {}Keep {} private: its files give full access to the cluster.",
            console.unwrap_or_default(),
            args.dir.display()
        ),
    };
    format!(
        "\nOn each host, install Millrace, copy the host's folder there, and run its script as \
         root:\n  sh {example}/install.sh\n{afterwards}"
    )
}
