//! Whom a quota is set for, what it limits, and which settings are valid.
//!
//! Source: Kafka's `ClientQuotaControlManager`. Metadata records store variants by position.

use std::fmt;
use std::net::IpAddr;

use serde::{Deserialize, Serialize};

use crate::NAME_BYTES_MAX;

/// What a quota limits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum QuotaKind {
    /// Bytes of Produce requests per second.
    ProducerByteRate,
    /// Bytes of fetched records per second.
    ConsumerByteRate,
    /// Time spent handling requests, in percent of one core.
    RequestPercentage,
    /// Partitions created or deleted per second.
    ControllerMutationRate,
    /// New connections per second from one address.
    ConnectionCreationRate,
}

impl QuotaKind {
    /// All kinds, in declaration order.
    pub const ALL: [QuotaKind; 5] = [
        QuotaKind::ProducerByteRate,
        QuotaKind::ConsumerByteRate,
        QuotaKind::RequestPercentage,
        QuotaKind::ControllerMutationRate,
        QuotaKind::ConnectionCreationRate,
    ];

    /// Kafka's config key.
    pub fn key(self) -> &'static str {
        match self {
            QuotaKind::ProducerByteRate => "producer_byte_rate",
            QuotaKind::ConsumerByteRate => "consumer_byte_rate",
            QuotaKind::RequestPercentage => "request_percentage",
            QuotaKind::ControllerMutationRate => "controller_mutation_rate",
            QuotaKind::ConnectionCreationRate => "connection_creation_rate",
        }
    }

    /// The kind with this key.
    pub fn from_key(key: &str) -> Option<QuotaKind> {
        Self::ALL.into_iter().find(|kind| kind.key() == key)
    }
}

/// A valid limit: positive and finite.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct QuotaValue(f64);

impl Eq for QuotaValue {}

impl QuotaValue {
    /// The limit in the unit of its kind.
    pub fn get(self) -> f64 {
        self.0
    }
}

/// One component of an entity.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum EntityName {
    /// The entity does not have this component.
    #[default]
    Absent,
    /// Every name that has no entry of its own.
    Default,
    /// One name.
    Named(String),
}

/// The clients that a quota is set for: by user, client id or both, or by address.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct QuotaEntity {
    /// The principal's [name for quotas](crate::Principal::quota_user).
    pub user: EntityName,
    /// The client id in request headers.
    pub client_id: EntityName,
    /// The client's address, in canonical form.
    pub ip: EntityName,
}

/// Why a quota cannot be set.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidQuota {
    #[error("Invalid empty client quota entity")]
    EmptyEntity,
    #[error("Unhandled client quota entity type; use user, client-id or ip")]
    EntityType,
    #[error("The name of a client quota entity must have 1 to {NAME_BYTES_MAX} bytes")]
    Name,
    #[error("Invalid quota entity combination: ip cannot be combined with user or client-id")]
    Combination,
    #[error("The name of an ip entity must be an IP address")]
    Address,
    #[error("Invalid configuration key; this entity has {0}")]
    Key(&'static str),
    #[error("Quota {} must be greater than 0", .0.key())]
    NotPositive(QuotaKind),
    #[error("Proposed value for {} is too large", .0.key())]
    TooLarge(QuotaKind),
    #[error("{} cannot be a fractional value.", .0.key())]
    Fractional(QuotaKind),
}

impl QuotaEntity {
    /// The entity types of the protocol, in the order of [`QuotaEntity::components`].
    pub const TYPES: [&str; 3] = ["user", "client-id", "ip"];

    /// Builds an entity from pairs of type and name, where no name means the default. As in Kafka,
    /// the last pair of a type wins.
    ///
    /// # Errors
    /// [`InvalidQuota`].
    pub fn from_components<'a>(
        components: impl IntoIterator<Item = (&'a str, Option<&'a str>)>,
    ) -> Result<QuotaEntity, InvalidQuota> {
        let mut names: [EntityName; 3] = Default::default();
        for (kind, name) in components {
            let at = Self::TYPES.iter().position(|known| *known == kind);
            names[at.ok_or(InvalidQuota::EntityType)?] = match name {
                None => EntityName::Default,
                Some(name) if (1..=NAME_BYTES_MAX).contains(&name.len()) => {
                    EntityName::Named(name.to_owned())
                }
                Some(_) => return Err(InvalidQuota::Name),
            };
        }
        let [user, client_id, mut ip] = names;
        let is_client = user != EntityName::Absent || client_id != EntityName::Absent;
        match (is_client, &mut ip) {
            (false, EntityName::Absent) => return Err(InvalidQuota::EmptyEntity),
            (true, EntityName::Default | EntityName::Named(_)) => {
                return Err(InvalidQuota::Combination);
            }
            (false, EntityName::Named(name)) => {
                let address: IpAddr = name.parse().map_err(|_| InvalidQuota::Address)?;
                *name = address.to_canonical().to_string();
            }
            _ => {}
        }
        Ok(QuotaEntity { user, client_id, ip })
    }

    /// The type and name of each component that the entity has; no name means the default.
    pub fn components(&self) -> impl Iterator<Item = (&'static str, Option<&str>)> {
        let names = Self::TYPES.into_iter().zip([&self.user, &self.client_id, &self.ip]);
        names.filter_map(|(kind, name)| match name {
            EntityName::Absent => None,
            EntityName::Default => Some((kind, None)),
            EntityName::Named(name) => Some((kind, Some(name.as_str()))),
        })
    }

    /// Validates setting `key` to `value` for this entity.
    ///
    /// # Errors
    /// [`InvalidQuota`].
    pub fn setting(&self, key: &str, value: f64) -> Result<(QuotaKind, QuotaValue), InvalidQuota> {
        let is_ip = self.ip != EntityName::Absent;
        let applies = |kind: &QuotaKind| (*kind == QuotaKind::ConnectionCreationRate) == is_ip;
        let kind =
            QuotaKind::from_key(key).filter(applies).ok_or(InvalidQuota::Key(match is_ip {
                true => "connection_creation_rate",
                false => {
                    "producer_byte_rate, consumer_byte_rate, request_percentage and \
                 controller_mutation_rate"
                }
            }))?;
        let (max, is_integer) = match kind {
            QuotaKind::ProducerByteRate | QuotaKind::ConsumerByteRate => (i64::MAX as f64, true),
            QuotaKind::ConnectionCreationRate => (f64::from(i32::MAX), true),
            QuotaKind::RequestPercentage | QuotaKind::ControllerMutationRate => (f64::MAX, false),
        };
        if value.is_nan() || value <= 0.0 {
            Err(InvalidQuota::NotPositive(kind))
        } else if value > max {
            Err(InvalidQuota::TooLarge(kind))
        } else if is_integer && value.fract() > 1e-6 {
            Err(InvalidQuota::Fractional(kind))
        } else {
            Ok((kind, QuotaValue(value)))
        }
    }
}

impl fmt::Display for QuotaEntity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (at, (kind, name)) in self.components().enumerate() {
            let separator = if at == 0 { "" } else { ", " };
            write!(f, "{separator}{kind}={}", name.unwrap_or("<default>"))?;
        }
        Ok(())
    }
}
