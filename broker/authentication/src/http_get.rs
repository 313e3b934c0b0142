//! Fetches a document over HTTP or HTTPS. Blocks.

use std::io;
use std::time::Duration;

use http_client::Request;
use tls::Settings;

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: usize = 1 << 20;

pub(crate) fn get(url: &str, tls: &Settings) -> io::Result<Vec<u8>> {
    let config = match url.split_once("://") {
        Some(("https", _)) => {
            Some(tls.load().and_then(|context| context.client()).map_err(io::Error::other)?)
        }
        Some(("http", _)) => None,
        _ => return Err(io::Error::other("write https://host[:port]/path or file:/path")),
    };
    let request = Request {
        method: "GET",
        url,
        headers: &[("Accept", "application/json")],
        body: None,
        tls: config.as_deref(),
        connect_timeout: TIMEOUT / 2,
        timeout: TIMEOUT,
        response_bytes_max: RESPONSE_BYTES_MAX,
    };
    let response = request.send()?;
    match response.status {
        200 => Ok(response.body),
        status => Err(io::Error::other(format!("HTTP status {status}"))),
    }
}
