//! The table of API routes. A row says whether it changes anything, so no handler can forget the
//! read-only check.

use encoding::percent;
use http_server::Request;
use serde_json::Value;

use crate::api::{
    access, backups, clients, configs, connectors, drives, groups, latency, links, overview,
    reassignments, schemas, topics, transactions,
};
use crate::call::Call;
use crate::error::{ApiError, Result};
use crate::records;

/// Kafka's strings have a 16-bit length.
const PARAMETER_BYTES_MAX: usize = 4096;

type Handler = fn(&Call<'_>) -> Result<Value>;

pub struct Route {
    method: &'static str,
    /// Below `/api/`. `*` stands for one segment, and a final `**` for the rest.
    path: &'static str,
    pub is_change: bool,
    /// Whether it may hold megabytes whatever the size of the request.
    pub is_large: bool,
    /// Whether it waits for Kafka Connect. Such requests are large, but have permits of their own.
    pub calls_connect: bool,
    pub handler: Handler,
}

const fn read(method: &'static str, path: &'static str, handler: Handler) -> Route {
    Route { method, path, is_change: false, is_large: false, calls_connect: false, handler }
}

const fn change(method: &'static str, path: &'static str, handler: Handler) -> Route {
    Route { is_change: true, ..read(method, path, handler) }
}

const fn large(route: Route) -> Route {
    Route { is_large: true, ..route }
}

const fn connect(route: Route) -> Route {
    Route { calls_connect: true, ..route }
}

static ROUTES: &[Route] = &[
    read("GET", "overview", overview::get),
    large(read("GET", "topics", topics::list)),
    change("POST", "topics", topics::create),
    read("GET", "topics/*", topics::describe),
    change("DELETE", "topics/*", topics::delete),
    change("POST", "topics/*/partitions", topics::add_partitions),
    read("GET", "topics/*/configs", topics::configs),
    change("PATCH", "topics/*/configs", topics::alter_configs),
    read("GET", "topics/*/groups", groups::list_of_topic),
    large(read("POST", "topics/*/search", records::search)),
    large(change("POST", "topics/*/records", records::produce)),
    large(read("POST", "fix", records::fix_fields)),
    large(read("GET", "groups", groups::list)),
    read("GET", "groups/*", groups::describe),
    change("DELETE", "groups/*", groups::delete),
    read("POST", "groups/*/offsets/preview", groups::preview_reset),
    change("PUT", "groups/*/offsets", groups::reset),
    large(read("GET", "acls", access::acls)),
    change("POST", "acls", access::create_acls),
    change("DELETE", "acls", access::delete_acls),
    read("GET", "users", access::users),
    change("PUT", "users/*", access::set_password),
    change("DELETE", "users/*", access::delete_user),
    read("GET", "roles", access::roles),
    change("PUT", "roles/*/members/*", access::add_member),
    change("DELETE", "roles/*/members/*", access::remove_member),
    read("GET", "quotas", access::quotas),
    change("PATCH", "quotas", access::alter_quotas),
    read("GET", "reassignments", reassignments::list),
    large(read("POST", "reassignments/plan", reassignments::plan)),
    change("POST", "reassignments", reassignments::start),
    change("DELETE", "reassignments", reassignments::cancel),
    read("GET", "configs", configs::of_cluster),
    change("PATCH", "configs", configs::alter),
    read("GET", "configs/*", configs::of_node),
    change("PATCH", "configs/*", configs::alter),
    large(read("GET", "transactions", transactions::list)),
    read("GET", "transactions/*", transactions::describe),
    large(read("GET", "links", links::list)),
    large(read("GET", "links/*", links::describe)),
    change("POST", "links/*/retry", links::retry),
    large(read("GET", "latency", latency::report)),
    large(read("GET", "latency/*", latency::report)),
    large(read("GET", "clients", clients::list)),
    large(read("GET", "clients/*", clients::list)),
    large(read("GET", "drives", drives::list)),
    large(read("GET", "drives/*", drives::of_node)),
    large(read("GET", "backups", backups::get)),
    large(read("GET", "backups/points", backups::points)),
    connect(read("GET", "connectors", connectors::list)),
    connect(read("GET", "connectors/*", connectors::describe)),
    connect(change("POST", "connectors/*/pause", connectors::pause)),
    connect(change("POST", "connectors/*/resume", connectors::resume)),
    connect(change("POST", "connectors/*/restart", connectors::restart)),
    connect(change("POST", "connectors/*/tasks/*/restart", connectors::restart_task)),
    read("GET", "registry/**", schemas::forward),
    read("POST", "registry/compatibility/**", schemas::forward),
    change("POST", "registry/**", schemas::forward),
    change("PUT", "registry/**", schemas::forward),
    change("DELETE", "registry/**", schemas::forward),
];

/// The route of a request below `/api/`, and its decoded parameters.
pub fn find(request: &Request) -> Result<(&'static Route, Vec<String>)> {
    let path = request.uri().path().strip_prefix("/api/").unwrap_or_default();
    let mut error = ApiError::NotFound("there is no such route".to_owned());
    for route in ROUTES {
        match parameters(route.path, path) {
            Some(found) if route.method == request.method().as_str() => {
                return Ok((route, found.into_iter().map(percent_decode).collect::<Result<_>>()?));
            }
            Some(_) => error = ApiError::Method,
            None => {}
        }
    }
    Err(error)
}

fn parameters<'a>(pattern: &str, path: &'a str) -> Option<Vec<&'a str>> {
    let (mut segments, mut found) = (path.split('/'), Vec::new());
    for wanted in pattern.split('/') {
        match (wanted, segments.next()?) {
            ("**", _) => return Some(found),
            ("*", segment) if !segment.is_empty() => found.push(segment),
            (wanted, segment) if wanted == segment => {}
            _ => return None,
        }
    }
    segments.next().is_none().then_some(found)
}

fn percent_decode(segment: &str) -> Result<String> {
    percent::decode(segment).filter(|name| name.len() <= PARAMETER_BYTES_MAX).ok_or_else(|| {
        let limit = PARAMETER_BYTES_MAX;
        ApiError::Invalid(format!("a name in the path must be UTF-8 of at most {limit} bytes"))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn find_for(method: &str, path: &str) -> Result<(&'static str, Vec<String>), u16> {
        let mut request = Request::default();
        *request.method_mut() = method.parse().unwrap();
        *request.uri_mut() = path.parse().unwrap();
        find(&request).map(|(route, found)| (route.path, found)).map_err(|e| e.status().as_u16())
    }

    #[test]
    fn a_path_finds_its_route_and_decoded_names() {
        let found = find_for("GET", "/api/groups/a%2Fb%20%C3%A9?x=1");
        assert_eq!(found, Ok(("groups/*", vec!["a/b é".to_owned()])));
        assert_eq!(find_for("GET", "/api/registry/subjects/a").unwrap().0, "registry/**");
        for path in ["/api/groups/%", "/api/groups/%zz", "/api/groups/%ff"] {
            assert_eq!(find_for("GET", path), Err(400), "{path}");
        }
        assert_eq!(find_for("GET", "/api/groups/"), Err(404));
        assert_eq!(find_for("PUT", "/api/topics"), Err(405));
    }

    #[test]
    fn every_route_is_documented() {
        let page = include_str!("../../../docs/reference/console-api.md");
        let documented = |line: &str| {
            let (method, path) =
                line.strip_prefix("| `")?.split('`').next()?.split_once(" /api/")?;
            let segments = path.split('/').map(|it| if it.starts_with('{') { "*" } else { it });
            Some(format!("{method} {}", segments.collect::<Vec<_>>().join("/")))
        };
        let documented: Vec<String> = page.lines().filter_map(documented).collect();
        for route in ROUTES.iter().filter(|route| !route.path.starts_with("registry/")) {
            let row = format!("{} {}", route.method, route.path);
            assert!(documented.contains(&row), "{row}");
        }
    }
}
