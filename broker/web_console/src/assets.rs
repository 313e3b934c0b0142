//! The files of the page, embedded as they are in `web/`.

use http_server::header::{CONTENT_TYPE, HeaderValue};
use http_server::{Method, Request, Response};

use crate::error::{ApiError, Result};

macro_rules! embed {
    ($($name:literal,)*) => { &[$(($name, include_str!(concat!("../web/", $name)))),*] };
}

const FILES: &[(&str, &str)] = embed![
    "api.js",
    "chart.js",
    "dialog.js",
    "diff.js",
    "dom.js",
    "fix.js",
    "fix_dictionary.js",
    "format.js",
    "icon.svg",
    "index.html",
    "json.js",
    "layout.css",
    "live.js",
    "login_redirect.js",
    "main.js",
    "navigation.js",
    "pages/access.js",
    "pages/backups.js",
    "pages/clients.js",
    "pages/configs.js",
    "pages/connectors.js",
    "pages/drives.js",
    "pages/group.js",
    "pages/groups.js",
    "pages/latency.js",
    "pages/links.js",
    "pages/login.js",
    "pages/overview.js",
    "pages/problems.js",
    "pages/produce.js",
    "pages/quotas.js",
    "pages/reassignments.js",
    "pages/record_export.js",
    "pages/record_query.js",
    "pages/record_view.js",
    "pages/records.js",
    "pages/schemas.js",
    "pages/transactions.js",
    "pages/topic.js",
    "pages/topics.js",
    "record_formats.js",
    "table.js",
    "time_input.js",
    "widgets.css",
    "widgets.js",
];

pub fn respond(request: &Request) -> Result<Response> {
    let wanted = request.uri().path().strip_prefix('/').filter(|name| !name.is_empty());
    let found = FILES.iter().find(|(name, _)| *name == wanted.unwrap_or("index.html"));
    let (name, text) = found.ok_or_else(|| ApiError::NotFound("the console is at /".to_owned()))?;
    if !matches!(*request.method(), Method::GET | Method::HEAD) {
        return Err(ApiError::Method);
    }
    let media_type = match name.rsplit('.').next() {
        Some("html") => "text/html; charset=utf-8",
        Some("css") => "text/css; charset=utf-8",
        Some("svg") => "image/svg+xml",
        _ => "text/javascript; charset=utf-8",
    };
    let mut response = Response::new((*text).into());
    response.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static(media_type));
    Ok(response)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_imported_module_is_embedded() {
        for (name, text) in FILES {
            let folder = name.rsplit_once('/').map_or(String::new(), |it| format!("{}/", it.0));
            for line in text.lines().filter(|line| line.starts_with("import ")) {
                let path = line.split('\'').nth(1).unwrap();
                let path =
                    path.strip_prefix("../").map_or(path.replace("./", &folder), str::to_owned);
                assert!(FILES.iter().any(|(name, _)| *name == path), "{name} imports {path}");
            }
        }
    }
}
