//! Maps a method and a path to its handler.

use http_server::{Method, StatusCode};
use serde_json::json;

use super::view::View;
use super::{deletions, lookups, settings, submissions};
use crate::call::Call;
use crate::error::ApiError;
use crate::names::scope_name;

/// The body of the response, which is empty if there is no content.
pub(crate) fn route(call: &Call<'_>, method: &Method, path: &[&str]) -> Result<String, ApiError> {
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    if let Some(response) = dispatch(call, method, path) {
        return response;
    }
    Err(match is_known(path) {
        true => ApiError::http(StatusCode::METHOD_NOT_ALLOWED, "HTTP 405 Method Not Allowed"),
        false => ApiError::http(StatusCode::NOT_FOUND, "HTTP 404 Not Found"),
    })
}

fn is_known(path: &[&str]) -> bool {
    if let ["schemas", "ids", id] = path {
        return id.parse::<i32>().is_ok();
    }
    matches!(
        path,
        [] | ["subjects" | "config" | "mode" | "contexts"]
            | ["subjects" | "config" | "mode" | "contexts", _]
            | ["subjects", _, "versions"]
            | ["subjects", _, "versions", _]
            | ["schemas"]
            | ["schemas", "guids", _]
            | ["compatibility", "subjects", _, "versions"]
            | ["compatibility", "subjects", _, "versions", _]
    )
}

fn dispatch(call: &Call<'_>, method: &str, path: &[&str]) -> Option<Result<String, ApiError>> {
    let value = match (method, path) {
        ("GET" | "POST", []) => Ok(json!({})),
        ("GET", ["contexts"]) => lookups::contexts(call),
        ("DELETE", ["contexts", name]) => {
            return Some(deletions::context(call, name).map(|()| String::new()));
        }
        ("GET", ["v1", "metadata", "id"]) => Ok(lookups::cluster_id(call)),
        ("GET", ["v1", "metadata", "version"]) => Ok(json!({"version": env!("CARGO_PKG_VERSION")})),
        ("GET", ["schemas"]) => return Some(lookups::schemas(call)),
        ("GET", ["schemas", "types"]) => Ok(json!(["JSON", "PROTOBUF", "AVRO"])),
        ("GET", ["schemas", "ids", id]) => {
            return Some(whole(lookups::by_id(call, id.parse().ok()?)));
        }
        ("GET", ["schemas", "ids", id, "schema"]) => {
            return Some(text(lookups::by_id(call, id.parse().ok()?)));
        }
        ("GET", ["schemas", "ids", id, "subjects"]) => lookups::subjects_of(call, id.parse().ok()?),
        ("GET", ["schemas", "ids", id, "versions"]) => lookups::versions_of(call, id.parse().ok()?),
        ("GET", ["schemas", "guids", guid]) => return Some(whole(lookups::by_guid(call, guid))),
        ("GET", ["schemas", "guids", guid, "ids"]) => lookups::ids_of(call, guid),
        ("GET", ["subjects"]) => lookups::subjects(call),
        ("POST", ["subjects", subject]) => return Some(whole(submissions::look_up(call, subject))),
        ("DELETE", ["subjects", subject]) => deletions::subject(call, subject),
        ("GET", ["subjects", subject, "metadata"]) => {
            return Some(whole(lookups::by_metadata(call, subject)));
        }
        ("GET", ["subjects", subject, "versions"]) => lookups::versions(call, subject),
        ("POST", ["subjects", subject, "versions"]) => {
            return Some(whole(submissions::register(call, subject)));
        }
        ("GET", ["subjects", subject, "versions", version]) => {
            return Some(whole(lookups::version(call, subject, version)));
        }
        ("DELETE", ["subjects", subject, "versions", version]) => {
            deletions::version(call, subject, version)
        }
        ("GET", ["subjects", subject, "versions", version, "schema"]) => {
            return Some(text(lookups::version(call, subject, version)));
        }
        ("GET", ["subjects", subject, "versions", version, "referencedby"]) => {
            lookups::referrers(call, subject, version)
        }
        ("POST", ["compatibility", "subjects", subject, "versions", version @ ..])
            if version.len() < 2 =>
        {
            submissions::check(call, subject, version.first().copied())
        }
        (_, [kind @ ("config" | "mode"), scope @ ..]) if scope.len() < 2 => {
            let handler = match (method, *kind) {
                ("GET", "config") => settings::get_config,
                ("PUT", "config") => settings::put_config,
                ("DELETE", "config") => settings::delete_config,
                ("GET", _) => settings::get_mode,
                ("PUT", _) => settings::put_mode,
                ("DELETE", _) => settings::delete_mode,
                _ => return None,
            };
            let scope = scope_name(scope.first().unwrap_or(&""));
            scope.and_then(|scope| handler(call, scope.as_deref()))
        }
        _ => return None,
    };
    Some(value.map(|value| value.to_string()))
}

fn whole(response: Result<View, ApiError>) -> Result<String, ApiError> {
    response.map(View::into_json)
}

/// Only the schema of a response, not quoted.
fn text(response: Result<View, ApiError>) -> Result<String, ApiError> {
    Ok(response?["schema"].as_str().unwrap_or_default().to_owned())
}
