//! OffsetFetch.
//!
//! The response is deferred until everything in it is committed to the log. With `require_stable`,
//! a partition that has an offset in an open transaction is reported as unstable.

use std::collections::BTreeSet;

use crate::group::Group;
use crate::{
    FetchedTopic, GroupCoordinator, OffsetFetchRequest, OffsetFetchResponse, OffsetFetchTopic,
    RequestToken, Response,
};

impl GroupCoordinator {
    pub(crate) fn fetch_offsets(&mut self, token: RequestToken, request: OffsetFetchRequest) {
        let group = self.groups.get(&request.group_id);
        let modern = group.and_then(|group| group.modern.as_deref());
        if let Some(Err(error)) = modern.map(|modern| modern.validate_fetch(&request)) {
            let failed = OffsetFetchResponse { error: Some(error), topics: Vec::new() };
            return self.respond_committed(token, Response::OffsetFetch(failed));
        }
        let mut topics: Vec<FetchedTopic> = match request.topics {
            Some(topics) => topics.into_iter().map(|topic| fetch_topic(group, topic)).collect(),
            None => group.map(fetch_all).unwrap_or_default(),
        };
        for FetchedTopic { name, partitions, unstable } in &mut topics {
            for (partition, offset) in partitions.iter_mut().filter(|_| request.require_stable) {
                if self.pending_offsets.contains(&request.group_id, name, *partition) {
                    unstable.insert(*partition);
                    *offset = None;
                }
            }
        }
        let response = OffsetFetchResponse { error: None, topics };
        self.respond_committed(token, Response::OffsetFetch(response));
    }
}

fn fetch_topic(group: Option<&Group>, topic: OffsetFetchTopic) -> FetchedTopic {
    let committed = group.and_then(|group| group.offsets.topic(&topic.name));
    let fetch = |partition: i32| {
        let offset = committed.and_then(|offsets| offsets.get(&partition));
        (partition, offset.filter(|offset| offset.is_of_topic(&topic.topic_id)).cloned())
    };
    FetchedTopic {
        partitions: topic.partitions.iter().map(|partition| fetch(*partition)).collect(),
        name: topic.name,
        unstable: BTreeSet::new(),
    }
}

fn fetch_all(group: &Group) -> Vec<FetchedTopic> {
    group
        .offsets
        .topics()
        .map(|(name, partitions)| FetchedTopic {
            name: name.clone(),
            unstable: BTreeSet::new(),
            partitions: partitions
                .iter()
                .map(|(partition, offset)| (*partition, Some(offset.clone())))
                .collect(),
        })
        .collect()
}
