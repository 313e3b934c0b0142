//! One request: its parameters, its caller's ACLs, and its access to the state.
//!
//! Kafka's ACLs have no resource type for subjects, so a subject has the ACLs of its topic: its name
//! without `-key` or `-value`.

use std::fmt::Display;
use std::sync::Arc;
use std::time::{Duration, Instant};

use http_server::{Caller, StatusCode};
use registry_log::{Store, Version};
use security::{Operation, Resource};
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::error::ApiError;
use crate::follower::REQUEST_TIMEOUT;
use crate::query::Query;
use crate::registry::Shared;

/// The API name in the audit log.
const API: &str = "SchemaRegistry";
const SUBJECT_BYTES_MAX: usize = 1_000;
/// How long a schema that this node knows waits for `_schemas`, and then how long it does not.
const KNOWN_SCHEMA_TIMEOUT: Duration = Duration::from_secs(1);

pub(crate) struct Call<'a> {
    pub registry: &'a Shared,
    pub caller: &'a Caller,
    pub query: Query,
    pub body: &'a [u8],
    /// Set if the call must not block, and then reads only this.
    pub recent: Option<Store>,
}

impl Call<'_> {
    pub(crate) fn json_body<T: DeserializeOwned>(&self) -> Result<T, ApiError> {
        serde_json::from_slice(self.body).map_err(|error| {
            let status = if error.is_data() {
                StatusCode::UNPROCESSABLE_ENTITY
            } else {
                StatusCode::BAD_REQUEST
            };
            let reason: String = error.to_string().chars().take(500).collect();
            ApiError::http(status, format!("Invalid request body: {reason}"))
        })
    }

    /// The state with every change that was acknowledged before the request, on any node.
    pub(crate) fn latest(&self) -> Result<Store, ApiError> {
        Ok(self.registry.follower.latest(Instant::now() + REQUEST_TIMEOUT)?.store)
    }

    /// Looks up something that changes only by deletion. While `_schemas` is unavailable, what this
    /// node already knows is still found.
    pub(crate) fn find<T>(
        &self,
        find: impl Fn(&Store) -> Result<T, ApiError>,
    ) -> Result<T, ApiError> {
        let follower = &self.registry.follower;
        if let Some(store) = &self.recent {
            return find(store);
        }
        if let Ok(latest) = follower.latest(Instant::now() + KNOWN_SCHEMA_TIMEOUT) {
            return find(&latest.store);
        }
        match follower.cached().map(|store| find(&store)) {
            Some(Ok(found)) => {
                follower.trust_for(KNOWN_SCHEMA_TIMEOUT);
                Ok(found)
            }
            _ => find(&self.latest()?),
        }
    }

    /// Follows the alias of a subject, and checks the operation on the result.
    pub(crate) fn subject<'s>(
        &self,
        store: &'s Store,
        name: &'s str,
        operation: Operation,
    ) -> Result<&'s str, ApiError> {
        let subject = follow_alias(store, name)?;
        self.authorize(Some(subject), operation).map(|()| subject)
    }

    /// Checks an operation on a subject, or on the cluster.
    pub(crate) fn authorize(
        &self,
        subject: Option<&str>,
        operation: Operation,
    ) -> Result<(), ApiError> {
        let resource = subject.map_or(Resource::CLUSTER, topic_of);
        Ok(self.registry.broker.authorize(self.caller, API, operation, resource)?)
    }

    pub(crate) fn may_see(&self, version: &Version) -> bool {
        self.may(&version.subject, Operation::Describe)
    }

    /// Unlike [`Call::authorize`], this audits no denial.
    pub(crate) fn may(&self, subject: &str, operation: Operation) -> bool {
        self.registry.broker.allows(self.caller, operation, topic_of(subject))
    }

    /// A version with this id in a subject that the caller may see.
    pub(crate) fn by_id<'s>(
        &self,
        store: &'s Store,
        id: i32,
    ) -> Result<&'s Arc<Version>, ApiError> {
        if let Some(visible) = store.with_id(id).find(|it| self.may_see(it)) {
            return Ok(visible);
        }
        let hidden = store.with_id(id).next().ok_or(ApiError::IdNotFound { id })?;
        // Audited, but the response must not name the subject.
        self.authorize(Some(&hidden.subject), Operation::Describe)
            .map_err(|_| ApiError::IdDenied { id })?;
        Ok(hidden)
    }

    pub(crate) fn audit(&self, change: impl Display) {
        self.registry.broker.audit_change(self.caller, API, &change);
    }
}

fn topic_of(subject: &str) -> Resource<'_> {
    Resource::topic(
        subject.strip_suffix("-value").or(subject.strip_suffix("-key")).unwrap_or(subject),
    )
}

/// The subject that a name in a request stands for.
pub(crate) fn follow_alias<'s>(store: &'s Store, name: &'s str) -> Result<&'s str, ApiError> {
    let name = subject_name(name)?;
    let alias = store.own_config(Some(name)).and_then(|it| it.get("alias")?.as_str());
    Ok(alias.filter(|alias| !alias.is_empty()).unwrap_or(name))
}

/// Checks a subject name, and removes the prefix of the default context.
pub(crate) fn subject_name(name: &str) -> Result<&str, ApiError> {
    let name = name.strip_prefix(":.:").unwrap_or(name);
    let reason = match name {
        // Browsers resolve `.` and `..` in a URL, even if they are percent-encoded.
        "" | "." | ".." | "__GLOBAL" | "__EMPTY" => "the name is empty or reserved",
        _ if name.len() > SUBJECT_BYTES_MAX => "the name exceeds the limit of 1000 bytes",
        _ if name.contains(char::is_control) => "the name contains a control character",
        _ if name.starts_with(":.") => "only the default context is supported",
        _ => return Ok(name),
    };
    Err(ApiError::InvalidSubject { reason })
}

/// Rejects fields that Confluent's registry would act on. Clients send null, false or [] for unused
/// ones.
pub(crate) fn reject_unsupported<'a>(
    mut fields: impl Iterator<Item = (&'a String, &'a Value)>,
) -> Result<(), ApiError> {
    let is_unused =
        |it: &Value| it.is_null() || it == false || it.as_array().is_some_and(Vec::is_empty);
    match fields.find(|(_, value)| !is_unused(value)) {
        Some((name, _)) => Err(ApiError::Unsupported { name: name.chars().take(100).collect() }),
        None => Ok(()),
    }
}
