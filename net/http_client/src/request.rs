//! One request, with a deadline and a limit on the size of its response.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use reqwest::header::{CONTENT_LENGTH, TRANSFER_ENCODING};
use reqwest::redirect::Policy;
use reqwest::{Client, Method};
use rustls::{ClientConfig, RootCertStore};

/// An HTTP request and its limits.
pub struct Request<'a> {
    pub method: &'a str,
    /// Percent-encoded, with the scheme `http` or `https`.
    pub url: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    pub body: Option<&'a str>,
    /// For `https`. Without it no server is trusted.
    pub tls: Option<&'a ClientConfig>,
    pub connect_timeout: Duration,
    /// For the whole exchange, so that a trickling server cannot hold the caller.
    pub timeout: Duration,
    pub response_bytes_max: usize,
}

/// A complete response, with any status.
#[derive(Debug, PartialEq, Eq)]
pub struct Response {
    pub status: u16,
    pub body: Vec<u8>,
}

impl Request<'_> {
    /// Sends the request once, and blocks until the response is complete.
    ///
    /// # Errors
    /// The kind is the socket's, or `InvalidData` for a failed TLS handshake. The message does not
    /// contain the URL, which may hold a secret.
    pub fn send(&self) -> io::Result<Response> {
        if has_dot_segment(self.url) {
            let problem = "a URL cannot have `.` or `..` as a segment of its path";
            return Err(io::Error::new(ErrorKind::InvalidInput, problem));
        }
        let run = || -> io::Result<Response> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let response = runtime.block_on(self.exchange());
            // Dropping the runtime would wait for a name lookup that has timed out.
            runtime.shutdown_background();
            response
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("http-client".to_owned());
            let joined = thread.spawn_scoped(scope, run)?.join();
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    async fn exchange(&self) -> io::Result<Response> {
        let client = Client::builder()
            .tls_backend_preconfigured(self.tls.cloned().unwrap_or_else(trusting_nobody))
            .http1_only()
            .http1_title_case_headers()
            .no_proxy()
            .redirect(Policy::none())
            .user_agent("millrace")
            .connect_timeout(self.connect_timeout)
            .timeout(self.timeout)
            .build()
            .map_err(root_cause)?;
        let method = Method::from_bytes(self.method.as_bytes()).map_err(io::Error::other)?;
        let mut request = client.request(method, self.url);
        for (name, value) in self.headers {
            request = request.header(*name, *value);
        }
        if let Some(body) = self.body {
            request = request.body(body.to_owned());
        }
        let response = request.send().await.map_err(root_cause)?;
        Ok(Response { status: response.status().as_u16(), body: self.read_body(response).await? })
    }

    async fn read_body(&self, mut response: reqwest::Response) -> io::Result<Vec<u8>> {
        let is_framed = response.headers().contains_key(CONTENT_LENGTH)
            || response.headers().contains_key(TRANSFER_ENCODING);
        let (mut body, bytes_max) = (Vec::new(), self.response_bytes_max);
        loop {
            match response.chunk().await.map_err(root_cause) {
                Ok(Some(chunk)) if body.len() + chunk.len() > bytes_max => {
                    return Err(io::Error::other(format!(
                        "the response is over {bytes_max} bytes"
                    )));
                }
                Ok(Some(chunk)) => body.extend_from_slice(&chunk),
                Ok(None) => return Ok(body),
                // Many servers end such a body by closing the socket, without TLS's close_notify.
                Err(error) if !is_framed && error.kind() == ErrorKind::UnexpectedEof => {
                    return Ok(body);
                }
                Err(error) => return Err(error),
            }
        }
    }
}

/// reqwest resolves such segments, even encoded ones, so the request would reach another resource.
fn has_dot_segment(url: &str) -> bool {
    let path = url.split(['?', '#']).next().unwrap_or_default();
    let path = path.to_ascii_lowercase().replace("%2e", ".");
    path.split(['/', '\\']).any(|segment| matches!(segment, "." | ".."))
}

/// Without a configuration reqwest would look for a process-wide provider, even for plain HTTP.
fn trusting_nobody() -> ClientConfig {
    #[allow(deprecated, reason = "ring is the one cryptography provider")]
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("ring supports them")
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth()
}

/// The innermost error, since reqwest's own message only says that the request failed.
fn root_cause(error: reqwest::Error) -> io::Error {
    if error.is_timeout() {
        return ErrorKind::TimedOut.into();
    }
    let error = error.without_url();
    let mut kind = if error.is_builder() { ErrorKind::InvalidInput } else { ErrorKind::Other };
    let mut cause: &(dyn Error + 'static) = &error;
    loop {
        let inner = match cause.downcast_ref::<io::Error>() {
            // Its `source` would skip the error that it wraps.
            Some(wrapper) => {
                kind = wrapper.kind();
                wrapper.get_ref().map(|inner| inner as &(dyn Error + 'static))
            }
            None => cause.source(),
        };
        match inner {
            Some(inner) => cause = inner,
            None => return io::Error::new(kind, cause.to_string()),
        }
    }
}
