//! One request, with a deadline and a limit on the size of its response.

use std::error::Error;
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use http_body_util::BodyExt;
use hyper::Uri;
use hyper::body::Incoming;
use hyper::client::conn::http1;
use hyper::header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING, USER_AGENT};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::{TcpStream, lookup_host};
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

/// An HTTP request and its limits.
pub struct Request<'a> {
    pub method: &'a str,
    /// Percent-encoded, with the scheme `http` or `https`. The path is sent as it is.
    pub url: &'a str,
    pub headers: &'a [(&'a str, &'a str)],
    pub body: Option<&'a str>,
    /// Required for `https`.
    pub tls: Option<&'a ClientConfig>,
    /// For each address of the host.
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
        let run = || -> io::Result<Response> {
            let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
            let response = runtime.block_on(async { timeout(self.timeout, self.exchange()).await });
            // Dropping the runtime would wait for a name lookup that has timed out.
            runtime.shutdown_background();
            response.map_err(|_| io::Error::from(ErrorKind::TimedOut))?
        };
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().name("http-client".to_owned());
            let joined = thread.spawn_scoped(scope, run)?.join();
            joined.unwrap_or_else(|panic| std::panic::resume_unwind(panic))
        })
    }

    async fn exchange(&self) -> io::Result<Response> {
        let url: Uri = self.url.parse().map_err(invalid)?;
        let (tls, default_port) = match (url.scheme_str(), self.tls) {
            (Some("http"), _) => (None, 80),
            (Some("https"), Some(config)) => (Some(Arc::new(config.clone())), 443),
            _ => return Err(invalid("the scheme must be http, or https with TLS settings")),
        };
        let (authority, host, port) = match (url.authority(), url.port_u16()) {
            (Some(it), Some(port)) if !it.as_str().contains('@') => (it, it.host(), port),
            (Some(it), None) if it.as_str() == it.host() => (it, it.host(), default_port),
            _ => return Err(invalid("the URL must name a host[:port], without a login")),
        };
        let mut request = hyper::Request::builder()
            .method(self.method)
            .uri(url.path_and_query().map_or_else(|| "/".to_owned(), ToString::to_string))
            .header(HOST, authority.as_str())
            .header(USER_AGENT, "millrace");
        for (name, value) in self.headers {
            request = request.header(*name, *value);
        }
        let request = request.body(self.body.unwrap_or_default().to_owned()).map_err(invalid)?;
        let host = host.trim_matches(['[', ']']);
        let socket = self.connect(host, port).await?;
        let response = match tls {
            None => send_over(socket, request).await?,
            Some(config) => {
                let name = ServerName::try_from(host.to_owned()).map_err(invalid)?;
                send_over(TlsConnector::from(config).connect(name, socket).await?, request).await?
            }
        };
        Ok(Response { status: response.status().as_u16(), body: self.read_body(response).await? })
    }

    async fn connect(&self, host: &str, port: u16) -> io::Result<TcpStream> {
        let mut failure = io::Error::from(ErrorKind::NotFound);
        for address in lookup_host((host, port)).await? {
            match timeout(self.connect_timeout, TcpStream::connect(address)).await {
                Ok(Ok(socket)) => return socket.set_nodelay(true).map(|()| socket),
                Ok(Err(error)) => failure = error,
                Err(_) => failure = ErrorKind::TimedOut.into(),
            }
        }
        Err(failure)
    }

    async fn read_body(&self, mut response: hyper::Response<Incoming>) -> io::Result<Vec<u8>> {
        let is_framed = response.headers().contains_key(CONTENT_LENGTH)
            || response.headers().contains_key(TRANSFER_ENCODING);
        let (mut body, bytes_max) = (Vec::new(), self.response_bytes_max);
        while let Some(frame) = response.body_mut().frame().await {
            let chunk = match frame.map_err(|error| root_cause(&error)) {
                Ok(frame) => frame.into_data().unwrap_or_default(),
                // Many servers end such a body by closing the socket, without TLS's close_notify.
                Err(error) if !is_framed && error.kind() == ErrorKind::UnexpectedEof => break,
                Err(error) => return Err(error),
            };
            if body.len() + chunk.len() > bytes_max {
                return Err(io::Error::other(format!("the response is over {bytes_max} bytes")));
            }
            body.extend_from_slice(&chunk);
        }
        Ok(body)
    }
}

async fn send_over(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    request: hyper::Request<String>,
) -> io::Result<hyper::Response<Incoming>> {
    let mut builder = http1::Builder::new();
    builder.title_case_headers(true);
    let handshake = builder.handshake::<_, String>(TokioIo::new(stream)).await;
    let (mut sender, connection) = handshake.map_err(|error| root_cause(&error))?;
    // Its errors reach the response, and it ends with the runtime.
    tokio::spawn(connection);
    sender.send_request(request).await.map_err(|error| root_cause(&error))
}

fn invalid(problem: impl Into<Box<dyn Error + Send + Sync>>) -> io::Error {
    io::Error::new(ErrorKind::InvalidInput, problem)
}

/// The innermost error, since hyper's own message only says that the connection failed.
fn root_cause(error: &hyper::Error) -> io::Error {
    let mut kind = ErrorKind::Other;
    let mut cause: &(dyn Error + 'static) = error;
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
