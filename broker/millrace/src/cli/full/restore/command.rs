//! The options of `millrace restore`, and the choice of the store.

use std::error::Error;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use client::{BackupListing, DeletedBackup, ListedDeletion, ListedPoint};
use importer::{ImportError, Source, listed};
use remote_archive::Archive;
use remote_store::{SideStore, StoreOptions};
use security::SealKey;

use super::advice::Conflict;
use super::groups::restore_groups;
use super::lost_offsets::LostOffsets;
use super::origin::{choose_cluster, deleted_topics, describe};
use super::plan::Plan;
use super::selection::Selection;
use super::settings::Settings;
use super::source::BucketSource;
use super::target::{Target, connect};
use super::topic_choice::{Candidate, choose_topics};
use super::verify::verify;
use crate::cli::config_file;
use crate::cli::full::object_store;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(120);
const THREADS: usize = 2;

#[derive(clap::Args)]
pub(in crate::cli) struct RestoreArgs {
    /// The lost cluster's millrace.remote.url.
    #[arg(required_unless_present_any = ["server_config", "lost_offsets"])]
    url: Option<String>,
    /// A server.properties whose millrace.remote.* keys give the store and its credentials;
    /// without it, credentials come from the cloud's environment variables.
    #[arg(long, value_name = "FILE")]
    server_config: Option<PathBuf>,
    /// The URL of the store's server, if it is not the cloud's own.
    #[arg(long, value_name = "URL")]
    endpoint: Option<String>,
    /// The id or directory of the cluster to restore, if several have used the store.
    #[arg(long, value_name = "ID")]
    cluster: Option<String>,
    /// Read and check everything that would be restored, without a cluster; fails if anything is lost.
    #[arg(long, conflicts_with = "dry_run")]
    verify: bool,
    /// List the restore points and deleted topics, as `millrace backup list` does, without a cluster.
    #[arg(long, conflicts_with_all = ["dry_run", "verify"])]
    list: bool,
    #[command(flatten)]
    selection: Selection,
    #[command(flatten)]
    lost: LostOffsets,
    #[command(flatten)]
    load: cli::LoadArgs,
}

/// Restores a cluster; returns the exit code.
pub(in crate::cli) fn run(args: &RestoreArgs, errors: cli::ErrorFormat) -> i32 {
    match restore(args) {
        Ok(()) => 0,
        Err(error) => {
            errors.report_message(&error.to_string());
            1
        }
    }
}

fn restore(args: &RestoreArgs) -> Result<(), Box<dyn Error>> {
    if args.lost.is_left_to_cluster() {
        return args.lost.restore_pending(&args.selection, &args.load);
    }
    let (options, key) = store_and_key(args)?;
    let store = Arc::new(SideStore::start(options, THREADS)?);
    if args.lost.is_requested() {
        return args.lost.restore(&store, args.cluster.as_deref(), &args.selection, &args.load);
    }
    let target = (!args.verify && !args.list).then_some(&args.load);
    if let Some(Ok(mut client)) = target.map(cli::LoadArgs::client) {
        cli::wait_for_deletions(&mut client, |topic| args.selection.includes(topic));
    }
    let mut archive = choose_cluster(&store, args.cluster.as_deref(), &args.selection, target)?;
    cli::note(&format!("the source is {}", describe(&archive)));
    if args.list {
        return list(&archive, args.load.wants_json());
    }
    super::until::go_back(&mut archive, &args.selection)?;
    let allow_data_loss = args.selection.allow_data_loss || args.verify;
    let selection = Selection { allow_data_loss, ..args.selection.clone() };
    let settings = selection
        .includes_settings()
        .then(|| Settings::read(&archive, &args.selection, key.as_ref()));
    let settings = settings.transpose()?;
    if let Some(settings) = &settings {
        cli::note(&format!("the store has {settings}"));
    }
    let (target, mut chosen) = (Target::fetch(target)?, Vec::new());
    if !selection.unknown_segments {
        chosen = choose_topics(&mut archive, &selection, &target)?;
    }
    let source = BucketSource::open(archive, &selection)?;
    if let Some(ms) = source.point_ms {
        cli::note(&format!("groups continue at the restore point {}", cli::show_time(ms)));
    }
    if args.verify {
        verify(&source, settings.as_ref(), args.load.wants_json())
    } else if !selection.groups.is_empty() {
        restore_groups(source.inventory(), &selection.groups, &args.load)
    } else {
        load(&source, args, settings.as_ref(), &chosen, &target)
    }
}

fn load(
    source: &BucketSource,
    args: &RestoreArgs,
    settings: Option<&Settings>,
    chosen: &[Candidate],
    target: &Target,
) -> Result<(), Box<dyn Error>> {
    let selection = &args.selection;
    let plan = Plan::new(source, selection, settings, chosen, target, connect(&args.load)?)?;
    let Err(error) = cli::load(&plan, &args.load) else { return Ok(()) };
    let Some(ImportError::Conflict { topics: taken, descriptions }) =
        error.downcast_ref::<ImportError>()
    else {
        return Err(format!("{error:#}").into());
    };
    // A producer may have created the topic since the plan.
    let target = &Target::fetch(Some(&args.load))?;
    let (archive, topics) = (&source.archive, source.inventory().topics.len());
    let advice = Conflict { archive, selection, target, chosen, taken, topics }.advice();
    Err(format!(
        "the cluster already has {}, so no records were restored{advice}",
        listed(descriptions)
    )
    .into())
}

fn store_and_key(args: &RestoreArgs) -> Result<(StoreOptions, Option<SealKey>), String> {
    let (mut options, mut key) = (StoreOptions::default(), None);
    if let Some(file) = &args.server_config {
        let url = Vec::from_iter(args.url.as_ref().map(|url| format!("millrace.remote.url={url}")));
        let (config, _) = config_file::load(&config_file::read(file)?, &url, false)?;
        let no_url = || format!("{} does not set millrace.remote.url", file.display());
        options = object_store::options(&config).ok_or_else(no_url)?;
        key =
            tiering::secrets_key(&config).map_err(|it| format!("{}: {it}", config::SECRETS_KEY))?;
    }
    if let Some(file) = &args.selection.secrets_key_file {
        let parsed = SealKey::parse(&config_file::read(file)?);
        key = Some(parsed.map_err(|error| format!("{}: {error}", file.display()))?);
    }
    let options = StoreOptions {
        url: args.url.clone().unwrap_or(options.url),
        endpoint: args.endpoint.clone().or(options.endpoint),
        timeout: options.timeout.max(REQUEST_TIMEOUT),
        ..options
    };
    Ok((options, key))
}

fn list(archive: &Archive, as_json: bool) -> Result<(), Box<dyn Error>> {
    let mut found = BackupListing::default();
    found.points.extend(archive.manifests.points()?.into_iter().map(|it| {
        ListedPoint::lacking(it.name.time_ms, it.name.is_requested, it.pending, it.lost)
    }));
    let losses = archive.deletion_losses()?;
    found.deleted.extend(deleted_topics(archive).map(|it| {
        let (topic, deleted_ms) = (it.topic.name.clone(), it.deleted_ms);
        let backup = DeletedBackup { topic, deleted_ms, expiry_ms: None };
        ListedDeletion::new(backup, losses.get(&it.topic.id).cloned())
    }));
    Ok(cli::print_restore_points(found, as_json)?)
}
