//! Reads of subjects, versions and ids. Lists contain only what the caller may see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use registry_log::{Store, Version};
use security::Operation::Describe;
use serde_json::{Value, json};

use super::view::{self, version_number};
use crate::call::Call;
use crate::error::ApiError;

pub(super) fn cluster_id(call: &Call<'_>) -> Value {
    let id = call.registry.broker.node().identity.get().map(|it| it.cluster_id.clone());
    let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
    json!({"scope": {"path": [], "clusters": clusters}})
}

pub(super) fn by_id(call: &Call<'_>, id: i32) -> Result<Value, ApiError> {
    call.find(|store| {
        let mut view = view::definition(call, store, call.by_id(store, id)?)?;
        if call.query.flag("fetchMaxId") {
            view["maxId"] = store.id_max().into();
        }
        Ok(view)
    })
}

pub(super) fn subjects_of(call: &Call<'_>, id: i32) -> Result<Value, ApiError> {
    let subjects: BTreeSet<String> =
        with_id(call, id)?.iter().map(|it| it.subject.clone()).collect();
    Ok(call.query.page(subjects.into_iter())?.collect())
}

pub(super) fn versions_of(call: &Call<'_>, id: i32) -> Result<Value, ApiError> {
    let versions = call.query.page(with_id(call, id)?.into_iter())?;
    Ok(versions.map(|it| json!({"subject": it.subject, "version": it.version})).collect())
}

fn with_id(call: &Call<'_>, id: i32) -> Result<Vec<Arc<Version>>, ApiError> {
    let store = call.latest()?;
    call.by_id(&store, id)?;
    Ok(store.with_id(id).filter(|it| is_listed(call, it)).cloned().collect())
}

pub(super) fn subjects(call: &Call<'_>) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let mut is_live: BTreeMap<&str, bool> = BTreeMap::new();
    for version in with_prefix(call, &store).filter(|it| call.may_see(it)) {
        *is_live.entry(&version.subject).or_default() |= !version.deleted;
    }
    let listed = is_live.into_iter().filter(|(_, is_live)| is_selected(call, !is_live));
    Ok(call.query.page(listed)?.map(|(subject, _)| subject).collect())
}

pub(super) fn schemas(call: &Call<'_>) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let listed: Vec<_> = with_prefix(call, &store).filter(|it| is_listed(call, it)).collect();
    let is_latest_only = call.query.flag("latestOnly");
    let subjects = listed.chunk_by(|a, b| is_latest_only && a.subject == b.subject);
    let versions = call.query.page(subjects.filter_map(<[_]>::last))?;
    versions.map(|it| view::version(call, &store, it)).collect()
}

pub(super) fn versions(call: &Call<'_>, name: &str) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let subject = call.subject(&store, name, Describe)?;
    store.last_number(subject, is_selected(call, true))?;
    let is_signed = call.query.flag("deletedAsNegative");
    let listed = store.versions(subject).filter(|it| is_selected(call, it.deleted));
    let number = |it: &Arc<Version>| if is_signed && it.deleted { -it.version } else { it.version };
    Ok(call.query.page(listed)?.map(number).collect())
}

pub(super) fn version(call: &Call<'_>, name: &str, version: &str) -> Result<Value, ApiError> {
    let number = version_number(version)?;
    let find = |store: &Store| {
        let subject = call.subject(store, name, Describe)?;
        view::version(call, store, store.version(subject, number, call.query.flag("deleted"))?)
    };
    if number.is_some() { call.find(find) } else { find(&call.latest()?) }
}

pub(super) fn referrers(call: &Call<'_>, name: &str, version: &str) -> Result<Value, ApiError> {
    let (number, store) = (version_number(version)?, call.latest()?);
    let target = store.version(call.subject(&store, name, Describe)?, number, true)?;
    let ids: BTreeSet<i32> =
        store.referrers(target).filter(|it| is_listed(call, it)).map(|it| it.id).collect();
    Ok(call.query.page(ids.into_iter())?.collect())
}

/// The latest version whose metadata has each `key` with its `value`.
pub(super) fn by_metadata(call: &Call<'_>, name: &str) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let subject = call.subject(&store, name, Describe)?;
    store.last_number(subject, is_selected(call, true))?;
    let has_all = |metadata: &Value| {
        let mut wanted = call.query.all("key").zip(call.query.all("value"));
        wanted.all(|(key, value)| metadata["properties"][key] == value)
    };
    let mut listed = store.versions(subject).filter(|it| is_selected(call, it.deleted));
    let found = listed.rfind(|it| it.definition.metadata.as_ref().is_some_and(has_all));
    view::version(call, &store, found.ok_or(ApiError::SchemaNotFound)?)
}

fn with_prefix<'a>(call: &'a Call<'_>, store: &'a Store) -> impl Iterator<Item = &'a Arc<Version>> {
    let prefix = call.query.get("subjectPrefix").unwrap_or_default();
    // All contexts, or the default one: here both are the same.
    store.with_prefix(prefix.strip_prefix(":*:").or(prefix.strip_prefix(":.:")).unwrap_or(prefix))
}

fn is_listed(call: &Call<'_>, version: &Version) -> bool {
    is_selected(call, version.deleted) && call.may_see(version)
}

fn is_selected(call: &Call<'_>, is_deleted: bool) -> bool {
    match call.query.flag("deletedOnly") {
        true => is_deleted,
        false => !is_deleted || call.query.flag("deleted"),
    }
}
