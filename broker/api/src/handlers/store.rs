//! The operator's commands for the object store, through the config resource of `protocol::store`.
//!
//! They can delete records of any topic, so every change needs ALTER on the cluster.

use context::Sharded;
use protocol::ErrorCode;
use protocol::messages::describe_configs_response::{
    DescribeConfigsResourceResult, DescribeConfigsResult,
};
use protocol::messages::incremental_alter_configs_request::AlterConfigsResource;
use protocol::messages::incremental_alter_configs_response::AlterConfigsResourceResponse;
use protocol::messages::{DescribeConfigsResponse, IncrementalAlterConfigsResponse};
use protocol::store::{CLEAN, CONFIRM, FORCE, OBJECT, OBJECTS_MAX, OPERATION, RESOURCE_TYPE};
use security::Operation;
use tiering::{CustodyError, confirm_store, remove_unknown_objects, unknown_objects};

use super::access::outcome::{ApiError, Outcome, fields, invalid, wire};
use crate::error_codes::KafkaCode;
use crate::request_context::RequestContext;

impl KafkaCode for CustodyError {
    fn code(&self) -> ErrorCode {
        match self {
            CustodyError::Store(_) | CustodyError::Unwritable(_) => ErrorCode::KafkaStorageError,
            CustodyError::Metadata => ErrorCode::NotController,
            CustodyError::Superseded(_)
            | CustodyError::StoreIsOlder(_)
            | CustodyError::NotAdmitted
            | CustodyError::Format
            | CustodyError::Unused => ErrorCode::PolicyViolation,
        }
    }
}

impl From<CustodyError> for ApiError {
    fn from(error: CustodyError) -> ApiError {
        ApiError::new(error.code(), error.to_string())
    }
}

/// Lists the unknown objects that this node has found.
pub async fn describe(ctx: &RequestContext) -> DescribeConfigsResponse {
    let found: Outcome<_> = match ctx.cluster(Operation::DescribeConfigs) {
        Ok(cluster) => Ok(unknown_objects(&cluster.shard().router().service()).await),
        Err(denied) => Err(denied.into()),
    };
    let entry = |dir: &String| {
        DescribeConfigsResourceResult::default().with_name(wire(OBJECT)).with_value(Some(wire(dir)))
    };
    let (code, message) = fields(&found);
    let result = DescribeConfigsResult::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_error_code(code)
        .with_error_message(message)
        .with_configs(found.iter().flatten().take(OBJECTS_MAX).map(entry).collect());
    DescribeConfigsResponse::default().with_results(vec![result])
}

/// Confirms the store, or deletes unknown objects.
pub async fn alter(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> IncrementalAlterConfigsResponse {
    let (code, message) = fields(&perform(ctx, requested, validate_only).await);
    let response = AlterConfigsResourceResponse::default()
        .with_resource_type(RESOURCE_TYPE)
        .with_error_code(code)
        .with_error_message(message);
    IncrementalAlterConfigsResponse::default().with_responses(vec![response])
}

async fn perform(
    ctx: &RequestContext,
    requested: &AlterConfigsResource,
    validate_only: bool,
) -> Outcome {
    let cluster = ctx.cluster(Operation::Alter)?;
    if validate_only || requested.configs.len() > OBJECTS_MAX {
        let limit = format!("has at most {OBJECTS_MAX} arguments and cannot be validated alone");
        return Err(invalid(format!("An operation on the object store {limit}.")));
    }
    let values = |key: &'static str| {
        let given = requested.configs.iter().filter(move |it| it.name.as_str() == key);
        given.filter_map(|it| it.value.as_deref())
    };
    let catalog = cluster.shard().router().service();
    match values(OPERATION).next() {
        Some(CONFIRM) => Ok(confirm_store(&catalog, values(FORCE).any(|it| it == "true")).await?),
        Some(CLEAN) => {
            Ok(remove_unknown_objects(&catalog, values(OBJECT).map(str::to_owned).collect())
                .await?)
        }
        _ => Err(invalid("The operation on the object store is confirm or clean.")),
    }
}
