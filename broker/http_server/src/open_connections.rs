//! The connections of a port, on all its threads: their limit, its warning, and which one gives way.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use context::NodeContext;
use context::pools::PoolUsage;
use tokio::sync::Notify;
use tokio::time::{Instant, sleep};

use crate::Limits;
use crate::activity::{Activity, Stage};

const WARNING_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct OpenConnections {
    limits: Limits,
    table: Mutex<Table>,
    /// Notified by each new connection, so that an idle port needs no timer.
    added: Notify,
}

struct Table {
    next_id: u64,
    all: HashMap<u64, Arc<Activity>>,
    by_thread: Vec<usize>,
    addresses: HashMap<u64, IpAddr>,
    /// The idle connections of the last search with their last progress, the oldest last. A search
    /// for each new connection would make all threads wait for this table.
    idle: Vec<(Instant, u64)>,
}

/// Counts a connection until it is dropped.
pub(crate) struct OpenConnection {
    pub activity: Arc<Activity>,
    /// The thread that is to serve it.
    pub thread: usize,
    id: u64,
    open: Arc<OpenConnections>,
}

impl OpenConnections {
    pub fn new(limits: Limits, threads: usize) -> Arc<OpenConnections> {
        let table = Table {
            next_id: 0,
            all: HashMap::new(),
            by_thread: vec![0; threads],
            addresses: HashMap::new(),
            idle: Vec::new(),
        };
        Arc::new(OpenConnections { limits, table: Mutex::new(table), added: Notify::new() })
    }

    /// Adds a connection that `acceptor` has accepted. `begin` runs before others can evict it.
    ///
    /// Closes one if there is no room, an idle one by preference. Returns `None` if all are too new
    /// for that: clients that connect together would otherwise close each other.
    pub fn add<T>(
        self: &Arc<Self>,
        acceptor: usize,
        address: IpAddr,
        begin: impl FnOnce(&Arc<Activity>) -> T,
    ) -> Option<(OpenConnection, T)> {
        let mut table = self.table();
        if table.all.len() >= self.limits.connections_max {
            let victim = table.next_idle().or_else(|| self.closable(&table))?;
            table.all.remove(&victim)?.close.notify_one();
        }
        let threads = 0..table.by_thread.len();
        let thread = threads.min_by_key(|it| (table.by_thread[*it], *it != acceptor))?;
        let (id, activity) = (table.next_id, Arc::new(Activity::default()));
        activity.renew();
        let begun = begin(&activity);
        table.next_id += 1;
        table.by_thread[thread] += 1;
        table.all.insert(id, activity.clone());
        table.addresses.insert(id, address.to_canonical());
        self.added.notify_one();
        Some((OpenConnection { activity, thread, id, open: self.clone() }, begun))
    }

    /// Warns in health while the port is nearly full.
    pub async fn run_warning_loop(self: Arc<Self>, node: Arc<NodeContext>, port: u16) {
        let name = &format!("connections to HTTP port {port}");
        let remedy = "close unused connections, or spread the clients over more nodes";
        loop {
            let (used, limit) = (self.table().all.len(), self.limits.connections_max);
            let usage = PoolUsage { name, used, limit, remedy };
            usage.report(&node.warnings, || {
                let mut addresses: Vec<_> = self.table().addresses.values().copied().collect();
                addresses.sort_unstable();
                usage.largest("address", addresses.chunk_by(IpAddr::eq).map(|it| (it[0], it.len())))
            });
            if !usage.is_nearly_full() {
                self.added.notified().await;
            }
            sleep(WARNING_INTERVAL).await;
        }
    }

    fn closable(&self, table: &Table) -> Option<u64> {
        let now = Instant::now();
        let ranks = table.all.iter().map(|(id, it)| (it.stage(), it.since(), *id));
        let closable = ranks.filter(|(stage, since, _)| match stage {
            Stage::Idle => true,
            Stage::Transferring => now - *since >= self.limits.transfer_eviction_delay,
            Stage::Handling => now - *since >= self.limits.handling_eviction_delay,
        });
        closable.min().map(|it| it.2)
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    /// The connection that has been idle longest.
    fn next_idle(&mut self) -> Option<u64> {
        let idle_since = |it: &Arc<Activity>| (it.stage() == Stage::Idle).then(|| it.since());
        while let Some((since, id)) = self.idle.pop() {
            if self.all.get(&id).and_then(idle_since) == Some(since) {
                return Some(id);
            }
        }
        self.idle.extend(self.all.iter().filter_map(|(id, it)| Some((idle_since(it)?, *id))));
        self.idle.sort_unstable_by(|a, b| b.cmp(a));
        self.idle.pop().map(|it| it.1)
    }
}

impl Drop for OpenConnection {
    fn drop(&mut self) {
        let mut table = self.open.table();
        table.all.remove(&self.id);
        table.addresses.remove(&self.id);
        table.by_thread[self.thread] -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_connection_goes_to_the_thread_with_the_fewest_and_else_stays_with_its_acceptor() {
        let open = OpenConnections::new(Limits::default(), 3);
        let add = || open.add(1, [127, 0, 0, 1].into(), |_| ()).unwrap().0;
        let mut all: Vec<_> = (0..6).map(|_| add()).collect();
        assert_eq!(all.iter().map(|it| it.thread).collect::<Vec<_>>(), [1, 0, 2, 1, 0, 2]);
        all.pop();
        assert_eq!(add().thread, 2);
    }

    #[test]
    fn one_search_serves_many_evictions_and_spares_connections_that_were_used_since() {
        let open = OpenConnections::new(Limits { connections_max: 5, ..Limits::default() }, 1);
        let add = || open.add(0, [127, 0, 0, 1].into(), |_| ()).unwrap().0;
        let mut all: Vec<_> = (0..6).map(|_| add()).collect();
        all[1].activity.renew();
        let _handling = all[2].activity.enter(Stage::Handling);
        all.push(add());
        assert_eq!(open.table().idle.iter().map(|it| it.1).collect::<Vec<_>>(), [4]);
        all.extend([add(), add()]);
        let is_closed = |id: &u64| !open.table().all.contains_key(id);
        assert_eq!((0..9).filter(is_closed).collect::<Vec<_>>(), [0, 3, 4, 5]);
    }
}
