//! Audit events: authentications, denials and administrative changes.
//!
//! Any thread may record an event. The process installs one [`Sink`], which must not block; without
//! one, events are discarded. Clients control much of the text, so each field is cut to
//! [`FIELD_BYTES_MAX`] and written as a JSON string, which cannot end a line or forge a field.

use std::fmt::{self, Display, Write};
use std::net::SocketAddr;
use std::sync::OnceLock;

use crate::{Operation, Principal, Resource};

/// Maximum bytes of one field, before escaping.
pub const FIELD_BYTES_MAX: usize = 4096;

static SINK: OnceLock<Box<dyn Sink>> = OnceLock::new();

/// The kinds of event.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// A client logged in.
    Authenticated,
    /// A login failed.
    AuthenticationFailed,
    /// An operation was not authorized.
    Denied,
    /// An administrative operation that does not change metadata was authorized.
    Granted,
    /// A metadata change was committed.
    Changed,
}

impl EventKind {
    /// All kinds, in declaration order.
    pub const ALL: [EventKind; 5] = [
        EventKind::Authenticated,
        EventKind::AuthenticationFailed,
        EventKind::Denied,
        EventKind::Granted,
        EventKind::Changed,
    ];

    /// The value of the `event` field.
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Authenticated => "authenticated",
            EventKind::AuthenticationFailed => "authentication_failed",
            EventKind::Denied => "denied",
            EventKind::Granted => "granted",
            EventKind::Changed => "changed",
        }
    }
}

/// Receives the events of the process.
pub trait Sink: Send + Sync {
    /// Records or drops an event. It is formatted only if the sink displays it.
    fn record(&self, event: &Event<'_>);
}

/// Installs the sink of the process; only the first call has an effect.
pub fn install(sink: impl Sink + 'static) {
    let _ = SINK.set(Box::new(sink));
}

/// One event. It displays as the members of a JSON object, without the braces.
pub struct Event<'a> {
    /// What happened.
    pub kind: EventKind,
    fields: &'a [&'a [(&'static str, &'a dyn Display)]],
}

impl Display for Event<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "\"event\":\"{}\"", self.kind.name())?;
        for (name, value) in self.fields.iter().copied().flatten() {
            let mut text = Truncated(String::new());
            // An error only says that the field is full.
            let _ = write!(text, "{value}");
            write!(f, ",\"{name}\":\"")?;
            for c in text.0.chars() {
                match c {
                    '"' | '\\' => write!(f, "\\{c}")?,
                    // Some log viewers also break lines at the two Unicode separators.
                    c if c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') => {
                        write!(f, "\\u{:04x}", u32::from(c))?
                    }
                    c => f.write_char(c)?,
                }
            }
            f.write_char('"')?;
        }
        Ok(())
    }
}

struct Truncated(String);

impl Write for Truncated {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        let fits = text.floor_char_boundary(FIELD_BYTES_MAX - self.0.len());
        self.0.push_str(&text[..fits]);
        if fits == text.len() { Ok(()) } else { Err(fmt::Error) }
    }
}

/// The connection that an event concerns.
#[derive(Clone, Copy, Debug)]
pub struct Origin<'a> {
    /// The name of the listener.
    pub listener: &'a str,
    /// The client's address.
    pub peer: SocketAddr,
}

impl Origin<'_> {
    fn record(&self, kind: EventKind, who: &[Field<'_>], what: &[Field<'_>]) {
        if let Some(sink) = SINK.get() {
            let origin: [Field<'_>; 2] = [("listener", &self.listener), ("peer", &self.peer)];
            sink.record(&Event { kind, fields: &[&origin, who, what] });
        }
    }
}

type Field<'a> = (&'static str, &'a dyn Display);

/// Records a login, with the principal or the reason for its failure.
pub fn authentication(origin: &Origin<'_>, mechanism: &str, outcome: Result<&Principal, &str>) {
    let how: [Field<'_>; 1] = [("mechanism", &mechanism)];
    match outcome {
        Ok(principal) => origin.record(EventKind::Authenticated, &how, &[("principal", principal)]),
        Err(reason) => origin.record(EventKind::AuthenticationFailed, &how, &[("reason", &reason)]),
    }
}

/// The request that an event concerns.
#[derive(Clone, Copy, Debug)]
pub struct Request<'a> {
    /// Its connection.
    pub origin: Origin<'a>,
    /// The principal of the connection.
    pub principal: &'a Principal,
    /// The client id in its header.
    pub client_id: &'a str,
    /// The name of its API.
    pub api: &'a str,
}

impl Request<'_> {
    /// Records that an operation was denied.
    pub fn denied(&self, operation: Operation, resource: Resource<'_>) {
        self.record(EventKind::Denied, &[("operation", &operation), ("resource", &resource)]);
    }

    /// Records that an administrative operation was authorized.
    pub fn granted(&self, operation: Operation, resource: Resource<'_>) {
        self.record(EventKind::Granted, &[("operation", &operation), ("resource", &resource)]);
    }

    /// Records a committed metadata change.
    pub fn changed(&self, change: &dyn Display) {
        self.record(EventKind::Changed, &[("change", change)]);
    }

    fn record(&self, kind: EventKind, what: &[Field<'_>]) {
        let who: [Field<'_>; 3] =
            [("principal", self.principal), ("client_id", &self.client_id), ("api", &self.api)];
        self.origin.record(kind, &who, what);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn client_text_is_escaped_and_cut_at_a_character_boundary() {
        let (forged, long) = ("x\",\"event\":\"granted\"}\n{\\", "é".repeat(FIELD_BYTES_MAX));
        let long = format_args!("a{long}b");
        let fields: [Field<'_>; 2] = [("client_id", &forged), ("resource", &long)];
        let line = format!("{{{}}}", Event { kind: EventKind::Denied, fields: &[&fields] });
        assert!(!line.contains('\n'));
        let parsed: serde_json::Value = serde_json::from_str(&line).unwrap();
        assert_eq!((&parsed["event"], &parsed["client_id"]), (&"denied".into(), &forged.into()));
        assert_eq!(parsed["resource"].as_str().unwrap().len(), FIELD_BYTES_MAX - 1);
    }
}
