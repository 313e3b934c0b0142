//! How many connections one node and one client address may have.
//!
//! This is the only server state that the shards of a node share: the kernel spreads a client's
//! connections over the shards by hash, so a limit per shard would trigger at random. It is
//! accessed only on accept and close, never per request, under a lock that is never held across an
//! await.
//!
//! Limits may change at run time. They apply to new connections; open ones are never closed.
//!
//! Source: Kafka's `ConnectionQuotas`, `max.connections`, `max.connections.per.ip` and its
//! overrides. Kafka stops accepting at `max.connections`; here the connection is closed at once, so
//! that a client sees a rejection and not a hang.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
    net::IpAddr,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use limiter::{Holding, Pool, Requester};

use crate::{
    connection_info::ConnectionId,
    connection_rules::{Applicant, Census, ConnectionRules, Rejection},
};

/// Why a connection gets no shared memory.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SharingError {
    #[error("the client has not logged in; millrace-client 0.4 and later log in first")]
    BeforeLogin,
    #[error("the connection has requests in progress")]
    Busy,
    #[error("{limit} connections have shared memory, which is the limit")]
    Connections { limit: usize },
    #[error("the node's {limit} bytes of shared memory are in use; raise millrace.memory.bytes")]
    Memory { limit: usize },
    #[error(transparent)]
    Io(#[from] std::io::Error),
}

/// The limits on the memory that a node shares with local clients. The holders are Unix users.
#[derive(Clone, Debug)]
pub struct SharedMemoryPools {
    pub connections: Pool,
    pub bytes: Pool,
}

/// Limits and counts of one node. One per node, shared by its shards.
#[derive(Debug)]
pub struct ConnectionLimits {
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    rules: ConnectionRules,
    open: Census,
    /// The latest rejection by each limit, until health takes it.
    rejections: BTreeMap<&'static str, Rejection>,
    shared: SharedMemoryPools,
    /// The number of connections ever admitted, which is the id of the next.
    admitted: u64,
}

impl ConnectionLimits {
    pub const PER_NODE_MAX: usize = 10_000;
    pub const PER_ADDRESS_MAX: usize = 1_000;
    /// A shard looks at each of its connections with shared memory in every turn.
    pub const SHARED_MEMORY_MAX: usize = 1024;

    /// Limits as in `max.connections`, `max.connections.per.ip` and
    /// `max.connections.per.ip.overrides`.
    pub fn new(
        per_node_max: usize,
        per_address_max: usize,
        overrides: impl IntoIterator<Item = (IpAddr, usize)>,
    ) -> Arc<ConnectionLimits> {
        Self::with_rules(ConnectionRules {
            per_node_max,
            descriptors_max: usize::MAX,
            bytes_max: usize::MAX,
            per_address_max,
            crowded_per_address_max: usize::MAX,
            overrides: overrides.into_iter().collect(),
        })
    }

    pub fn with_rules(rules: ConnectionRules) -> Arc<ConnectionLimits> {
        let state = State {
            rules: canonical(rules),
            open: Census::default(),
            rejections: BTreeMap::new(),
            shared: SharedMemoryPools {
                connections: Pool::of_items(Self::SHARED_MEMORY_MAX),
                bytes: Pool::of_items(usize::MAX),
            },
            admitted: 0,
        };
        Arc::new(ConnectionLimits { state: Mutex::new(state) })
    }

    /// Changes the limits, from the next connection on.
    pub fn set(&self, rules: ConnectionRules) {
        self.lock().rules = canonical(rules);
    }

    /// Limits the memory that is shared with clients, before the first connects.
    pub fn set_shared_memory_capacity(&self, bytes: usize) {
        self.lock().shared.bytes = Pool::of_items(bytes);
    }

    /// The limits that are on by default.
    pub fn with_defaults() -> Arc<ConnectionLimits> {
        Self::new(Self::PER_NODE_MAX, Self::PER_ADDRESS_MAX, [])
    }

    /// Counts a connection until the returned value is dropped.
    pub(crate) fn admit(self: &Arc<Self>, new: Applicant) -> Result<Admission, Rejection> {
        let (address, bytes) = (new.address.to_canonical(), new.bytes);
        let mut state = self.lock();
        let State { rules, open, rejections, .. } = &mut *state;
        let checked = rules.check(open, Applicant { address, ..new });
        let is_operator = checked.inspect_err(|it| _ = rejections.insert(it.limit_name(), *it))?;
        open.total += 1;
        open.bytes += bytes;
        open.of_operator += usize::from(is_operator);
        *open.by_address.entry(address).or_insert(0) += 1;
        let id = ConnectionId(state.admitted);
        state.admitted += 1;
        drop(state);
        let (shared, was_declined) = Default::default();
        Ok(Admission {
            limits: Arc::clone(self),
            address,
            bytes,
            is_operator,
            id,
            shared,
            was_declined,
        })
    }

    /// How many connections the node has.
    pub fn open(&self) -> usize {
        self.lock().open.total
    }

    /// The number of connections, and its limit.
    pub fn usage(&self) -> (usize, usize) {
        let state = self.lock();
        (state.open.total, state.rules.capacity(&state.open))
    }

    /// The latest rejection by each limit since the previous call.
    pub fn take_rejections(&self) -> Vec<Rejection> {
        std::mem::take(&mut self.lock().rejections).into_values().collect()
    }

    pub fn shared_memory(&self) -> SharedMemoryPools {
        self.lock().shared.clone()
    }

    /// The number of connections of each address.
    pub fn by_address(&self) -> BTreeMap<IpAddr, usize> {
        self.lock().open.by_address.clone()
    }

    /// The counts are plain numbers that no panic can leave half changed.
    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

fn canonical(rules: ConnectionRules) -> ConnectionRules {
    let overrides = rules.overrides.iter().map(|(ip, max)| (ip.to_canonical(), *max)).collect();
    ConnectionRules { overrides, ..rules }
}

/// One counted connection.
#[derive(Debug)]
pub struct Admission {
    limits: Arc<ConnectionLimits>,
    address: IpAddr,
    bytes: usize,
    is_operator: bool,
    id: ConnectionId,
    shared: RefCell<Option<[Holding; 2]>>,
    was_declined: Cell<bool>,
}

impl Admission {
    pub fn id(&self) -> ConnectionId {
        self.id
    }

    /// Counts shared memory for this connection, and returns its size, which `size` chooses from
    /// the bytes that are left for the user `uid`.
    pub(crate) fn reserve_memory(
        &self,
        uid: Option<u32>,
        size: impl FnOnce(usize) -> Option<usize>,
    ) -> Result<usize, SharingError> {
        let user = uid.map(|uid| format!("uid {uid}")).unwrap_or_default();
        let holder = Requester { user: user.into(), ..Requester::default() }.holder_of("");
        let pools = &self.limits.lock().shared;
        if pools.connections.room(holder.clone()) == 0 {
            return Err(SharingError::Connections { limit: pools.connections.used() });
        }
        let free_bytes = pools.bytes.room(holder.clone());
        let bytes = size(free_bytes).filter(|bytes| *bytes <= free_bytes);
        let bytes = bytes.ok_or(SharingError::Memory { limit: pools.bytes.limit() })?;
        let held = [pools.connections.hold(1, holder.clone()), pools.bytes.hold(bytes, holder)];
        self.shared.replace(Some(held));
        Ok(bytes)
    }

    pub(crate) fn release_memory(&self) {
        self.shared.take();
    }

    /// Notes a declined offer of shared memory, and returns whether it is the connection's first.
    pub(crate) fn note_declined_offer(&self) -> bool {
        !self.was_declined.replace(true)
    }
}

impl Drop for Admission {
    fn drop(&mut self) {
        let open = &mut self.limits.lock().open;
        open.total -= 1;
        open.bytes -= self.bytes;
        open.of_operator -= usize::from(self.is_operator);
        if let Some(count) = open.by_address.get_mut(&self.address) {
            *count -= 1;
            if *count == 0 {
                open.by_address.remove(&self.address);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connection_rules::{
        CONNECTION_BYTES, OPERATOR_CONNECTIONS, Origin, TLS_CONNECTION_BYTES,
    };

    fn ip(last: u8) -> IpAddr {
        IpAddr::from([10, 0, 0, last])
    }

    fn client(last: u8) -> Applicant {
        Applicant {
            address: ip(last),
            bytes: CONNECTION_BYTES,
            origin: Origin::Remote,
            is_on_inter_broker_listener: false,
        }
    }

    fn change(limits: &ConnectionLimits, change: impl FnOnce(&mut ConnectionRules)) {
        let mut rules = limits.lock().rules.clone();
        change(&mut rules);
        limits.set(rules);
    }

    fn fill(limits: &Arc<ConnectionLimits>, new: Applicant) -> Vec<Admission> {
        std::iter::from_fn(|| limits.admit(new).ok()).collect()
    }

    #[test]
    fn only_connections_with_tls_are_charged_for_it() {
        let (limits, bytes) = (ConnectionLimits::with_defaults(), 10 * TLS_CONNECTION_BYTES);
        change(&limits, |it| it.bytes_max = bytes);
        let secured = fill(&limits, Applicant { bytes: TLS_CONNECTION_BYTES, ..client(1) });
        assert_eq!(limits.usage(), (10, 10));
        drop(secured);
        assert_eq!(fill(&limits, client(1)).len(), 120);
        assert_eq!(limits.take_rejections(), [Rejection::Memory { bytes }]);
        assert_eq!(limits.take_rejections(), []);
    }

    #[test]
    fn clients_behind_one_address_may_fill_nine_tenths_of_the_node() {
        let limits = ConnectionLimits::new(100, usize::MAX, []);
        change(&limits, |it| it.crowded_per_address_max = 6);
        let held = [1, 2, 3].map(|last| fill(&limits, client(last)));
        assert_eq!(held.map(|it| it.len()), [90, 6, 4]);
    }

    #[test]
    fn a_full_node_has_a_few_connections_for_its_operator() {
        let limits = ConnectionLimits::new(100, usize::MAX, [(ip(3), 0)]);
        let _held = fill(&limits, client(1));
        let room =
            |origin| [1, 2, 3].map(|it| fill(&limits, Applicant { origin, ..client(it) }).len());
        assert_eq!(room(Origin::Remote), [0; 3]);
        assert_eq!(room(Origin::SameHost), [0, OPERATOR_CONNECTIONS, 0]);
        assert_eq!(
            room(Origin::ControllerListener),
            [OPERATOR_CONNECTIONS, OPERATOR_CONNECTIONS, 0]
        );
    }

    #[test]
    fn applications_on_the_inter_broker_listener_leave_connections_for_the_nodes_own_host() {
        let limits = ConnectionLimits::new(100, usize::MAX, []);
        let held = [(1, Origin::Remote), (2, Origin::SameHost)].map(|(last, origin)| {
            fill(&limits, Applicant { origin, is_on_inter_broker_listener: true, ..client(last) })
        });
        assert_eq!(held.map(|it| it.len()), [116, 16]);
    }

    #[test]
    fn an_address_at_its_limit_is_rejected_until_one_of_its_connections_closes() {
        let limits = ConnectionLimits::new(10, 2, []);
        let first = limits.admit(client(1)).expect("first");
        let _second = limits.admit(client(1)).expect("second");
        let rejection = Rejection::Address { address: ip(1), limit: 2 };
        assert_eq!(limits.admit(client(1)).expect_err("third"), rejection);
        limits.admit(client(2)).expect("another address has its own count");
        drop(first);
        limits.admit(client(1)).expect("the address is below its limit again");
    }

    #[test]
    fn a_node_at_its_limit_rejects_every_address() {
        let limits = ConnectionLimits::new(2, 2, []);
        let _places =
            [limits.admit(client(1)), limits.admit(client(2))].map(|p| p.expect("admitted"));
        assert_eq!(limits.admit(client(3)).expect_err("full"), Rejection::Node { limit: 2 });
        assert_eq!(limits.open(), 2);
    }

    #[test]
    fn an_override_replaces_the_limit_of_its_address_alone() {
        let limits = ConnectionLimits::new(10, 1, [(ip(1), 0), (ip(2), 2)]);
        assert!(limits.admit(client(1)).is_err());
        let _places =
            [limits.admit(client(2)), limits.admit(client(2))].map(|p| p.expect("admitted"));
        assert!(limits.admit(client(2)).is_err());
    }

    #[test]
    fn changed_limits_apply_to_new_connections_and_close_none() {
        let limits = ConnectionLimits::new(10, 1, []);
        let _first = limits.admit(client(1)).expect("first");
        change(&limits, |it| (it.per_address_max, it.overrides) = (2, [(ip(2), 0)].into()));
        let _second = limits.admit(client(1)).expect("the limit is higher now");
        assert!(limits.admit(client(2)).is_err());
        change(&limits, |it| it.per_node_max = 1);
        assert_eq!(limits.admit(client(1)).expect_err("full"), Rejection::Node { limit: 1 });
        assert_eq!(limits.open(), 2);
    }

    #[test]
    fn the_descriptor_capacity_caps_every_limit() {
        let limits = ConnectionLimits::new(10, 10, []);
        change(&limits, |it| it.descriptors_max = 1);
        let _place = limits.admit(client(1)).expect("first");
        let rejection = Rejection::Descriptors { room: 1 };
        assert_eq!(limits.admit(client(1)).expect_err("second"), rejection);
        change(&limits, |it| it.per_node_max = 20);
        assert_eq!(limits.admit(client(2)).expect_err("still"), rejection);
    }

    #[test]
    fn an_ipv4_address_counts_as_one_also_when_it_is_mapped_into_ipv6() {
        let limits = ConnectionLimits::new(10, 1, []);
        let _place = limits.admit(client(1)).expect("first");
        assert!(
            limits
                .admit(Applicant { address: "::ffff:10.0.0.1".parse().unwrap(), ..client(1) })
                .is_err()
        );
    }

    #[test]
    fn addresses_without_connections_take_no_memory() {
        let limits = ConnectionLimits::with_defaults();
        for last in 0..=255 {
            drop(limits.admit(client(last)));
        }
        assert!(limits.lock().open.by_address.is_empty());
    }

    #[test]
    fn a_user_that_fills_the_shared_memory_leaves_room_for_another() {
        let limits = ConnectionLimits::with_defaults();
        limits.set_shared_memory_capacity(3_200);
        let connect = |uid| {
            let admission = limits.admit(client(1)).unwrap();
            admission.reserve_memory(Some(uid), |_| Some(100)).ok().map(|_| admission)
        };
        let held: Vec<_> = std::iter::from_fn(|| connect(7)).collect();
        assert_eq!(held.len(), 32);
        assert!(connect(8).is_some());
        let largest = limits.shared_memory().bytes.largest_holder("");
        assert_eq!(largest.unwrap(), r#"user "uid 7" (100%)"#);
        drop(held);
        assert!(connect(7).is_some());
    }
}
