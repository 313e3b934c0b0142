//! Fails over between two topics that stand for two sites, several times: the mirror is promoted,
//! and two operators race to reverse the link. Requests time out halfway, and one operator may cancel.
//!
//! Checks that both sites end with the same records, that every acknowledged record is among them
//! unless a report listed it before it was discarded, and that the groups' offsets come back, also
//! one that the new site has rewound.
//! Without compaction and transactions, a report must also list no record that was copied.

use super::admin::{failed_topics, insist, own_addresses, perform};
use super::contents::{Completeness, Contents};
use super::site_writer::{Acknowledged, PARTITIONS, SiteWriter};
use crate::cluster::client::Client;
use crate::cluster::coordinated::{Coordinated, REQUEST_TIMEOUT};
use crate::cluster::features::Feature;
use crate::cluster::plan::{Plan, Topic};
use crate::cluster::single_records::write;
use crate::cluster::topic_kind::TopicKind;
use crate::cluster::{Cluster, tiered};
use crate::requests;
use crate::shared::RETRY_PAUSE;
use futures_util::future::join;
use protocol::StrBytes;
use protocol::link::{ALLOW_DATA_LOSS, DIGEST, FORCE, LOST, STATE, TOPIC};
use protocol::messages::OffsetCommitResponse;
use runtime::time::{sleep, timeout};
use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::time::Duration;

pub(super) const PREFIX: &str = "far.";
const SITES: [&str; 2] = ["site", "far.site"];
const GROUP: &str = "reversed";
const HOPS_MAX: u64 = 3;
/// A read that waits for a transaction whose marker is not copied yet begins again after this.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Whether the topic is a site, and the plan compacts the sites.
pub fn is_compacted_site(plan: &Plan, topic: &str) -> bool {
    SITES.contains(&topic) && plan.choice("site kind", 4) < 2
}

/// Whether tombstones expire so soon that a reversal must copy the topic again.
fn purges(plan: &Plan) -> bool {
    plan.choice("site kind", 4) == 0
}

fn configs(plan: &Plan, topic: Topic) -> Vec<(&'static str, String)> {
    let mut configs = TopicKind::Tiered.configs(plan, topic);
    if is_compacted_site(plan, SITES[0]) {
        configs.push(("cleanup.policy", "compact".to_owned()));
        configs.push(("min.cleanable.dirty.ratio", "0.1".to_owned()));
        configs.extend(purges(plan).then(|| ("delete.retention.ms", "100".to_owned())));
    } else if plan.has(Feature::Tiered) {
        configs.extend(tiered::configs(plan, TopicKind::Tiered.name()));
    }
    configs
}

pub(super) async fn run(cluster: Rc<Cluster>) -> Result<(), String> {
    let mut client = Client::new(&cluster);
    let topic = Topic { partitions: PARTITIONS, replication: 3 };
    client.create_configured(SITES[0], topic, configs(&cluster.plan, topic)).await?;
    let mut expected = Vec::new();
    for number in 0..HOPS_MAX {
        let [old, new] = [number, number + 1].map(|it| SITES[it as usize % 2]);
        let hop = Hop { cluster: &cluster, number, old, new, lost: RefCell::default() };
        if number == 0 {
            let addresses = own_addresses(&cluster);
            let settings =
                [&settings(&addresses, old, GROUP)[..], &[("topic.prefix", PREFIX)]].concat();
            insist(&mut client, &link_name(0), "create", &settings).await;
        }
        hop.run(&mut expected).await?;
        if number > 0 {
            cluster.mark("a link was reversed again after a failback");
            if cluster.quiet.get() {
                break;
            }
        }
    }
    Ok(())
}

/// Each link has a name of its own, so that a request that is executed late cannot hit a later one.
fn link_name(number: u64) -> String {
    format!("hop-{number}")
}

fn settings<'a>(
    addresses: &'a str,
    source: &'a str,
    groups: &'a str,
) -> [(&'static str, &'a str); 5] {
    [
        ("bootstrap.servers", addresses),
        ("topics", source),
        ("groups", groups),
        ("replication.factor", "3"),
        ("sync.interval.ms", "1000"),
    ]
}

/// One promotion of `new`, and the reversal that makes `old` its mirror.
struct Hop<'a> {
    cluster: &'a Rc<Cluster>,
    number: u64,
    old: &'static str,
    new: &'static str,
    /// The offsets that an operator has confirmed as lost, by partition.
    lost: RefCell<Vec<(i32, RangeInclusive<i64>)>>,
}

impl Hop<'_> {
    async fn run(&self, expected: &mut Vec<Acknowledged>) -> Result<(), String> {
        let cluster = self.cluster;
        // A mirror that lags would miss the markers of such a topic.
        let has_transactions = cluster.has(Feature::Transactions) && !purges(&cluster.plan);
        let [old, new] = [self.old, self.new]
            .map(|it| SiteWriter::new(cluster, it, self.number, has_transactions));
        let operate = async {
            self.pause(2_000).await;
            let is_planned = cluster.below(3) == 0;
            old.is_stopped.set(is_planned);
            self.promote(is_planned).await;
            // In the other cases, a producer of the old site never stops.
            old.is_stopped.set(is_planned || cluster.below(2) == 0);
            for _ in 0..cluster.below(4) {
                new.write().await;
            }
            let offset = self.consume_at_new_site().await;
            join(self.reverse(false), self.reverse(cluster.below(3) == 0)).await;
            old.is_stopped.set(true);
            offset
        };
        let ((), offset) = join(old.run(), operate).await;
        expected.extend(old.acknowledged.take());
        let lost = self.lost.take();
        let is_listed = |it: &mut Acknowledged| {
            lost.iter().any(|(at, all)| *at == it.partition && all.contains(&it.offset))
        };
        let mut listed: Vec<_> = expected.extract_if(.., is_listed).collect();
        // An open transaction or a batch that is compacted away can leave a copy without a proof.
        if has_transactions || is_compacted_site(&cluster.plan, self.old) {
            listed.clear();
        }
        expected.extend(new.acknowledged.take());
        self.check(expected, &listed, offset).await
    }

    async fn pause(&self, ms_max: u64) {
        sleep(Duration::from_millis(self.cluster.below(ms_max))).await;
    }

    async fn promote(&self, is_planned: bool) {
        let (mut client, link) = (Client::new(self.cluster), link_name(self.number));
        let force = [(FORCE, if is_planned { "false" } else { "true" })];
        // A late cancellation deletes a promoted link.
        while let Err(error) = perform(&mut client, &link, "promote", &force).await
            && !error.contains("does not exist\"")
        {
            *self.cluster.last_missing.borrow_mut() = error;
            sleep(4 * RETRY_PAUSE).await;
        }
    }

    /// Writes a record, and commits the offset after it. Another group returns to that record from
    /// a later offset at the old site.
    async fn consume_at_new_site(&self) -> i64 {
        let at = (self.new.to_owned(), 0);
        let end = write(&mut Client::new(self.cluster), &at, b"hot", Some(b"v")).await + 1;
        self.commit(GROUP, self.new, end).await;
        self.commit(&self.rewound_group(), self.old, end).await;
        self.commit(&self.rewound_group(), self.new, end - 1).await;
        end
    }

    /// Only this hop's reversed link syncs it, so no late sync of the promoted link changes it.
    fn rewound_group(&self) -> String {
        format!("rewound-{}", self.number)
    }

    /// Commits with a leader epoch, as a consumer does.
    async fn commit(&self, id: &str, site: &str, offset: i64) {
        let (mut group, at) = (Coordinated::new(self.cluster, id), (site.to_owned(), 0));
        let mut request = requests::commit(id, -1, &StrBytes::default(), &at, offset);
        request.topics[0].partitions[0].committed_leader_epoch = 0;
        let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
        while !matches!(group.send_request(&request, REQUEST_TIMEOUT, code).await, Ok(Some(_))) {
            sleep(RETRY_PAUSE).await;
        }
    }

    /// Acts as the command does, first without allowing a loss.
    async fn reverse(&self, mut cancels: bool) {
        let (cluster, link) = (self.cluster, link_name(self.number + 1));
        let (mut client, addresses) = (Client::new(cluster), own_addresses(cluster));
        let groups = format!("{GROUP},{}", self.rewound_group());
        let (mut allows_loss, mut digest) = ("false", String::new());
        loop {
            self.pause(300).await;
            let options = [(ALLOW_DATA_LOSS, allows_loss), (DIGEST, &*digest)];
            let arguments = [&settings(&addresses, self.new, &groups)[..], &options].concat();
            let report = match perform(&mut client, &link, "reverse", &arguments).await {
                Ok(report) => report,
                Err(error) => {
                    *cluster.last_missing.borrow_mut() = error;
                    continue;
                }
            };
            let values = |key| report.iter().filter(move |it| it.0 == key).map(|it| it.1.as_str());
            match values(STATE).next().expect("a report has a state") {
                "refused" => {
                    cluster.mark("a reversal refused to lose records");
                    allows_loss = "true";
                }
                "stopped" if std::mem::take(&mut cancels) => {
                    if perform(&mut client, &link, "delete", &[]).await.is_ok() {
                        cluster.mark("a reversal was cancelled");
                    }
                }
                "stopped" => {}
                "unconfirmed" => {
                    self.lost.borrow_mut().extend(values(LOST).map(lost_range));
                    digest = values(DIGEST).collect();
                }
                "reversed" => {
                    return match values(TOPIC).next().and_then(|it| it.split(' ').nth(1)) {
                        Some("continue") => cluster.mark("a reversal continued a topic in place"),
                        Some(_) => cluster.mark("a reversal copied a topic again"),
                        None => {}
                    };
                }
                other => return cluster.violation(format!("a reversal ended as {other}")),
            }
        }
    }

    /// Waits until the old site has caught up, with all `expected` records and no `lost` one.
    async fn check(
        &self,
        expected: &[Acknowledged],
        lost: &[Acknowledged],
        offset: i64,
    ) -> Result<(), String> {
        for partition in 0..PARTITIONS {
            let mirror = self.caught_up(partition).await?;
            let is_here = |it: &&Acknowledged| it.partition == partition;
            let has = |it: &Acknowledged| mirror.value_at(it.offset) == Some(it.value.as_bytes());
            if let Some(it) = expected.iter().filter(is_here).find(|it| !has(it)) {
                return Err(format!("the reversal of {} lost {it:?} without a report", self.old));
            }
            if let Some(it) = lost.iter().filter(is_here).find(|it| has(it)) {
                return Err(format!("the reversal of {} reported the copied {it:?}", self.old));
            }
        }
        self.wait_for_offset(GROUP, offset).await;
        self.wait_for_offset(&self.rewound_group(), offset - 1).await;
        Ok(())
    }

    async fn wait_for_offset(&self, id: &str, offset: i64) {
        let (mut group, at) = (Coordinated::new(self.cluster, id), [(self.old.to_owned(), 0)]);
        loop {
            match group.committed(&at).await {
                Ok(Some(offsets)) if offsets == [offset] => return,
                other => {
                    let missing = format!("group {id} is at {other:?} in {at:?}, not at {offset}");
                    *self.cluster.last_missing.borrow_mut() = missing;
                }
            }
            sleep(4 * RETRY_PAUSE).await;
        }
    }

    async fn caught_up(&self, partition: i32) -> Result<Contents, String> {
        let is_compacted = is_compacted_site(&self.cluster.plan, self.old);
        let kind = if is_compacted { TopicKind::Compacted } else { TopicKind::Plain };
        loop {
            let mut client = Client::new(self.cluster);
            let read = async {
                let source = Contents::read(&mut client, &(self.new.to_owned(), partition)).await;
                (source, Contents::read(&mut client, &(self.old.to_owned(), partition)).await)
            };
            let difference = match timeout(READ_TIMEOUT, read).await {
                Ok((source, mirror)) => {
                    match mirror.difference(&source, kind, Completeness::Drained) {
                        None => return Ok(mirror),
                        Some(difference) => difference,
                    }
                }
                Err(_) => "or its source cannot be read to its end".to_owned(),
            };
            *self.cluster.last_missing.borrow_mut() =
                format!("{}-{partition} {difference}", self.old);
            if let Some(failed) =
                failed_topics(&mut client, &link_name(self.number + 1)).await.pop()
            {
                return Err(format!("a reversed mirror failed: {failed:?}"));
            }
            sleep(4 * RETRY_PAUSE).await;
        }
    }
}

fn lost_range(text: &str) -> (i32, RangeInclusive<i64>) {
    let numbers: Vec<i64> =
        text.split(' ').skip(1).map(|it| it.parse().expect("a number")).collect();
    (numbers[0] as i32, numbers[1]..=numbers[2])
}
