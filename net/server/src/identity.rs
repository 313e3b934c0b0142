//! The authenticated client of a connection.
//!
//! Source: Kafka's `KafkaPrincipal` and `DefaultKafkaPrincipalBuilder`.

/// The result of a connection's authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The principal's name, without its type.
    pub name: String,
    /// Whether the name is the id of a user of this host, which no network user must be taken for.
    pub is_local: bool,
    /// The groups that an OAuth token lists.
    pub groups: Vec<String>,
    /// The delegation token that the client logged in with; `name` is then its owner.
    pub token_id: Option<String>,
    /// The SASL mechanism, `SSL` for a client certificate, or `UNIX` for the user of a Unix socket.
    pub method: &'static str,
}

impl Identity {
    /// A user whom the connection itself identifies, without a login.
    pub(crate) fn of_connection(name: String, method: &'static str) -> Identity {
        Identity { name, is_local: false, groups: Vec::new(), token_id: None, method }
    }
}
