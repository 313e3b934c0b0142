//! Lists what a link copies besides records, where it differs between the two sites. Pure.

use std::collections::BTreeMap;

use context::excerpt;
use metadata::AccessEntry;
use protocol::link::{DIFFERENCE, UNLISTED};
use security::{SecurityImage, SecurityRecord};

use super::survey::Pair;
use crate::source::SourceAccess;
use crate::sync::{Takeover, config_changes};

/// Further differences are only counted.
const LISTED_BYTES_MAX: usize = 1 << 20;

/// The differences, in the form of [`DIFFERENCE`].
#[derive(Default)]
pub(super) struct Differences {
    listed: Vec<String>,
    bytes: usize,
    unlisted: usize,
}

impl Differences {
    pub(super) fn of_access(
        here: &SecurityImage,
        source: &SourceAccess,
        takeover: &Takeover,
    ) -> Differences {
        let changed = takeover.changes.iter().filter_map(|record| {
            let entry = AccessEntry::of(record)?;
            let wanted = Some(record).filter(|it| **it != entry.removal());
            Some((entry, wanted, false))
        });
        let kept = takeover.kept.iter().map(|it| (it.clone(), source.entries.get(it), true));
        let value = |record: &SecurityRecord| match record {
            SecurityRecord::SetQuota { value: Some(value), .. } => value.get().to_string(),
            _ => "present".to_owned(),
        };
        let mut all = Differences::default();
        for (entry, wanted, is_kept) in changed.chain(kept) {
            let (kind, name) = match &entry {
                AccessEntry::Acl(acl) => ("acl", acl.to_string()),
                AccessEntry::Member { role, member } => ("role", format!("{member} in {role}")),
                AccessEntry::Quota { entity, kind } => {
                    ("quota", format!("{entity} {}", kind.key()))
                }
            };
            let values = [entry.stored_in(here).as_ref().map(value), wanted.map(value)];
            all.add(kind, &name, values, is_kept);
        }
        all
    }

    /// `overrides` are the synced configs that the topic gets from the source.
    pub(super) fn add_topic(&mut self, pair: &Pair, overrides: &BTreeMap<String, String>) {
        let ours = &pair.ours;
        let [here, source] = [ours.partitions.len(), pair.theirs.partitions.len()];
        if here != source {
            let is_kept = here > source && !pair.needs_replacement();
            self.add("partitions", &ours.name, [Some(here), Some(source)], is_kept);
        }
        for change in config_changes(&ours.overrides, overrides) {
            let values = [ours.overrides.get(&change.key), change.value.as_deref()];
            self.add("config", &format!("{} {}", ours.name, change.key), values, false);
        }
    }

    /// Takes the value here and the value in the source.
    pub(super) fn add(
        &mut self,
        kind: &str,
        name: &str,
        values: [Option<impl ToString>; 2],
        is_kept: bool,
    ) {
        if self.bytes >= LISTED_BYTES_MAX {
            self.unlisted += 1;
            return;
        }
        let action = match &values {
            _ if is_kept => "keep",
            [None, _] => "add",
            [_, None] => "remove",
            [Some(_), Some(_)] => "change",
        };
        let values = values.map(|it| it.map(|it| it.to_string()).unwrap_or_default());
        let [here, source] = values.map(|it| excerpt(&it).replace('\t', " "));
        let line = [kind, action, &here, &source, name].join("\t");
        self.bytes += line.len();
        self.listed.push(line);
    }

    pub(super) fn into_entries(self) -> impl Iterator<Item = (&'static str, String)> {
        let listed = self.listed.into_iter().map(|it| (DIFFERENCE, it));
        listed.chain([(UNLISTED, self.unlisted.to_string())])
    }
}
