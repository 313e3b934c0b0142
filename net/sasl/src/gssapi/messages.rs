//! The Kerberos messages of a context establishment: AP-REQ, ticket, authenticator and AP-REP
//! (RFC 4120, section 5), in their GSS-API framing (RFC 4121, section 4.1).

use std::fmt;

use super::der::write::{self, element, field, integer, sequence};
use super::der::{Malformed, Reader, tag};
use super::encryption::Key;

const KERBEROS_OID: [u64; 7] = [1, 2, 840, 113_554, 1, 2, 2];
const GSS_CHECKSUM: i64 = 0x8003;
const REPLY_USAGE: u32 = 12;

/// A Kerberos principal, such as `kafka/host@REALM`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Principal {
    pub parts: Vec<String>,
    pub realm: String,
}

impl fmt::Display for Principal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}@{}", self.parts.join("/"), self.realm)
    }
}

pub(super) struct Encrypted<'a> {
    pub encryption_type: i64,
    pub ciphertext: &'a [u8],
}

/// An AP-REQ.
pub(super) struct Request<'a> {
    pub wants_reply: bool,
    pub service: Principal,
    pub ticket: Encrypted<'a>,
    pub authenticator: Encrypted<'a>,
}

/// The decrypted part of a ticket. Times are Unix seconds.
pub(super) struct Ticket {
    /// Marked invalid, or issued through other realms whose path the KDC has not checked.
    pub is_invalid: bool,
    /// `None` for an unsupported encryption type.
    pub session_key: Option<Key>,
    pub client: Principal,
    pub start: i64,
    pub end: i64,
}

pub(super) struct Authenticator {
    pub client: Principal,
    pub time: i64,
    pub microseconds: i64,
    /// The inner `None` is an unsupported encryption type.
    pub subkey: Option<Option<Key>>,
    pub sequence_number: u32,
}

impl<'a> Request<'a> {
    pub fn parse(token: &'a [u8]) -> Result<Request<'a>, Malformed> {
        let framed = Reader::new(token).bytes(tag::application(0))?;
        let prefix = [write::oid(&KERBEROS_OID), vec![1, 0]].concat();
        let mut request = open(framed.strip_prefix(&prefix[..]).ok_or(Malformed)?, 14)?;
        let _version_and_type = (request.field(0)?, request.field(1)?);
        let wants_reply = has_flag(request.field(2)?.bits()?, 2);
        let mut ticket = open(request.field(3)?.rest(), 1)?;
        let _version = ticket.field(0)?;
        Ok(Request {
            wants_reply,
            service: principal(ticket.field(1)?, ticket.field(2)?)?,
            ticket: encrypted(ticket.field(3)?)?,
            authenticator: encrypted(request.field(4)?)?,
        })
    }
}

impl Ticket {
    pub fn parse(plaintext: &[u8]) -> Result<Ticket, Malformed> {
        const INVALID: usize = 7;
        const TRANSIT_CHECKED: usize = 12;
        let mut ticket = open(plaintext, 3)?;
        let flags = ticket.field(0)?.bits()?;
        let session_key = key(ticket.field(1)?)?;
        let client = principal(ticket.field(2)?, ticket.field(3)?)?;
        let mut transited = ticket.field(4)?.sequence()?;
        let (_type, realms) = (transited.field(0)?, transited.field(1)?.octets()?);
        let authenticated = ticket.field(5)?;
        let start = ticket.optional_field(6)?.unwrap_or(authenticated).time()?;
        let is_invalid =
            has_flag(flags, INVALID) || !realms.is_empty() && !has_flag(flags, TRANSIT_CHECKED);
        Ok(Ticket { is_invalid, session_key, client, start, end: ticket.field(7)?.time()? })
    }
}

impl Authenticator {
    pub fn parse(plaintext: &[u8]) -> Result<Authenticator, Malformed> {
        let mut fields = open(plaintext, 2)?;
        let _version = fields.field(0)?;
        let client = principal(fields.field(1)?, fields.field(2)?)?;
        if fields.field(3)?.sequence()?.field(0)?.integer()? != GSS_CHECKSUM {
            return Err(Malformed);
        }
        let (microseconds, time) = (fields.field(4)?.integer()?, fields.field(5)?.time()?);
        let subkey = fields.optional_field(6)?.map(key).transpose()?;
        let number = fields.optional_field(7)?.map(|mut number| number.integer()).transpose()?;
        let sequence_number = number.unwrap_or(0) as u32;
        Ok(Authenticator { client, time, microseconds, subkey, sequence_number })
    }

    /// The AP-REP token that proves to the client that the server could read its ticket.
    pub fn reply(&self, session_key: &Key) -> Vec<u8> {
        let part = sequence(&[
            field(0, &write::generalized_time(self.time)),
            field(1, &integer(self.microseconds)),
            field(3, &integer(self.sequence_number.into())),
        ]);
        let ciphertext = session_key.encrypt(REPLY_USAGE, &element(tag::application(27), &part));
        let encrypted = sequence(&[
            field(0, &integer(session_key.encryption_type)),
            field(2, &write::octets(&ciphertext)),
        ]);
        let reply =
            sequence(&[field(0, &integer(5)), field(1, &integer(15)), field(2, &encrypted)]);
        let token = [write::oid(&KERBEROS_OID), vec![2, 0], element(tag::application(15), &reply)];
        element(tag::application(0), &token.concat())
    }
}

/// The fields of `[APPLICATION number] SEQUENCE`.
fn open(bytes: &[u8], number: u8) -> Result<Reader<'_>, Malformed> {
    Reader::new(bytes).enter(tag::application(number))?.sequence()
}

fn has_flag(flags: &[u8], bit: usize) -> bool {
    flags.get(bit / 8).is_some_and(|byte| byte & (0x80 >> (bit % 8)) != 0)
}

fn text(reader: &mut Reader<'_>) -> Result<String, Malformed> {
    String::from_utf8(reader.bytes(tag::GENERAL_STRING)?.to_vec()).map_err(|_| Malformed)
}

fn principal(mut realm: Reader<'_>, mut name: Reader<'_>) -> Result<Principal, Malformed> {
    const PARTS_MAX: usize = 8;
    let mut name = name.sequence()?;
    let (_type, mut strings) = (name.field(0)?, name.field(1)?.sequence()?);
    let mut parts = vec![text(&mut strings)?];
    while !strings.is_empty() {
        if parts.len() == PARTS_MAX {
            return Err(Malformed);
        }
        parts.push(text(&mut strings)?);
    }
    Ok(Principal { parts, realm: text(&mut realm)? })
}

fn key(mut reader: Reader<'_>) -> Result<Option<Key>, Malformed> {
    let mut fields = reader.sequence()?;
    Ok(Key::new(fields.field(0)?.integer()?, fields.field(1)?.octets()?))
}

fn encrypted(mut reader: Reader<'_>) -> Result<Encrypted<'_>, Malformed> {
    let mut fields = reader.sequence()?;
    let (encryption_type, _key_version) = (fields.field(0)?.integer()?, fields.optional_field(1)?);
    Ok(Encrypted { encryption_type, ciphertext: fields.field(2)?.octets()? })
}
