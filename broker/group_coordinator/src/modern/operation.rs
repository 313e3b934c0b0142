//! [`Operation`]: a sequence of changes to one modern group that takes effect entirely or not at
//! all.
//!
//! Changes apply to memory immediately. If the operation fails they are rolled back and nothing is
//! written; otherwise they become one append. An operation that creates or dissolves the modern
//! group also replaces the classic group of the same id, in the same append.

use std::sync::Arc;

use coordinator_core::mutant;

use super::consumer::migration;
use super::{Change, GroupEpoch, GroupType, ModernGroup};
use crate::appends::{Completion, Undo};
use crate::group::{ClassicGroup, Context, Group};
use crate::record::{ModernRecord, RecordWriter};
use crate::{Record, Rejection};

/// The size from which [`Operation::allow_split`] starts another append.
const SPLIT_BYTES: usize = 256 << 10;

pub(crate) struct Operation<'a, 'c> {
    pub(super) group: &'a mut ModernGroup,
    pub(super) cx: &'a mut Context<'c>,
    /// The classic group of the same id. It has members only at the start of an upgrade.
    pub(super) classic: &'a ClassicGroup,
    /// Set by a downgrade.
    pub(super) successor: Option<ClassicGroup>,
    /// Never empty.
    batches: Vec<Batch>,
}

/// The records of one append, and the inverses of their changes.
#[derive(Default)]
struct Batch {
    records: Vec<Record>,
    inverses: Vec<Change>,
    bytes: usize,
}

impl Operation<'_, '_> {
    pub(super) fn write(&mut self, change: Change) {
        let record = ModernRecord::write(&self.group.id, self.group.group_type, &change);
        let batch = self.batches.last_mut().expect("an operation has a batch");
        batch.bytes += record.key.len() + record.value.as_ref().map_or(0, |value| value.len());
        batch.records.push(record);
        batch.inverses.push(self.group.apply_live(change, self.cx));
    }

    /// Marks a point at which the log may end after a failure. A large operation is split there, so
    /// that it need not fit in one batch.
    pub(super) fn allow_split(&mut self) {
        if self.batches.last().is_some_and(|batch| batch.bytes >= SPLIT_BYTES) {
            self.batches.push(Batch::default());
        }
    }

    /// Increments the group epoch and stores the other fields of `next` with it.
    pub(super) fn bump_epoch(&mut self, next: GroupEpoch) {
        let epoch = self.group.epoch().epoch.saturating_add(1);
        self.write(Change::GroupEpoch(Some(GroupEpoch { epoch, ..next })));
    }

    /// Removes members, which releases their units, and starts a rebalance.
    pub(super) fn fence<'m>(&mut self, ids: impl IntoIterator<Item = &'m Arc<str>>) {
        let before = self.group.members.len();
        for id in ids {
            self.remove_member(id);
        }
        let has_removed = self.group.members.len() < before && !mutant!(RemovalKeepsEpoch);
        if has_removed && !migration::maybe_downgrade(self, true) {
            self.bump_epoch(self.group.epoch());
        }
    }

    /// Writes the tombstones of a member, in the order that Kafka's loader requires.
    pub(super) fn remove_member(&mut self, id: &Arc<str>) {
        let member = self.group.members.get(id);
        let regex = member.map(|member| member.subscription.regex.clone());
        self.write(Change::Current(id.clone(), None));
        self.write(Change::Target(id.clone(), None));
        self.write(Change::Member(id.clone(), None));
        if let Some(regex) = regex {
            self.remove_regex_if_unused(regex);
        }
    }

    pub(super) fn remove_regex_if_unused(&mut self, regex: Arc<str>) {
        if self.group.regexes.contains_key(&regex) && !self.group.regex_users.contains_key(&regex) {
            self.write(Change::Regex(regex, None));
        }
    }

    /// Writes the tombstones of the whole group.
    pub(super) fn remove_group(&mut self) {
        for id in Vec::from_iter(self.group.members.keys().cloned()) {
            self.remove_member(&id);
        }
        for regex in Vec::from_iter(self.group.regexes.keys().cloned()) {
            self.write(Change::Regex(regex, None));
        }
        self.write(Change::TargetEpoch(None));
        if self.group.topology.is_some() {
            self.write(Change::Topology(None));
        }
        self.write(Change::GroupEpoch(None));
    }
}

impl Group {
    /// Runs an operation on the modern group, creating it with `group_type` if there is none.
    pub(crate) fn operate<R>(
        &mut self,
        group_type: GroupType,
        cx: &mut Context<'_>,
        run: impl FnOnce(&mut Operation<'_, '_>) -> Result<R, Rejection>,
    ) -> Result<R, Rejection> {
        let id = self.classic.id.clone();
        let is_new = self.modern.is_none();
        let create = || Box::new(ModernGroup::new(id.clone(), group_type));
        let group = self.modern.get_or_insert_with(create);
        let had_pending_target = group.pending_target.is_some();
        let (classic, batches) = (&self.classic, vec![Batch::default()]);
        let mut operation = Operation { group, cx, classic, successor: None, batches };
        let result = run(&mut operation);
        let Operation { successor, mut batches, .. } = operation;
        let group_type = group.group_type;
        if result.is_err() {
            if !had_pending_target {
                group.discard_pending_target();
            }
            let inverses = batches.into_iter().flat_map(|batch| batch.inverses).collect();
            self.roll_back(group_type, inverses, cx);
            return result;
        }
        self.modern.take_if(|modern| modern.is_void());
        let mut undo = Vec::new();
        if is_new && self.modern.is_some() && self.has_classic_group() {
            let mut tombstone = RecordWriter::default();
            tombstone.group_tombstone(&id);
            batches[0].records.splice(0..0, tombstone.records);
            undo.push(Undo::ClassicReplaced(Box::new(self.clear_classic(cx))));
        }
        if let (Some(successor), Some(last)) = (&successor, batches.last_mut()) {
            last.records.extend(migration::downgrade_record(successor));
        }
        for Batch { records, inverses, .. } in batches {
            if !records.is_empty() {
                undo.push(Undo::Modern { group: id.clone(), group_type, inverses });
                cx.appends.push(
                    records,
                    Completion::Nothing,
                    std::mem::take(&mut undo),
                    cx.effects,
                );
            }
        }
        if let Some(successor) = successor {
            self.classic = successor;
            self.resume_classic(cx);
        }
        result
    }

    /// Undoes changes, given their inverses in the original order.
    pub(crate) fn roll_back(
        &mut self,
        group_type: GroupType,
        inverses: Vec<Change>,
        cx: &mut Context<'_>,
    ) {
        let id = &self.classic.id;
        let create = || Box::new(ModernGroup::new(id.clone(), group_type));
        let modern = self.modern.get_or_insert_with(create);
        for inverse in inverses.into_iter().rev() {
            modern.checked_version = None;
            modern.apply_live(inverse, cx);
        }
        self.modern.take_if(|modern| modern.is_void());
        if self.modern.is_some() {
            // A classic group may have formed since the modern one was dissolved.
            self.clear_classic(cx);
        }
    }
}
