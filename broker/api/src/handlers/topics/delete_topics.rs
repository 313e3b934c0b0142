//! DeleteTopics (key 20): by name, or by id from version 6 on (KIP-516).
//!
//! A topic that is tiered or backed up is only hidden here, and the steward of the object store
//! deletes it after its last uploads. The result is a success whether or not those end in time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::Change;
use metadata::{Image, ProtectedTopics, Topic, TopicId};
use protocol::messages::delete_topics_request::DeleteTopicState;
use protocol::messages::delete_topics_response::DeletableTopicResult;
use protocol::messages::{DeleteTopicsRequest, DeleteTopicsResponse, TopicName};
use protocol::{ErrorCode, StrBytes, Uuid};
use runtime::task::yield_if_slice_used;

use super::ApiError;
use crate::error_codes::KafkaCode;
use crate::request_context::{Authorized, MetadataView, Operation, RequestContext, TopicError};

/// First version that lists topics as `DeleteTopicState` entries.
const STATES_FROM: i16 = 6;
/// TOPIC_DELETION_DISABLED is known from this version on.
const DISABLED_FROM: i16 = 3;

/// Handles a DeleteTopics request.
pub async fn handle(ctx: RequestContext, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
    let version = ctx.version();
    let requested = match version >= STATES_FROM {
        true => request.topics,
        false => {
            let names = request.topic_names.into_iter();
            let state = |name| DeleteTopicState::default().with_name(Some(name));
            names.map(state).collect()
        }
    };
    if !ctx.config().delete_topics {
        let api_error = match version >= DISABLED_FROM {
            true => ErrorCode::TopicDeletionDisabled,
            false => ErrorCode::InvalidRequest,
        };
        return reject_all(&requested, &ApiError::new(api_error, "Topic deletion is disabled."));
    }
    let view = ctx.metadata().or_on_cluster(Operation::Delete);
    let (mut authorized, mut denied) = (Vec::new(), Vec::new());
    for state in requested {
        yield_if_slice_used().await;
        match authorize(&view, state) {
            Ok(state) => authorized.push(state),
            Err(result) => denied.push(*result),
        }
    }
    let sent: Vec<_> = authorized.iter().map(|state| DeleteTopicState::clone(state)).collect();
    let delete = |image: &Image, states: Vec<_>| decide(image, &states);
    let mut response = match ctx.change_metadata(authorized, delete).await {
        Ok(responses) => DeleteTopicsResponse::default().with_responses(responses),
        Err(error) => reject_all(&sent, &ApiError::new(error.code(), error.to_string())),
    };
    let id_of = |result: &DeletableTopicResult| TopicId(result.topic_id.into_bytes());
    let deleted = response.responses.iter().filter(|it| it.error_code == 0);
    ctx.wait_for_deletions(&Vec::from_iter(deleted.map(id_of)), request.timeout_ms).await;
    for result in response.responses.iter_mut().filter(|it| it.error_code == 0) {
        yield_if_slice_used().await;
        result.error_message = ctx.deletion_message(id_of(result)).map(StrBytes::from_string);
    }
    response.responses.extend(denied);
    response
}

/// A client that may describe a topic but not delete it learns the topic's name, or that there is
/// no such topic. As in Kafka, deleting by name also needs Describe, and deleting by id does not.
fn authorize(
    view: &MetadataView<'_>,
    state: DeleteTopicState,
) -> Result<Authorized<DeleteTopicState>, Box<DeletableTopicResult>> {
    let (name, id) = (state.name.clone(), state.topic_id);
    let checked = match &name {
        Some(name) => {
            if view.authorize_topic(Operation::Describe, name, ()).is_err() {
                let error = TopicError::Denied;
                let api_error = ApiError::new(error.code(), error.to_string());
                return Err(Box::new(rejected(&state, api_error)));
            }
            view.authorize_topic(Operation::Delete, name, state).map_err(|_| TopicError::Denied)
        }
        None => view.authorize_topic_id(Operation::Delete, id, state),
    };
    checked.map_err(|_| {
        let text = name.as_ref().map_or("", |name| name);
        let (name, error) = match view.find_topic(Operation::Describe, name.is_none(), text, id) {
            Ok(topic) => (Some(name_of(&topic)), TopicError::Denied),
            Err(error) => (name, error),
        };
        let state = DeleteTopicState::default().with_name(name).with_topic_id(id);
        Box::new(rejected(&state, ApiError::new(error.code(), error.to_string())))
    })
}

fn reject_all(requested: &[DeleteTopicState], api_error: &ApiError) -> DeleteTopicsResponse {
    let responses = requested.iter().map(|state| rejected(state, api_error.clone()));
    DeleteTopicsResponse::default().with_responses(responses.collect())
}

/// A duplicate name or id gets one error. So does a topic that is given by both, and it stays.
pub(super) fn decide(
    image: &Image,
    requested: &[DeleteTopicState],
) -> Change<Vec<DeletableTopicResult>> {
    let (mut records, mut response) = (Vec::new(), Vec::new());
    let protected = ProtectedTopics::of(image);
    let mut repeated = BTreeSet::new();
    let mut times: BTreeMap<_, usize> = BTreeMap::new();
    for state in requested {
        *times.entry(key(state)).or_default() += 1;
    }
    let times_of = |key| times.get(&key).copied().unwrap_or(0);
    for state in requested {
        // An entry with both a name and an id, or with neither, gets its own error each time.
        let is_named = state.name.is_some() == state.topic_id.is_nil();
        let is_repeated = is_named && times[&key(state)] > 1;
        if is_repeated && !repeated.insert(key(state)) {
            continue;
        }
        let found = match is_repeated {
            true => Err(duplicate(state)),
            false => find(image, state),
        };
        if let Ok(topic) = found {
            let id = Uuid::from_bytes(topic.id.0);
            if times_of((Some(&*topic.name), Uuid::nil())) == 1 && times_of((None, id)) > 0 {
                // The entry with the name reports it for both.
                if state.name.is_some() {
                    let message =
                        "The provided topic name maps to an ID that was already supplied.";
                    let api_error = ApiError::new(ErrorCode::InvalidRequest, message);
                    response.push(rejected(state, api_error).with_topic_id(id));
                }
                continue;
            }
        }
        let found = found.and_then(|topic| match protected.check_deletion(topic) {
            Ok(()) => Ok(topic),
            Err(error) => Err(ApiError::new(ErrorCode::PolicyViolation, error.to_string())),
        });
        match found {
            Ok(topic) => {
                records.extend(image.deletion_of(topic));
                response.push(
                    DeletableTopicResult::default()
                        .with_name(Some(name_of(topic)))
                        .with_topic_id(Uuid::from_bytes(topic.id.0)),
                );
            }
            Err(api_error) => response.push(rejected(state, api_error)),
        }
    }
    Change { records, response }
}

fn key(state: &DeleteTopicState) -> (Option<&str>, Uuid) {
    let name = state.name.as_deref().map(|name| &**name);
    (name, state.topic_id)
}

fn duplicate(state: &DeleteTopicState) -> ApiError {
    let what = match &state.name {
        Some(_) => "Duplicate topic name.",
        None => "Duplicate topic id.",
    };
    ApiError::new(ErrorCode::InvalidRequest, what)
}

fn find<'a>(image: &'a Image, state: &DeleteTopicState) -> Result<&'a Topic, ApiError> {
    let invalid = |message: &str| Err(ApiError::new(ErrorCode::InvalidRequest, message));
    let visible = |topic: &'a Arc<Topic>| topic.is_visible().then_some(&**topic);
    match (&state.name, state.topic_id.is_nil()) {
        (Some(_), false) => invalid("You may not specify both topic name and topic id."),
        (None, true) => invalid("Neither topic name nor id were specified."),
        (Some(name), true) => image.topic(name).and_then(visible).ok_or_else(|| {
            ApiError::new(
                ErrorCode::UnknownTopicOrPartition,
                "This server does not host this topic-partition.",
            )
        }),
        (None, false) => {
            let topic = image.topic_by_id(TopicId(state.topic_id.into_bytes()));
            topic.and_then(visible).ok_or_else(|| {
                ApiError::new(ErrorCode::UnknownTopicId, "This server does not host this topic ID.")
            })
        }
    }
}

fn name_of(topic: &Topic) -> TopicName {
    TopicName(StrBytes::from_string(topic.name.to_string()))
}

fn rejected(state: &DeleteTopicState, api_error: ApiError) -> DeletableTopicResult {
    DeletableTopicResult::default()
        .with_name(state.name.clone())
        .with_topic_id(state.topic_id)
        .with_error_code(api_error.error.code())
        .with_error_message(api_error.wire_message())
}
