//! The configured quotas, and which one applies to a request.
//!
//! Precedence is Kafka's (`ClientQuotaManager`), for each kind on its own: the user by name, then
//! the default user, then no user; and within each, the client id by name, then the default client
//! id, then no client id. A lookup does not allocate.

use std::net::IpAddr;
use std::sync::Arc;

use imbl::OrdMap;

use super::{EntityName, QuotaEntity, QuotaKind, QuotaValue};

/// The limit that applies to a request, and whose usage counts against it.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Quota<'a> {
    /// What is limited.
    pub kind: QuotaKind,
    /// The limit, in the unit of `kind`.
    pub limit: f64,
    /// The user, unless all users share the quota.
    pub user: Option<&'a str>,
    /// The client id, unless all client ids share the quota.
    pub client_id: Option<&'a str>,
    /// The address, for a connection quota.
    pub address: Option<IpAddr>,
}

/// One value for each [`EntityName`]. Named entries that equal `T::default()` are not stored.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
struct ByName<T: Clone> {
    named: OrdMap<Arc<str>, T>,
    default: T,
    absent: T,
}

impl<T: Clone + Default + PartialEq> ByName<T> {
    /// The entries that apply to `name`, best first, each with the name if the entry has one.
    fn candidates<'a>(&self, name: &'a str) -> impl Iterator<Item = (Option<&'a str>, &T)> {
        let entries = self.named.get(name).into_iter().chain([&self.default]);
        entries.map(move |entry| (Some(name), entry)).chain([(None, &self.absent)])
    }

    fn get(&self, name: &EntityName) -> Option<&T> {
        match name {
            EntityName::Absent => Some(&self.absent),
            EntityName::Default => Some(&self.default),
            EntityName::Named(name) => self.named.get(name.as_str()),
        }
    }

    fn update(&mut self, name: &EntityName, change: impl FnOnce(&mut T)) {
        match name {
            EntityName::Absent => change(&mut self.absent),
            EntityName::Default => change(&mut self.default),
            EntityName::Named(name) => {
                let entry = self.named.entry(name.as_str().into()).or_default();
                change(entry);
                if *entry == T::default() {
                    self.named.remove(name.as_str());
                }
            }
        }
    }

    fn iter(&self) -> impl Iterator<Item = (EntityName, &T)> {
        let named = self.named.iter().map(|(name, it)| (EntityName::Named(name.to_string()), it));
        [(EntityName::Absent, &self.absent), (EntityName::Default, &self.default)]
            .into_iter()
            .chain(named)
    }
}

/// The limits of one entity, indexed by kind.
type Limits = [Option<QuotaValue>; QuotaKind::ALL.len()];

/// All quotas of a cluster. Clones share their structure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Quotas {
    /// By user, then by client id.
    clients: ByName<ByName<Limits>>,
    addresses: ByName<Limits>,
    /// The number of limits of each kind.
    counts: [usize; QuotaKind::ALL.len()],
}

impl Quotas {
    /// The number of limits.
    pub fn len(&self) -> usize {
        self.counts.iter().sum()
    }

    /// Whether no limit is set.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Whether any entity has a limit of this kind.
    pub fn has(&self, kind: QuotaKind) -> bool {
        self.counts[kind as usize] > 0
    }

    /// The quota of this kind for a user and client id.
    pub fn for_client<'a>(
        &self,
        kind: QuotaKind,
        user: &'a str,
        client_id: &'a str,
    ) -> Option<Quota<'a>> {
        self.clients.candidates(user).find_map(|(user, by_client)| {
            by_client.candidates(client_id).find_map(|(client_id, limits)| {
                let limit = limits[kind as usize]?.get();
                Some(Quota { kind, limit, user, client_id, address: None })
            })
        })
    }

    /// The connection quota of an address.
    pub fn for_address(&self, address: IpAddr) -> Option<Quota<'static>> {
        let (kind, address) = (QuotaKind::ConnectionCreationRate, address.to_canonical());
        let name = address.to_string();
        let limit = self.addresses.candidates(&name).find_map(|(_, it)| it[kind as usize])?.get();
        Some(Quota { kind, limit, user: None, client_id: None, address: Some(address) })
    }

    /// The limit that is set for this very entity.
    pub fn get(&self, entity: &QuotaEntity, kind: QuotaKind) -> Option<QuotaValue> {
        let limits = match entity.ip {
            EntityName::Absent => self.clients.get(&entity.user)?.get(&entity.client_id),
            _ => self.addresses.get(&entity.ip),
        };
        limits?[kind as usize]
    }

    /// Every entity that has limits, with its limits.
    pub fn iter(&self) -> impl Iterator<Item = (QuotaEntity, Vec<(QuotaKind, QuotaValue)>)> {
        let clients = self.clients.iter().flat_map(|(user, by_client)| {
            by_client.iter().map(move |(client_id, limits)| {
                (QuotaEntity { user: user.clone(), client_id, ip: EntityName::Absent }, limits)
            })
        });
        let addresses = self.addresses.iter();
        let addresses = addresses.map(|(ip, it)| (QuotaEntity { ip, ..Default::default() }, it));
        clients.chain(addresses).filter_map(|(entity, limits)| {
            let set = QuotaKind::ALL.into_iter().zip(limits);
            let set: Vec<_> = set.filter_map(|(kind, limit)| Some((kind, (*limit)?))).collect();
            (!set.is_empty()).then_some((entity, set))
        })
    }

    pub(crate) fn set(&mut self, entity: &QuotaEntity, kind: QuotaKind, value: Option<QuotaValue>) {
        let count = &mut self.counts[kind as usize];
        let change = |limits: &mut Limits| {
            let before = std::mem::replace(&mut limits[kind as usize], value);
            *count = *count + usize::from(value.is_some()) - usize::from(before.is_some());
        };
        match entity.ip {
            EntityName::Absent => {
                self.clients.update(&entity.user, |of| of.update(&entity.client_id, change));
            }
            _ => self.addresses.update(&entity.ip, change),
        }
    }
}
