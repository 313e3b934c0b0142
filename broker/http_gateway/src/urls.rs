//! The URLs that responses contain, as a client behind a proxy or a load balancer needs them.
//!
//! A client can forge the headers of a proxy, but that changes only its own response.

use config::NodeConfig;
use http_server::header::{FORWARDED, HOST};
use http_server::{Request, header_text};

const ADVERTISED_KEY: &str = "millrace.gateway.advertised.url";

/// The URL that leads to this node, if one is configured. Fails for one that no client could use.
pub(crate) fn advertised(config: &NodeConfig) -> Result<Option<&str>, String> {
    let Some(url) = config.values.get(ADVERTISED_KEY).filter(|it| !it.is_empty()) else {
        return Ok(None);
    };
    let rest = url.strip_prefix("http://").or(url.strip_prefix("https://")).unwrap_or("/");
    match rest.is_empty() || rest.starts_with('/') || rest.contains([' ', '?', '#']) {
        false => Ok(Some(url.trim_end_matches('/'))),
        true => Err(format!(
            "{ADVERTISED_KEY}: `{url}` is not a URL; write it as https://node-1.example:8082"
        )),
    }
}

/// The URL under which the client has reached the gateway's root. `None` without a host name.
pub(crate) fn of_request(request: &Request, has_tls: bool) -> Option<String> {
    // Each proxy appends to these lists, so the first element is of the one that the client called.
    let first = |name: &str| {
        let element = header_text(request, name)?.split(',').next()?.trim();
        Some(element).filter(|it| !it.is_empty())
    };
    let forwarded = |name: &str| {
        let mut pairs = first(FORWARDED.as_str())?.split(';').filter_map(|it| it.split_once('='));
        Some(pairs.find(|it| it.0.trim().eq_ignore_ascii_case(name))?.1.trim_matches('"'))
    };
    let is_secure = match forwarded("proto").or(first("x-forwarded-proto")) {
        Some(scheme) => scheme.eq_ignore_ascii_case("https"),
        None => has_tls,
    };
    let (scheme, usual_port) = if is_secure { ("https", 443) } else { ("http", 80) };
    let host = forwarded("host").or(first("x-forwarded-host")).or(first(HOST.as_str()))?;
    let mut url = format!("{scheme}://{host}");
    let has_port = host.contains(':') && !host.ends_with(']');
    let port = first("x-forwarded-port").and_then(|it| it.parse::<u16>().ok());
    url.extend(port.filter(|it| !has_port && *it != usual_port).map(|it| format!(":{it}")));
    let prefix = first("x-forwarded-prefix").filter(|it| it.starts_with('/'));
    Some(url + prefix.unwrap_or_default().trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_outermost_proxy_names_the_scheme_the_host_the_port_and_the_prefix() {
        let url = |headers: &[(&'static str, &str)]| {
            let mut request = Request::default();
            for (name, value) in [&[("host", "node:8082")], headers].concat() {
                request.headers_mut().insert(name, value.parse().unwrap());
            }
            of_request(&request, false).unwrap()
        };
        assert_eq!(url(&[("x-forwarded-port", "9")]), "http://node:8082");
        let standard = "for=1.2.3.4;Proto=https;host=\"lb:8443\", proto=http;host=inner";
        assert_eq!(url(&[("forwarded", standard)]), "https://lb:8443");
        let usual = [("x-forwarded-proto", "https, http"), ("x-forwarded-host", "[::1]")];
        for (more, expected) in [
            (("x-forwarded-port", "443"), "https://[::1]"),
            (("x-forwarded-port", "8443"), "https://[::1]:8443"),
            (("x-forwarded-prefix", "/kafka/"), "https://[::1]/kafka"),
        ] {
            assert_eq!(url(&[usual[0], usual[1], more]), expected);
        }
    }
}
