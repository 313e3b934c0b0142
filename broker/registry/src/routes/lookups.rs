//! Reads of subjects, versions and ids. Lists contain only what the caller may see.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http_server::StatusCode;
use registry_log::{Context, Guid, JsonText, SchemaId, Store, Version};
use security::Operation::Describe;
use serde_json::{Value, json};

use super::view::{self, View, version_number};
use crate::call::{Age, Call};
use crate::error::ApiError;
use crate::names::ALL_CONTEXTS;

pub(super) fn cluster_id(call: &Call<'_>) -> Value {
    let id = call.registry.broker.node().cluster_id.get();
    let clusters = json!({"kafka-cluster": id, "schema-registry-cluster": "schema-registry"});
    json!({"scope": {"path": [], "clusters": clusters}})
}

/// The default context, and those that the caller may see or that have such a subject.
pub(super) fn contexts(call: &Call<'_>) -> Result<Value, ApiError> {
    let (store, prefix) = (call.latest()?, call.query.get("contextPrefix").unwrap_or_default());
    let visible = store.contexts().filter(|context| {
        call.may(&context.subject(""), Describe)
            || store.in_context(*context, "").any(|it| call.may_see(it))
    });
    let names = [Context::DEFAULT].into_iter().chain(visible).map(|context| context.0);
    Ok(call.query.page(names.filter(|name| name.starts_with(prefix)))?.collect())
}

pub(super) fn by_id(call: &Call<'_>, id: i32) -> Result<View, ApiError> {
    let subject = call.query.get("subject").unwrap_or_default();
    let (_, name) = Context::split(subject);
    call.find_by_age(|store, age| {
        let found = find_id(call, store, id)?;
        // The subject may just have got this id in another context, and clients cache the response
        // for good. A registry that has no contexts stays available.
        let may_be_outdated = match age {
            Age::Latest => false,
            Age::Recent => found.subject != subject,
            Age::Unknown => {
                store.contexts().next().is_some() && Context::split(&found.subject).1 != name
            }
        };
        if may_be_outdated && !name.is_empty() {
            return Err(ApiError::IdNotFound { id: SchemaId::Number(id) });
        }
        let mut view = view::definition(call, store, found)?;
        // Clients resolve the references in this subject's context.
        if !found.context().is_default() {
            view["subject"] = json!(found.subject);
            view["version"] = json!(found.version);
        }
        if call.query.flag("fetchMaxId") {
            view["maxId"] = store.id_max(found.context()).into();
        }
        Ok(view)
    })
}

fn find_id<'s>(call: &Call<'_>, store: &'s Store, id: i32) -> Result<&'s Arc<Version>, ApiError> {
    call.by_id(store, SchemaId::Number(id), call.query.get("subject").unwrap_or_default())
}

pub(super) fn by_guid(call: &Call<'_>, guid: &str) -> Result<View, ApiError> {
    let id = guid_of(guid)?;
    call.find(|store| {
        let found = call.by_id(store, id, "")?;
        let mut view = view::definition(call, store, found)?;
        // A GUID has no context in which a client could resolve them.
        for (index, reference) in found.definition.references.iter().enumerate() {
            view["references"][index]["subject"] = reference.target(found.context()).into();
        }
        Ok(view)
    })
}

pub(super) fn ids_of(call: &Call<'_>, guid: &str) -> Result<Value, ApiError> {
    let (guid, store) = (guid_of(guid)?, call.latest()?);
    let ids: BTreeSet<(Context<'_>, i32)> =
        store.named(guid).filter(|it| call.may_see(it)).map(|it| (it.context(), it.id)).collect();
    Ok(ids.into_iter().map(|(context, id)| json!({"context": context.0, "id": id})).collect())
}

fn guid_of(text: &str) -> Result<SchemaId, ApiError> {
    Guid::parse(text).map(SchemaId::Guid).ok_or(ApiError::SchemaNotFound)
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
    let context = find_id(call, &store, id)?.context();
    Ok(store.with_id(context, id).filter(|it| is_listed(call, it)).cloned().collect())
}

pub(super) fn subjects(call: &Call<'_>) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let mut is_live: BTreeMap<&str, bool> = BTreeMap::new();
    for version in with_prefix(call, &store, ALL_CONTEXTS).filter(|it| call.may_see(it)) {
        *is_live.entry(&version.subject).or_default() |= !version.deleted;
    }
    let listed = is_live.into_iter().filter(|(_, is_live)| is_selected(call, !is_live));
    Ok(call.query.page(listed)?.map(|(subject, _)| subject).collect())
}

pub(super) fn schemas(call: &Call<'_>) -> Result<String, ApiError> {
    let store = call.latest()?;
    let listed: Vec<_> = with_prefix(call, &store, "").filter(|it| is_listed(call, it)).collect();
    let is_latest_only = call.query.flag("latestOnly");
    let subjects = listed.chunk_by(|a, b| is_latest_only && a.subject == b.subject);
    let (mut body, bytes_max) = (String::from("["), call.registry.capacity.listing_bytes);
    for (index, version) in call.query.page(subjects.filter_map(<[_]>::last))?.enumerate() {
        if body.len() > bytes_max {
            let message = format!(
                "The list exceeds the limit of {bytes_max} bytes. Request it in parts, with offset \
                 and limit."
            );
            return Err(ApiError::http(StatusCode::UNPROCESSABLE_ENTITY, message));
        }
        body += if index > 0 { "," } else { "" };
        body += &view::version(call, &store, version)?.into_json();
    }
    Ok(body + "]")
}

pub(super) fn versions(call: &Call<'_>, name: &str) -> Result<Value, ApiError> {
    let store = call.latest()?;
    let subject = &call.subject(&store, name, Describe)?;
    store.last_number(subject, is_selected(call, true))?;
    let is_signed = call.query.flag("deletedAsNegative");
    let listed = store.versions(subject).filter(|it| is_selected(call, it.deleted));
    let number = |it: &Arc<Version>| if is_signed && it.deleted { -it.version } else { it.version };
    Ok(call.query.page(listed)?.map(number).collect())
}

pub(super) fn version(call: &Call<'_>, name: &str, version: &str) -> Result<View, ApiError> {
    let number = version_number(version)?;
    let find = |store: &Store| {
        let with_deleted = call.query.flag("deleted");
        let find = |subject: &str| Ok(store.version(subject, number, with_deleted)?);
        view::version(call, store, call.in_namesakes(store, name, find)?)
    };
    if number.is_some() { call.find(find) } else { find(&call.latest()?) }
}

pub(super) fn referrers(call: &Call<'_>, name: &str, version: &str) -> Result<Value, ApiError> {
    let (number, store) = (version_number(version)?, call.latest()?);
    let target = store.version(&call.subject(&store, name, Describe)?, number, true)?;
    let ids: BTreeSet<i32> =
        store.referrers(target).filter(|it| is_listed(call, it)).map(|it| it.id).collect();
    Ok(call.query.page(ids.into_iter())?.collect())
}

/// The latest version whose metadata has each `key` with its `value`.
pub(super) fn by_metadata(call: &Call<'_>, name: &str) -> Result<View, ApiError> {
    let store = call.latest()?;
    let subject = &call.subject(&store, name, Describe)?;
    store.last_number(subject, is_selected(call, true))?;
    let has_all = |metadata: &JsonText| {
        let metadata = metadata.value();
        let mut wanted = call.query.all("key").zip(call.query.all("value"));
        wanted.all(|(key, value)| metadata["properties"][key] == value)
    };
    let mut listed = store.versions(subject).filter(|it| is_selected(call, it.deleted));
    let found = listed.rfind(|it| it.definition.metadata.as_ref().is_some_and(has_all));
    view::version(call, &store, found.ok_or(ApiError::SchemaNotFound)?)
}

fn with_prefix<'a>(
    call: &'a Call<'_>,
    store: &'a Store,
    default: &'a str,
) -> impl Iterator<Item = &'a Arc<Version>> {
    let prefix = call.query.get("subjectPrefix").unwrap_or(default);
    let (contexts, prefix) = match (prefix.strip_prefix(ALL_CONTEXTS), Context::split(prefix)) {
        (Some(prefix), _) => {
            ([Context::DEFAULT].into_iter().chain(store.contexts()).collect(), prefix)
        }
        (None, (context, prefix)) => (vec![context], prefix),
    };
    contexts.into_iter().flat_map(move |context| store.in_context(context, prefix))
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
