//! A request whose body is sent, and whose response is read, piece by piece.

use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;

use serde_json::Value;

use super::http::Http;
use crate::node::console::next_status;

pub struct Upload {
    socket: TcpStream,
    /// What has been read of the response's body and not returned.
    unread: Vec<u8>,
    reader: BufReader<TcpStream>,
}

impl Upload {
    /// Returns once the node reads the body.
    pub fn begin(http: &Http, request: &str) -> Upload {
        let http = http.with("Transfer-Encoding", "chunked").with("Expect", "100-continue");
        let (socket, status) = http.first_status(request, "");
        assert_eq!(status, 100, "{request}");
        Upload { reader: BufReader::new(socket.try_clone().unwrap()), socket, unread: Vec::new() }
    }

    /// An empty piece ends the body.
    pub fn send(&mut self, piece: impl AsRef<[u8]>) {
        let piece = piece.as_ref();
        let chunk = [format!("{:x}\r\n", piece.len()).as_bytes(), piece, b"\r\n"].concat();
        self.socket.write_all(&chunk).expect("the body is read");
    }

    pub fn status(&mut self) -> u16 {
        next_status(&mut self.socket)
    }

    /// Sends the last piece, and returns the status.
    pub fn finish(mut self, piece: &str) -> u16 {
        self.send(piece);
        self.send("");
        self.status()
    }

    /// The next line of a response without a length, or `None` at its end.
    pub fn result(&mut self) -> Option<Value> {
        loop {
            if let Some(end) = self.unread.iter().position(|byte| *byte == b'\n') {
                let line: Vec<u8> = self.unread.drain(..=end).collect();
                return Some(serde_json::from_slice(&line).unwrap());
            }
            let mut size = String::new();
            self.reader.read_line(&mut size).unwrap();
            let mut chunk = vec![0; usize::from_str_radix(size.trim(), 16).unwrap() + 2];
            self.reader.read_exact(&mut chunk).unwrap();
            self.unread.extend(chunk.strip_suffix(b"\r\n").filter(|it| !it.is_empty())?);
        }
    }
}
