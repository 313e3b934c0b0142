//! Deletions that upload their topic first, so that they can be undone.
//!
//! Such a topic stays in the image until `DeleteTopic`, because its replicas still need their files.
//! Clients no longer see it, and its name is not free yet. No record makes it writable again.

use std::sync::Arc;

use config::DeletionStage;
use serde::{Deserialize, Serialize};

use crate::format_version::FormatVersion;
use crate::ids::TopicId;
use crate::image::{Image, ImageError, Topic};
use crate::record::MetadataRecord;
use crate::remote::RemoteRecord;

/// Older losses are forgotten.
const LOSSES_MAX: usize = 1_000;
const COPY_DISABLED: &str = "its local records were not uploaded (remote.log.copy.disable=true)";

/// What the object store lacks of a deleted topic.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletionLoss {
    /// The topic's id.
    pub topic: TopicId,
    /// The topic's name.
    pub name: String,
    /// The loss, as a sentence for the operator.
    pub description: String,
}

impl Topic {
    /// Whether clients see the topic.
    pub fn is_visible(&self) -> bool {
        self.deletion.is_none()
    }

    /// The record that recreates the stage of its deletion in a snapshot.
    pub(crate) fn deletion_record(&self) -> Option<MetadataRecord> {
        Some(MetadataRecord::Remote(match self.deletion? {
            DeletionStage::Uploading => RemoteRecord::BeginDeletion(self.id),
            DeletionStage::Aborting => RemoteRecord::AbortTransactions(self.id),
        }))
    }
}

impl Image {
    /// The topic of that name, unless it is being deleted.
    pub fn visible_topic(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topic(name).filter(|it| it.is_visible())
    }

    /// The topics that are not being deleted, by name.
    pub fn visible_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics().filter(|it| it.is_visible())
    }

    /// Whether a deletion of the topic has to upload it first.
    pub fn uploads_before_deletion(&self, topic: &Topic) -> bool {
        topic.config.tiering.is_uploaded() && self.may_undo_deletion(topic)
    }

    /// The records with which the deletion of a topic begins.
    pub fn deletion_of(&self, topic: &Topic) -> Vec<MetadataRecord> {
        if self.uploads_before_deletion(topic) {
            return vec![MetadataRecord::Remote(RemoteRecord::BeginDeletion(topic.id))];
        }
        let loss = (topic.config.tiering.is_enabled && self.may_undo_deletion(topic)).then(|| {
            let (name, description) = (topic.name.to_string(), COPY_DISABLED.to_owned());
            RemoteRecord::DeletionLoss(DeletionLoss { topic: topic.id, name, description })
        });
        let deletion = MetadataRecord::DeleteTopic { topic: topic.id };
        loss.map(MetadataRecord::Remote).into_iter().chain([deletion]).collect()
    }

    fn may_undo_deletion(&self, topic: &Topic) -> bool {
        !topic.internal
            && self.defaults().deleted_retention_ms() > 0
            && self.format_version() >= FormatVersion::V14
    }

    /// The topics that are being deleted, by id.
    pub fn deleting_topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.topics.deleting()
    }

    /// What the store lacks of a deleted topic, if anything.
    pub fn deletion_loss(&self, topic: TopicId) -> Option<&DeletionLoss> {
        self.deletion_losses.iter().rev().find(|it| it.topic == topic)
    }

    pub(crate) fn set_deletion(
        &mut self,
        id: TopicId,
        stage: DeletionStage,
    ) -> Result<(), ImageError> {
        let topic = Topic { deletion: Some(stage), ..(**self.known(id)?).clone() };
        self.topics.insert(topic);
        Ok(())
    }

    pub(crate) fn add_deletion_loss(&mut self, loss: &DeletionLoss) {
        self.deletion_losses.push_back(loss.clone());
        if self.deletion_losses.len() > LOSSES_MAX {
            self.deletion_losses.pop_front();
        }
    }
}
