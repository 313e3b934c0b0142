//! The object store of tiered storage. Only Millrace serves these requests.

use protocol::StrBytes;
use protocol::messages::describe_configs_request::DescribeConfigsResource;
use protocol::messages::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig,
};
use protocol::messages::{DescribeConfigsRequest, IncrementalAlterConfigsRequest};
use protocol::store::{CLEAN, CONFIRM, FORCE, OBJECT, OPERATION, RESOURCE_TYPE};

use crate::client::{Client, retry};
use crate::connection::Connection;
use crate::error::ClientError;

/// Objects that one request deletes, so that it ends within the request timeout.
const DELETIONS_MAX: usize = 16;

/// The calls that manage a cluster's directory in its object store.
pub struct RemoteStore<'a>(&'a mut Client);

impl<'a> RemoteStore<'a> {
    /// Manages the store of the cluster that `client` is connected to.
    pub fn of(client: &'a mut Client) -> RemoteStore<'a> {
        RemoteStore(client)
    }

    /// Accepts a store that was emptied or put back. With `force`, the cluster also takes its
    /// directory from a newer or forked state of itself.
    pub fn confirm(&mut self, force: bool) -> Result<(), ClientError> {
        let force = force.then_some((FORCE, "true"));
        retry(|| perform(self.0.any()?, CONFIRM, force.into_iter()))
    }

    /// The directories of the segments and topics that a node reports as unknown.
    pub fn unknown_objects(&mut self, node: i32) -> Result<Vec<String>, ClientError> {
        let resource = DescribeConfigsResource::default().with_resource_type(RESOURCE_TYPE);
        let request = DescribeConfigsRequest::default().with_resources(vec![resource]);
        let mut dirs = Vec::new();
        for result in retry(|| self.0.node(node)?.call(&request))?.results {
            let what = || format!("list the unknown objects of node {node}");
            ClientError::check(what, result.error_code, result.error_message.as_deref())?;
            dirs.extend(
                result.configs.iter().filter_map(|it| it.value.as_deref().map(str::to_owned)),
            );
        }
        Ok(dirs)
    }

    /// Deletes directories that the node has reported, and still does.
    pub fn remove_unknown(&mut self, node: i32, dirs: &[String]) -> Result<(), ClientError> {
        dirs.chunks(DELETIONS_MAX).try_for_each(|dirs| {
            retry(|| perform(self.0.node(node)?, CLEAN, dirs.iter().map(|dir| (OBJECT, &**dir))))
        })
    }
}

fn perform<'a>(
    connection: &mut Connection,
    operation: &'a str,
    arguments: impl Iterator<Item = (&'static str, &'a str)>,
) -> Result<(), ClientError> {
    let configs = [(OPERATION, operation)].into_iter().chain(arguments).map(|(key, value)| {
        let value = Some(StrBytes::from_string(value.to_owned()));
        AlterableConfig::default().with_name(StrBytes::from_static_str(key)).with_value(value)
    });
    let resource = AlterConfigsResource::default().with_resource_type(RESOURCE_TYPE);
    let resources = vec![resource.with_configs(configs.collect())];
    let request = IncrementalAlterConfigsRequest::default().with_resources(resources);
    let what = || format!("{operation} the object store");
    let results = connection.call(&request)?.responses;
    results
        .iter()
        .try_for_each(|it| ClientError::check(what, it.error_code, it.error_message.as_deref()))
}
