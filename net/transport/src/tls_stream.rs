//! Drives a rustls connection on a shard's socket.
//!
//! Invariants: an idle connection holds no buffer of ours, since ciphertext is read into one buffer
//! per shard; `received` is at most `READ_BYTES_MAX` long; rustls holds about `WRITE_BYTES_MAX` of
//! unsent records, and the socket sends them from there, so a cancelled write loses none.
//! rustls validates alerts and records; a missing close_notify is the end of the stream, because
//! the protocols above delimit their own frames.
//!
//! rustls's unbuffered API would save a copy of the input and add one of the output; see
//! `docs/internals/network.md`.

use std::cell::{Cell, RefCell};
use std::io::{self, BufRead, IoSlice, Write};
use std::pin::pin;
use std::task::{Context, Poll, Waker, ready};

use bytes::{Buf, BufMut, Bytes, BytesMut};
use runtime::net::TcpStream;
use runtime::task::{compute_login, yield_if_needed};
use rustls::{CertificateError, Connection};

const READ_BYTES_MIN: usize = 4 << 10;
const READ_BYTES_MAX: usize = 128 << 10;
/// Plaintext that is encrypted for one write.
const WRITE_BYTES_MAX: usize = 128 << 10;
/// The input of an ordinary handshake. Its memory is part of the fixed cost of a TLS connection.
const ORDINARY_INPUT_BYTES: usize = 4 << 10;
/// rustls keeps at most a hello and a certificate message, each of up to 64 KiB.
const KEPT_INPUT_BYTES_MAX: usize = 128 << 10;
/// rustls holds a record of 16 KiB, and the rest of its last read of 4 KiB.
const RUSTLS_BUFFERED_BYTES_MAX: usize = 20 << 10;
/// The content types that can start a handshake.
const ALERT: u8 = 0x15;
const HANDSHAKE: u8 = 0x16;

thread_local! {
    static CIPHERTEXT: RefCell<BytesMut> = RefCell::new(BytesMut::with_capacity(READ_BYTES_MAX));
}

/// Why a TLS handshake failed.
#[derive(Debug, thiserror::Error)]
pub enum HandshakeError {
    #[error("the peer closed the connection during the TLS handshake")]
    Closed,
    #[error("the peer sent plaintext instead of a TLS handshake")]
    Plaintext,
    #[error("TLS handshake failed: {}", explain(.0))]
    Tls(#[from] rustls::Error),
    #[error(transparent)]
    Io(#[from] io::Error),
}

/// The error, with the remedy if it is about the peer's certificate.
fn explain(error: &rustls::Error) -> String {
    let remedy = match error {
        rustls::Error::NoCertificatesPresented => {
            "give it an RSA, ECDSA or Ed25519 key with a certificate of a trusted CA"
        }
        rustls::Error::InvalidCertificate(problem) => match problem {
            CertificateError::Other(reason) => {
                return format!("invalid peer certificate: {reason}");
            }
            CertificateError::UnknownIssuer => {
                "add its CA to the trust store, or the intermediate CAs to the peer's key store"
            }
            CertificateError::BadSignature => {
                "check that the trust store has the CA's current certificate, and that RSA keys \
                 have at least 2048 bits"
            }
            CertificateError::Expired | CertificateError::ExpiredContext { .. } => {
                "renew the peer's certificate or its CA's"
            }
            CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. } => {
                "check the clocks of this host and of the CA"
            }
            _ => return error.to_string(),
        },
        _ => return error.to_string(),
    };
    format!("{error}; {remedy}")
}

pub(crate) struct TlsSession {
    /// `None` while the handshake runs, and after it has failed.
    connection: RefCell<Option<Connection>>,
    /// Ciphertext that rustls has not taken yet.
    received: RefCell<Bytes>,
    /// The ciphertext read so far, up to `KEPT_INPUT_BYTES_MAX`.
    input_bytes: Cell<usize>,
}

impl TlsSession {
    pub fn new(mut connection: Connection, received: Bytes) -> Box<TlsSession> {
        connection.set_buffer_limit(None);
        let input_bytes = Cell::new(received.len());
        let (connection, received) = (RefCell::new(Some(connection)), RefCell::new(received));
        Box::new(TlsSession { connection, received, input_bytes })
    }

    /// rustls does not report its memory. It may keep its input twice, as received and as parsed.
    pub fn held_bytes(&self) -> usize {
        2 * self.input_bytes.get().saturating_sub(ORDINARY_INPUT_BYTES)
    }

    /// An upper bound of the plaintext that has left the socket and has not been read.
    pub fn buffered_bytes_max(&self) -> usize {
        self.received.borrow().len() + RUSTLS_BUFFERED_BYTES_MAX
    }

    fn count_input(&self, bytes: usize) {
        self.input_bytes.set((self.input_bytes.get() + bytes).min(KEPT_INPUT_BYTES_MAX));
    }

    pub async fn handshake(&self, socket: &TcpStream) -> Result<Option<Vec<u8>>, HandshakeError> {
        let mut connection = self.connection.take().ok_or(HandshakeError::Closed)?;
        let mut received = self.received.take();
        let mut is_first = true;
        loop {
            socket.write_from(|writer| connection.write_tls(writer)).await?;
            if !connection.is_handshaking() {
                break;
            }
            if received.is_empty() {
                let mut buffer = BytesMut::with_capacity(READ_BYTES_MIN);
                if socket.read(&mut buffer).await? == 0 {
                    return Err(HandshakeError::Closed);
                }
                self.count_input(buffer.len());
                received = buffer.freeze();
            }
            if std::mem::take(&mut is_first) && ![ALERT, HANDSHAKE].contains(&received[0]) {
                return Err(HandshakeError::Plaintext);
            }
            let processed;
            (connection, received, processed) = compute_login(move || {
                let mut input = &received[..];
                let processed = process(&mut connection, &mut input);
                let rest = Bytes::copy_from_slice(input);
                (connection, rest, processed)
            })
            .await;
            if let Err(error) = processed {
                // The alert tells the peer what is wrong.
                let _ = socket.write_from(|writer| connection.write_tls(writer)).await;
                return Err(error);
            }
        }
        let certificate = connection.peer_certificates().and_then(<[_]>::first);
        let certificate = certificate.map(|certificate| certificate.to_vec());
        self.received.replace(received);
        self.connection.replace(Some(connection));
        Ok(certificate)
    }

    pub fn poll_read(
        &self,
        socket: &TcpStream,
        buffer: &mut impl BufMut,
        cx: &mut Context<'_>,
    ) -> Poll<io::Result<usize>> {
        let mut connection = self.connection.borrow_mut();
        let Some(connection) = connection.as_mut() else {
            // Lets a lingering close drain the socket; the bytes are discarded.
            return pin!(socket.read_into(buffer)).poll(cx);
        };
        let mut received = self.received.borrow_mut();
        let mut input = &received[..];
        let decrypted = decrypt(connection, &mut input, buffer);
        // An empty rest does not keep the allocation.
        *received = received.slice_ref(input);
        if let Some(count) = decrypted? {
            return Poll::Ready(Ok(count));
        }
        CIPHERTEXT.with_borrow_mut(|ciphertext| {
            // Enough reads for the largest record; a peer that sends records without data yields.
            for _ in 0..8 {
                ciphertext.clear();
                let wanted = buffer.remaining_mut().clamp(READ_BYTES_MIN, READ_BYTES_MAX);
                let mut limited = (&mut *ciphertext).limit(wanted);
                if ready!(pin!(socket.read_into(&mut limited)).poll(cx))? == 0 {
                    return Poll::Ready(Ok(0));
                }
                self.count_input(ciphertext.len());
                let mut input = &ciphertext[..];
                if let Some(count) = decrypt(connection, &mut input, buffer)? {
                    *received = Bytes::copy_from_slice(input);
                    return Poll::Ready(Ok(count));
                }
            }
            cx.waker().wake_by_ref();
            Poll::Pending
        })
    }

    pub async fn write_all(&self, socket: &TcpStream, segments: &mut Vec<Bytes>) -> io::Result<()> {
        // A cancelled write may have left records.
        self.flush(socket).await?;

        while !segments.is_empty() {
            self.encrypt(segments)?;
            self.flush(socket).await?;
            if !segments.is_empty() {
                yield_if_needed().await;
            }
        }
        Ok(())
    }

    /// Sends the records that rustls has queued.
    async fn flush(&self, socket: &TcpStream) -> io::Result<()> {
        let records = |writer: &mut dyn Write| match self.connection.borrow_mut().as_mut() {
            Some(connection) => connection.write_tls(writer),
            None => Ok(0),
        };
        socket.write_from(records).await
    }

    /// Moves up to `WRITE_BYTES_MAX` bytes from the front of `segments` into queued records.
    fn encrypt(&self, segments: &mut Vec<Bytes>) -> io::Result<()> {
        let mut connection = self.connection.borrow_mut();
        let connection = connection.as_mut().ok_or(io::ErrorKind::NotConnected)?;
        let (mut slices, mut room) = (Vec::new(), WRITE_BYTES_MAX);
        for segment in segments.iter() {
            let taken = segment.len().min(room);
            slices.push(IoSlice::new(&segment[..taken]));
            room -= taken;
            if room == 0 {
                break;
            }
        }
        let mut left = connection.writer().write_vectored(&slices)?;
        segments.retain_mut(|segment| {
            let taken = segment.len().min(left);
            segment.advance(taken);
            left -= taken;
            !segment.is_empty()
        });
        Ok(())
    }

    /// Sends close_notify if the socket takes it at once.
    pub fn notify_close(&self, socket: &TcpStream) {
        if let Some(connection) = self.connection.borrow_mut().as_mut() {
            connection.send_close_notify();
        }
        let _ = pin!(self.flush(socket)).poll(&mut Context::from_waker(Waker::noop()));
    }
}

/// Passes the front of `input` to rustls.
fn process(connection: &mut Connection, input: &mut &[u8]) -> Result<(), HandshakeError> {
    if connection.read_tls(input)? == 0 {
        return Err(HandshakeError::Closed);
    }
    connection.process_new_packets()?;
    Ok(())
}

/// Decrypts `input` until `buffer` is full. Returns the number of bytes, 0 after close_notify, or
/// `None` if all input is consumed and more is needed.
fn decrypt(
    connection: &mut Connection,
    input: &mut &[u8],
    buffer: &mut impl BufMut,
) -> io::Result<Option<usize>> {
    let mut count = 0;
    while buffer.has_remaining_mut() {
        let mut reader = connection.reader();
        match reader.fill_buf() {
            Ok([]) => return Ok(Some(count)),
            Ok(plaintext) => {
                let taken = plaintext.len().min(buffer.remaining_mut());
                buffer.put_slice(&plaintext[..taken]);
                reader.consume(taken);
                count += taken;
            }
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => return Err(error),
            Err(_) if input.is_empty() => break,
            Err(_) => {
                connection.read_tls(input)?;
                let invalid = |error| io::Error::new(io::ErrorKind::InvalidData, error);
                connection.process_new_packets().map_err(invalid)?;
            }
        }
    }
    Ok((count > 0).then_some(count))
}
