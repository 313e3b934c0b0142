//! The two steps of a reversal. Each request compares the sites and takes at most one.
//!
//! 1. *Stop:* creates the link, and makes its topics read-only. Deleting the link undoes that.
//! 2. *Finish:* after a comparison of the stopped logs, each topic becomes a mirror: in place if the
//!    source continues it, and otherwise as a new topic of the same name. The source's access
//!    rules replace this cluster's.
//!
//! The state between them is metadata, so any client can repeat or continue a reversal. Records are
//! discarded only by a request that repeats the digest of a report which listed them, so a client
//! that is killed has never discarded what it had not received.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use cluster::Change;
use futures_util::future::LocalBoxFuture;
use metadata::{AccessEntry, FormatVersion, Image, Link, LinkSettings, MirrorState};
use runtime::task::compute;
use runtime::time::timeout;

use super::changes::{Step, just_changed};
use super::differences::Differences;
use super::group_offsets::compare_offsets;
use super::offset_removal::{StaleOffsets, remove_offsets};
use super::promoted::{PromotedTopic, read_promoted};
use super::report::{Report, State};
use super::survey::{Pair, Survey};
use crate::admin::{new_link, parse_settings};
use crate::promotion::not_drained;
use crate::settings::{REVERSED, Settings};
use crate::source::{Pool, Source, SourceAccess, describe_configs, read_access};
use crate::sync::{AccessRules, ConfigRules, NewTopics, commit, is_synced};
use crate::{LinkError, LinkShard};

/// Below the request timeouts of clients.
const SURVEY_TIMEOUT: Duration = Duration::from_secs(20);
pub(crate) const UNFINISHED_REVERSAL: &str = "the reversal is not finished, so its topics are \
    read-only and nothing is copied; run `millrace link reverse` again, or cancel it with \
    `millrace link delete`";

/// Rejects another operation on a link whose reversal is not finished.
pub(crate) fn reject_unfinished(image: &Image, link: &str) -> Result<(), LinkError> {
    let reversal = image.links.reversal_by(link);
    reversal.map_or(Ok(()), |_| Err(LinkError::Invalid(UNFINISHED_REVERSAL.to_owned())))
}

/// The arguments of a reversal.
pub struct ReversalRequest {
    /// As for a new link.
    pub settings: LinkSettings,
    pub is_dry_run: bool,
    pub allows_data_loss: bool,
    /// The digest of the last report that the client has received.
    pub digest: Option<String>,
}

/// A step of a reversal whose topics have been compared.
pub struct Reversal {
    link: Link,
    /// The link that had its name during the comparison.
    replaced: Option<Arc<Link>>,
    /// The id under which the producers were stopped before the comparison.
    id: Option<u64>,
    pairs: Vec<Pair>,
    replacements: NewTopics,
    rules: AccessRules,
    /// The source's access rules; `None` if the reversal leaves this cluster's alone.
    access: Option<Arc<SourceAccess>>,
    report: Report,
}

/// Compares this cluster's topics with the copies that the source has promoted.
///
/// # Errors
/// [`LinkError::NotDrained`] if a later attempt may succeed.
pub fn prepare_reversal<'a>(
    shard: &'a LinkShard,
    name: &'a str,
    request: ReversalRequest,
) -> LocalBoxFuture<'a, Result<Reversal, LinkError>> {
    Box::pin(async move {
        let obstacle = RefCell::new("the comparison did not finish in time".to_owned());
        let prepared = timeout(SURVEY_TIMEOUT, prepare(shard, name, request, &obstacle)).await;
        prepared.map_err(|_| not_drained(obstacle.take()))?
    })
}

async fn prepare(
    shard: &LinkShard,
    name: &str,
    request: ReversalRequest,
    obstacle: &RefCell<String>,
) -> Result<Reversal, LinkError> {
    // This node's image may lack the step that another node has just committed.
    let latest = |image: &Image| Change { records: Vec::new(), response: image.clone() };
    let image = commit(&shard.metadata_writer, latest).await.map_err(not_drained)?;
    if image.format_version() < FormatVersion::V9 {
        return Err(LinkError::FormatVersion9);
    }
    let mut link = new_link(name, request.settings.clone())?;
    let settings = parse_settings(shard, &image, &link.settings)?;
    let (id, existing) = (image.links.reversal_by(name), image.links.get(name));
    let replaced = existing.cloned();
    let existing = existing.filter(|it| !it.is_promoted);
    // A reversal that began before an upgrade ends as it began.
    let is_marked = existing.map_or(image.format_version() >= FormatVersion::V12, |it| {
        it.settings.0.contains_key(REVERSED)
    });
    link.settings.0.extend(is_marked.then(|| (REVERSED.to_owned(), "true".to_owned())));
    if existing.is_some_and(|it| it.settings != link.settings) {
        let state = if id.is_some() { "is being reversed" } else { "already exists" };
        return Err(LinkError::Invalid(format!("link {name} {state} with other settings")));
    }
    let pool = Pool::new(Source::new(settings, existing.map(|it| &*it.source_cluster_id)));
    let promoted = read_promoted(&pool, &image.cluster_id).await?;
    link.source_cluster_id = pool.source.cluster_id().to_owned();
    let rules = AccessRules::new(shard, name, &pool.source.settings.prefix);
    let access = source_access(&pool, &image).await?;
    let mut pairs = pair_up(&image, name, &pool.source.settings, promoted)?;
    let replacements = NewTopics::empty(shard);
    match (existing, id, pairs.first()) {
        (None, _, None) => return Err(nothing_promoted()),
        (Some(_), None, None) => {
            let mut report = Report::new(&[], &[], false);
            report.state = State::Reversed;
            return Ok(Reversal { link, replaced, id, pairs, replacements, rules, access, report });
        }
        (Some(_), None, Some(Pair { ours, .. })) => {
            return Err(LinkError::Invalid(format!(
                "link {name} already exists; reverse topic {} under another name",
                ours.name
            )));
        }
        (None, _, Some(_)) | (Some(_), Some(_), _) => {}
    }
    Survey { shard, pool: &pool, reversal: id, obstacle }.run(&mut pairs).await?;
    let mut report =
        Report::new(&pairs, &kept_topics(&image, &pool.source.settings, &pairs), id.is_some());
    report.state = next_state(&request, &report, &pairs)?;
    let mut reversal = Reversal { link, replaced, id, pairs, replacements, rules, access, report };
    let adopted = reversal.compare_access(&image).await;
    reversal.compare_configs(&image, &pool).await?;
    let mut stale = StaleOffsets::new();
    if is_marked {
        stale = compare_offsets(shard, &pool, &reversal.pairs, &mut reversal.report.differences)
            .await?;
    }
    if reversal.report.state == State::Reversed {
        reversal.adopt(shard, &adopted).await?;
        remove_offsets(shard, stale).await?;
    }
    Ok(reversal)
}

async fn source_access(pool: &Pool, image: &Image) -> Result<Option<Arc<SourceAccess>>, LinkError> {
    if !pool.source.settings.copies.has_access() {
        return Ok(None);
    }
    let access = read_access(pool, &image.cluster_id).await?;
    // A link to this same cluster would adopt the originals.
    Ok((*pool.source.cluster_id() != *image.cluster_id).then(|| Arc::new(access)))
}

/// The selected topics of the source with their originals here, by name. Once the producers are
/// stopped, these are exactly the stopped topics.
fn pair_up(
    image: &Image,
    link: &str,
    settings: &Settings,
    promoted: Vec<PromotedTopic>,
) -> Result<Vec<Pair>, LinkError> {
    let (is_stopped, mut pairs) = (image.links.reversal_by(link).is_some(), Vec::new());
    let mut paired = BTreeSet::new();
    for theirs in promoted.into_iter().filter(|it| settings.selects(&it.name)) {
        let ours = image.topic_by_id(theirs.original_id).filter(|it| !it.internal);
        let Some(ours) = ours.cloned() else { continue };
        let mirror = image.links.mirror(ours.id).filter(|it| it.link == link);
        match mirror.map(|it| (&it.state, it.source_id == theirs.id)) {
            Some((MirrorState::Reversing { .. }, true)) => {}
            _ if is_stopped => continue,
            Some((MirrorState::Mirroring | MirrorState::Failed(_), _)) => continue,
            _ if ours.is_read_only() => {
                let reason = "is read-only already; another link or an import fills it";
                return Err(LinkError::Invalid(format!("topic {} {reason}", ours.name)));
            }
            _ => {}
        }
        if !paired.insert(ours.id) {
            let reason = "has several promoted copies in the source; select one with --topics";
            return Err(LinkError::Invalid(format!("topic {} {reason}", ours.name)));
        }
        pairs.push(Pair { ours, theirs, differences: Vec::new() });
    }
    let mut mirrors = image.links.mirrors_of(link);
    match mirrors.find(|(id, _)| image.links.reversal_of(*id).is_some() && !paired.contains(id)) {
        Some((_, mirror)) => Err(LinkError::Invalid(format!(
            "the source no longer shows topic {} as promoted; {UNFINISHED_REVERSAL}",
            mirror.source_name
        ))),
        None => {
            pairs.sort_unstable_by(|a, b| a.ours.name.cmp(&b.ours.name));
            Ok(pairs)
        }
    }
}

/// The selected topics that stay as they are, because the source has no promoted copy of them.
fn kept_topics(image: &Image, settings: &Settings, pairs: &[Pair]) -> Vec<String> {
    let paired: BTreeSet<_> = pairs.iter().map(|pair| pair.ours.id).collect();
    let own = image.topics().filter(|it| !it.internal && !it.is_read_only());
    let kept = own.filter(|it| !paired.contains(&it.id) && settings.selects(&it.name));
    kept.map(|it| it.name.to_string()).collect()
}

fn nothing_promoted() -> LinkError {
    LinkError::Invalid(
        "the source shows no selected topic that it promoted from this cluster; run the command \
         on the old site, with a user that may read the topics, or use `millrace link create`"
            .to_owned(),
    )
}

fn next_state(
    request: &ReversalRequest,
    report: &Report,
    pairs: &[Pair],
) -> Result<State, LinkError> {
    if request.is_dry_run {
        return Ok(State::Planned);
    }
    if !report.lost.is_empty() && !request.allows_data_loss {
        let mut differences = pairs.iter().flat_map(|pair| &pair.differences);
        // Their producers or their timeout may still abort them.
        if !report.is_stopped && differences.all(|it| it.lost.is_empty() || it.is_open) {
            let open = pairs.iter().find(|pair| pair.differences.iter().any(|it| it.is_open));
            let name = open.map_or("", |pair| &*pair.ours.name);
            return Err(not_drained(format_args!("a transaction is still open in topic {name}")));
        }
        return Ok(State::Refused);
    }
    let is_confirmed = report.lost.is_empty() || request.digest == Some(report.digest());
    Ok(match (report.is_stopped, is_confirmed) {
        (false, _) => State::Stopped,
        (true, false) => State::Unconfirmed,
        (true, true) => State::Reversed,
    })
}

impl Reversal {
    /// Reports the access rules that differ, and returns the entries that the link must adopt.
    async fn compare_access(&mut self, image: &Image) -> Vec<AccessEntry> {
        let Some(source) = self.access.clone() else { return Vec::new() };
        let (image, rules) = (image.clone(), self.rules.clone());
        let has_same_names =
            rules.prefix.is_empty() && self.pairs.iter().all(|it| *it.ours.name == it.theirs.name);
        let compared = compute(move || {
            let takeover = rules.take_over(&image, &source, has_same_names);
            (Differences::of_access(image.security(), &source, &takeover), takeover.adopted)
        });
        let (differences, adopted) = compared.await;
        self.report.differences = differences;
        adopted
    }

    /// Precedes the finish, which has no room for all entries. It changes no rule: the link does not
    /// sync yet, and a cancellation ends its ownership.
    async fn adopt(&self, shard: &LinkShard, entries: &[AccessEntry]) -> Result<(), LinkError> {
        for records in self.rules.adopt(entries) {
            let (name, id) = (self.link.name.clone(), self.id);
            let decide = move |image: &Image| match image.links.reversal_by(&name) == id {
                true => Change { records, response: Ok(()) },
                false => Change { records: Vec::new(), response: Err(just_changed()) },
            };
            commit(&shard.metadata_writer, decide).await.map_err(not_drained)??;
        }
        Ok(())
    }

    /// Reports the configs that differ, and describes the replacements. A replacement has the
    /// source's partitions and synced configs, and keeps our other configs.
    async fn compare_configs(&mut self, image: &Image, pool: &Pool) -> Result<(), LinkError> {
        let names: Vec<&str> = self.pairs.iter().map(|pair| pair.theirs.name.as_str()).collect();
        let configs = pool.with_any(async |it| describe_configs(it, &names).await).await?;
        let mut rules = ConfigRules::of(image);
        for (pair @ Pair { ours, theirs, .. }, configs) in self.pairs.iter().zip(configs) {
            runtime::task::yield_if_slice_used().await;
            let mut overrides = rules.overrides(&theirs.name, &configs?, &mut Vec::new());
            self.report.differences.add_topic(pair, &overrides);
            if !pair.needs_replacement() {
                continue;
            }
            let local = ours.overrides.iter().filter(|(key, _)| !is_synced(key));
            overrides.extend(local.map(|(key, value)| (key.to_owned(), value.to_owned())));
            let replicas = image.placement(ours, 0).map_or(1, |it| it.replicas.len());
            let replicas = replicas.max(image.redundancy.factor(ours.id).unwrap_or(0));
            self.replacements.add(
                ours.name.to_string(),
                (&theirs.name, theirs.id),
                theirs.partitions.len(),
                replicas.min(image.brokers().count()),
                overrides,
            );
        }
        Ok(())
    }

    /// The records of this step, if it has any, and the report.
    pub fn decide(self, image: &Image) -> Change<Result<Report, LinkError>> {
        let Reversal { link, replaced, id, pairs, replacements, rules, access, mut report } = self;
        let step = Step { image, link: &link, pairs: &pairs };
        let start = || match id {
            Some(_) => step.check_stopped(id).map(|()| Vec::new()),
            None => step.stop(replaced.as_deref()),
        };
        let records = match report.state {
            State::Reversed if pairs.is_empty() => Ok(Vec::new()),
            // The same checks as in a real run, which the report then accompanies.
            State::Planned | State::Refused => {
                match start().and_then(|_| step.finish(replacements)) {
                    Err(LinkError::Invalid(obstacle)) => {
                        report.obstacle = Some(obstacle);
                        Ok(Vec::new())
                    }
                    other => other.map(|_| Vec::new()),
                }
            }
            // What would prevent the finish is found before the producers are stopped.
            State::Stopped | State::Unconfirmed => {
                start().and_then(|records| step.finish(replacements).map(|_| records))
            }
            State::Reversed => step.check_stopped(id).and_then(|()| step.finish(replacements)).map(
                |mut records| {
                    records.extend(access.iter().flat_map(|it| rules.plan(image, it).records));
                    records
                },
            ),
        };
        report.is_stopped = match report.state {
            State::Planned | State::Refused => report.is_stopped,
            State::Stopped | State::Unconfirmed => true,
            State::Reversed => false,
        };
        match records {
            Ok(records) => Change { records, response: Ok(report) },
            Err(error) => Change { records: Vec::new(), response: Err(error) },
        }
    }
}
