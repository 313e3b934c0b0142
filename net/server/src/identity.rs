//! The authenticated client of a connection.
//!
//! Source: Kafka's `KafkaPrincipal` and `DefaultKafkaPrincipalBuilder`.

/// The result of a connection's authentication.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Identity {
    /// The principal's name, without the `User:` prefix.
    pub name: String,
    /// The groups that an OAuth token lists.
    pub groups: Vec<String>,
    /// The delegation token that the client logged in with; `name` is then its owner.
    pub token_id: Option<String>,
    /// The SASL mechanism, or `SSL` for a client certificate.
    pub method: &'static str,
}
