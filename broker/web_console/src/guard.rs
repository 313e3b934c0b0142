//! Keeps other sites from using a browser's access to the console.
//!
//! - DNS rebinding points an attacker's name at the console, so only known names are served. An IP
//!   address cannot be rebound.
//! - A cross-site request is recognized by `Sec-Fetch-Site`, or else by `Origin`. A POST must also be
//!   JSON, which no form can send and no script may send without a preflight that fails here.

use std::net::IpAddr;

use config::{Endpoint, NodeConfig};
use http_server::header::{CONTENT_TYPE, HOST, ORIGIN};
use http_server::{Method, Request};

use crate::error::{ApiError, Result};

/// The host names under which the console is served, in lower case.
pub struct Hosts(Vec<String>);

impl Hosts {
    pub fn of(config: &NodeConfig) -> Hosts {
        let values = &config.values;
        let advertised = values.list("advertised.listeners");
        let advertised = advertised.iter().filter_map(|it| Some(it.split_once("://")?.1));
        let own =
            advertised.chain(values.get("millrace.console.listen")).filter_map(Endpoint::parse);
        let names = own.map(|endpoint| endpoint.host).chain(runtime::net::host_name());
        let names = names.chain(values.list("millrace.console.hosts")).chain(["localhost".into()]);
        Hosts(names.filter(|name| !name.is_empty()).map(|name| name.to_lowercase()).collect())
    }

    /// Checks the Host header.
    pub fn check(&self, request: &Request) -> Result<()> {
        let authority = header(request, HOST.as_str()).ok_or(ApiError::ForeignHost)?;
        let host = match authority.rsplit_once(':') {
            Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host,
            _ => authority,
        };
        let is_address = host.trim_matches(['[', ']']).parse::<IpAddr>().is_ok();
        let is_known = self.0.iter().any(|name| name == "*" || name.eq_ignore_ascii_case(host));
        if is_address || is_known { Ok(()) } else { Err(ApiError::ForeignHost) }
    }
}

/// Checks that an API request comes from the console's own page, or not from a browser.
pub fn check_same_origin(request: &Request) -> Result<()> {
    let is_own = match (header(request, "sec-fetch-site"), header(request, ORIGIN.as_str())) {
        // The browser's verdict also holds behind a proxy that rewrites the Host header.
        (Some(site), _) => matches!(site, "same-origin" | "none"),
        (None, Some(origin)) => {
            let authority = origin.split_once("://").map(|(_, authority)| authority);
            let host = header(request, HOST.as_str());
            authority.zip(host).is_some_and(|(origin, host)| origin.eq_ignore_ascii_case(host))
        }
        (None, None) => true,
    };
    if !is_own {
        return Err(ApiError::CrossSite);
    }
    let media_type = header(request, CONTENT_TYPE.as_str()).and_then(|it| it.split(';').next());
    let is_json = media_type.is_some_and(|it| it.trim().eq_ignore_ascii_case("application/json"));
    match request.method() == Method::POST && !is_json {
        true => Err(ApiError::MediaType),
        false => Ok(()),
    }
}

/// A header that is not text counts as empty, which passes no check.
fn header<'a>(request: &'a Request, name: &str) -> Option<&'a str> {
    request.headers().get(name).map(|value| value.to_str().unwrap_or_default())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(method: Method, headers: &[(&'static str, &str)]) -> Request {
        let mut request = Request::default();
        *request.method_mut() = method;
        for (name, value) in headers {
            request.headers_mut().insert(*name, value.parse().unwrap());
        }
        request
    }

    #[test]
    fn only_addresses_and_known_names_are_served() {
        let text = "node.id=1\nadvertised.listeners=PLAINTEXT://kafka-1:9092\n\
                    millrace.console.listen=:8080\nmillrace.console.hosts=Console.example";
        let hosts = Hosts::of(&NodeConfig::from_properties(text).unwrap().0);
        let is_served = |host| hosts.check(&request(Method::GET, &[("host", host)])).is_ok();
        for host in
            ["localhost:1", "10.1.2.3", "[::1]:80", "[::1]", "KAFKA-1:80", "console.example"]
        {
            assert!(is_served(host), "{host}");
        }
        for host in
            ["", ":80", "evil.example", "localhost.evil.example:80", "127.0.0.1.evil.example"]
        {
            assert!(!is_served(host), "{host}");
        }
        assert!(hosts.check(&request(Method::GET, &[])).is_err());
    }

    #[test]
    fn requests_of_other_sites_and_of_forms_are_rejected() {
        let (host, json) = (("host", "localhost:80"), ("content-type", "application/json; a=b"));
        for (more, passes) in [
            (&[json][..], true),
            (&[json, ("origin", "http://localhost:80")], true),
            (&[json, ("origin", "https://proxy"), ("sec-fetch-site", "same-origin")], true),
            (&[json, ("origin", "http://localhost:81")], false),
            (&[json, ("origin", "null")], false),
            (&[json, ("sec-fetch-site", "same-site")], false),
            (&[json, ("sec-fetch-site", "cross-site")], false),
            (&[("content-type", "text/plain; application/json")], false),
            (&[], false),
        ] {
            let request = request(Method::POST, &[&[host], more].concat());
            assert_eq!(check_same_origin(&request).is_ok(), passes, "{more:?}");
        }
    }
}
