//! The metadata records of a reversal's two steps. Pure.

use cluster::Change;
use metadata::{
    Image, Link, LinkRecord, MetadataRecord, Mirror, MirrorState, OriginRecord, ProtectedTopics,
};

use super::survey::Pair;
use crate::LinkError;
use crate::admin::check_new;
use crate::promotion::not_drained;
use crate::sync::NewTopics;

/// Validates a step against the latest image.
pub(super) struct Step<'a> {
    pub image: &'a Image,
    pub link: &'a Link,
    pub pairs: &'a [Pair],
}

impl Step<'_> {
    /// `replaced` is the link that had the name during the comparison.
    pub(super) fn stop(&self, replaced: Option<&Link>) -> Result<Vec<MetadataRecord>, LinkError> {
        let (image, name) = (self.image, &self.link.name);
        let is_writable =
            |it: &Pair| image.topic_by_id(it.ours.id).is_some_and(|it| !it.is_read_only());
        if !self.pairs.iter().all(is_writable) || image.links.get(name).map(|it| &**it) != replaced
        {
            return Err(just_changed());
        }
        let mut records = Vec::new();
        match replaced {
            // It was promoted: this is a further reversal after a failback.
            Some(_) => records.push(LinkRecord::RemoveLink { name: name.clone() }),
            None => check_new(image, self.link).map(drop)?,
        }
        records.push(LinkRecord::SetLink(self.link.clone()));
        let mut records: Vec<_> = records.into_iter().map(MetadataRecord::Link).collect();
        for pair in self.pairs {
            let (topic, source) = (pair.ours.id, format!("link {name}"));
            records.push(MetadataRecord::Origin(OriginRecord::Demote { topic, source }));
            records.push(self.set_mirror(pair, MirrorState::Reversing { id: image.index }));
        }
        Ok(records)
    }

    /// Checks that the compared logs have been read-only ever since.
    pub(super) fn check_stopped(&self, id: Option<u64>) -> Result<(), LinkError> {
        let is_stopped = |pair: &Pair| self.image.links.reversal_of(pair.ours.id) == id;
        if id.is_some() && self.pairs.iter().all(is_stopped) { Ok(()) } else { Err(just_changed()) }
    }

    pub(super) fn finish(&self, replacements: NewTopics) -> Result<Vec<MetadataRecord>, LinkError> {
        let (protected, mut after) = (ProtectedTopics::of(self.image), self.image.clone());
        let (mut records, mut continued) = (Vec::new(), Vec::new());
        for pair in self.pairs {
            if !pair.needs_replacement() {
                continued.push(self.set_mirror(pair, MirrorState::Mirroring));
                continue;
            }
            protected.check_deletion(&pair.ours).map_err(|error| {
                let name = &pair.ours.name;
                LinkError::Invalid(format!(
                    "topic {name} must be deleted and copied again. {error}"
                ))
            })?;
            records.push(MetadataRecord::DeleteTopic { topic: pair.ours.id });
        }
        after.apply_all(&records).map_err(|_| just_changed())?;
        let Change { records: created, response: skipped } = replacements.decide(&after, self.link);
        match skipped.into_iter().next() {
            Some(topic) => Err(LinkError::Invalid(topic.reason)),
            None => Ok([records, created, continued].concat()),
        }
    }

    fn set_mirror(&self, Pair { ours, theirs, .. }: &Pair, state: MirrorState) -> MetadataRecord {
        let (link, source_name) = (self.link.name.clone(), theirs.name.clone());
        let mirror = Mirror { link, source_name, source_id: theirs.id, state };
        MetadataRecord::Link(LinkRecord::SetMirror { topic: ours.id, mirror })
    }
}

pub(super) fn just_changed() -> LinkError {
    not_drained("the link or one of its topics has just changed")
}
