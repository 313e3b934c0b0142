//! A blocking HTTP or HTTPS GET with a deadline and a size limit. Redirects are not followed.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs};
use std::time::{Duration, Instant};

use httparse::Status;
use tls::Settings;
use tls::rustls::{ClientConnection, StreamOwned};

const TIMEOUT: Duration = Duration::from_secs(10);
const RESPONSE_BYTES_MAX: u64 = 1 << 20;

pub(crate) fn get(url: &str, tls: &Settings) -> io::Result<Vec<u8>> {
    let invalid = || io::Error::other("write https://host[:port]/path or file:/path");
    let (rest, is_tls, default_port) = match url.split_once("://") {
        Some(("https", rest)) => (rest, true, 443),
        Some(("http", rest)) => (rest, false, 80),
        _ => return Err(invalid()),
    };
    let (authority, path) = rest.split_once('/').unwrap_or((rest, ""));
    let (host, port) = match authority.rsplit_once(':').filter(|(_, port)| !port.contains(']')) {
        Some((host, port)) => (host, port.parse().map_err(|_| invalid())?),
        None => (authority, default_port),
    };
    let host = host.trim_matches(['[', ']']);
    let request = format!(
        "GET /{path} HTTP/1.1\r\nHost: {authority}\r\nUser-Agent: millrace\r\n\
         Accept: application/json\r\nConnection: close\r\n\r\n"
    );
    let socket = Socket::connect(host, port)?;
    if !is_tls {
        return exchange(socket, &request);
    }
    let config = tls.load().and_then(|context| context.client()).map_err(io::Error::other)?;
    let name = host.to_owned().try_into().map_err(|_| invalid())?;
    let connection = ClientConnection::new(config, name).map_err(io::Error::other)?;
    exchange(StreamOwned::new(connection, socket), &request)
}

fn exchange(mut stream: impl Read + Write, request: &str) -> io::Result<Vec<u8>> {
    stream.write_all(request.as_bytes())?;
    let mut response = Vec::new();
    match stream.take(RESPONSE_BYTES_MAX).read_to_end(&mut response) {
        Ok(bytes) if bytes as u64 == RESPONSE_BYTES_MAX => Err(io::Error::other("over 1 MiB")),
        // Many servers omit close_notify; a truncated key set is not valid JSON.
        Err(error) if error.kind() != ErrorKind::UnexpectedEof => Err(error),
        _ => body(&response),
    }
}

fn body(response: &[u8]) -> io::Result<Vec<u8>> {
    let invalid = || io::Error::other("invalid HTTP response");
    let mut headers = [httparse::EMPTY_HEADER; 128];
    let mut head = httparse::Response::new(&mut headers);
    let Ok(Status::Complete(head_bytes)) = head.parse(response) else { return Err(invalid()) };
    if head.code != Some(200) {
        return Err(io::Error::other(format!("HTTP status {}", head.code.unwrap_or_default())));
    }
    let mut rest = &response[head_bytes..];
    if !head.headers.iter().any(|header| header.name.eq_ignore_ascii_case("transfer-encoding")) {
        return Ok(rest.to_vec());
    }
    let mut body = Vec::new();
    while let Ok(Status::Complete((start, size))) = httparse::parse_chunk_size(rest) {
        if size == 0 {
            return Ok(body);
        }
        let (chunk, after) = rest[start..].split_at_checked(size as usize).ok_or_else(invalid)?;
        body.extend(chunk);
        rest = after.strip_prefix(b"\r\n").ok_or_else(invalid)?;
    }
    Err(invalid())
}

/// A socket whose reads share one deadline, so that a trickling server cannot hold the thread.
struct Socket {
    stream: TcpStream,
    opened: Instant,
}

impl Socket {
    #[expect(clippy::disallowed_methods, reason = "this runs outside the shards")]
    fn connect(host: &str, port: u16) -> io::Result<Socket> {
        let mut result = Err(ErrorKind::NotFound.into());
        for address in (host, port).to_socket_addrs()? {
            result = result.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT / 2));
        }
        let stream = result?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(Socket { stream, opened: Instant::now() })
    }
}

impl Read for Socket {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let left = TIMEOUT.checked_sub(self.opened.elapsed()).ok_or(ErrorKind::TimedOut)?;
        self.stream.set_read_timeout(Some(left))?;
        self.stream.read(buffer).map_err(|error| match error.kind() {
            ErrorKind::WouldBlock => ErrorKind::TimedOut.into(),
            _ => error,
        })
    }
}

impl Write for Socket {
    fn write(&mut self, buffer: &[u8]) -> io::Result<usize> {
        self.stream.write(buffer)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stream.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::body;

    #[test]
    fn only_a_complete_response_with_status_200_has_a_body() {
        let chunked =
            "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n2\r\nab\r\n1\r\nc\r\n0\r\n\r\n";
        assert_eq!(body(chunked.as_bytes()).unwrap(), b"abc");
        assert!(body(&chunked.as_bytes()[..chunked.len() - 8]).is_err());
        assert_eq!(body(b"HTTP/1.0 200 OK\r\n\r\nabc").unwrap(), b"abc");
        let moved = body(b"HTTP/1.1 302 Found\r\nLocation: /x\r\n\r\n").unwrap_err();
        assert_eq!(moved.to_string(), "HTTP status 302");
    }
}
