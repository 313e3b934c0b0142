//! Syncs the ACLs, roles and quotas of one link, until the whole link is promoted.

use std::sync::Arc;

use cluster::Change;
use context::{excerpt, run_to_completion};
use metadata::{Image, MetadataRecord};
use runtime::task::{compute, yield_if_slice_used};

use super::access_plan::{AccessRules, Remainder};
use crate::LinkShard;
use crate::source::{Pool, SourceAccess, read_access, read_agreed_access};

/// The result of syncing access rules.
#[derive(Default)]
pub(crate) struct SyncedAccess {
    /// Why this cluster may still differ from the source.
    pub problem: Option<String>,
    /// Describe entries that are left out.
    pub notices: Vec<String>,
    /// Further changes wait for the next round.
    pub has_more: bool,
}

/// With `is_final` it trusts neither one broker of the source nor this node's image to be current.
pub(crate) async fn sync_access(
    shard: &LinkShard,
    pool: &Pool,
    name: &str,
    is_final: bool,
) -> SyncedAccess {
    let (image, mut synced) = (shard.images.current(), SyncedAccess::default());
    let link = image.links.get(name).filter(|it| !it.is_promoted).cloned();
    let Some(link) = link.filter(|_| pool.source.settings.copies.has_access()) else {
        return synced;
    };
    let read = match is_final {
        true => read_agreed_access(pool, &image.cluster_id).await,
        false => read_access(pool, &image.cluster_id).await,
    };
    let source = match read {
        Ok(source) => Arc::new(source),
        // With no kind read, the plan only removes the members of roles that are barred by now.
        Err(error) => {
            synced.problem = Some(error.to_string());
            Arc::new(SourceAccess::default())
        }
    };
    synced.notices.extend(source.notices(image.format_version()));
    let rules = AccessRules::new(shard, name, &pool.source.settings.prefix);
    if source.kinds.roles && !rules.prefix.is_empty() {
        let (rules, image, source) = (rules.clone(), image.clone(), source.clone());
        synced.notices.extend(compute(move || rules.notice(&image, &source)).await);
    }
    let decide = move |image: &Image| {
        let now = image.links.get(&link.name);
        let Change { records, response } =
            match now.is_some_and(|it| it.settings == link.settings && !it.is_promoted) {
                true => rules.plan(image, &source),
                false => Change { records: Vec::new(), response: Remainder::Nothing },
            };
        let changes = records.iter().filter_map(|record| match record {
            MetadataRecord::Security(record) => Some(record.to_string()),
            _ => None,
        });
        let changes: Vec<String> = changes.collect();
        Change { records, response: (response, changes) }
    };
    let (preview, writer) = (decide.clone(), shard.metadata_writer.clone());
    let (mut remainder, mut changes) = compute(move || preview(&image).response).await;
    if (is_final && synced.problem.is_none()) || !changes.is_empty() {
        match run_to_completion(async move { writer.change_metadata_off_shard(decide).await }).await
        {
            Ok(committed) => (remainder, changes) = committed,
            Err(error) => return SyncedAccess { problem: Some(error.to_string()), ..synced },
        }
    }
    for change in &changes {
        tracing::info!(change = excerpt(change), link = name, "access control changed");
        yield_if_slice_used().await;
    }
    synced.has_more = remainder == Remainder::ForNextChange;
    if remainder == Remainder::WithoutRoom {
        let problem = "the source's ACLs, roles and quotas exceed half of a limit of this cluster";
        synced.problem = Some(problem.to_owned());
    }
    synced
}
