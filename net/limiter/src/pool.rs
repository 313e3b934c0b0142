//! A limit that clients share, and that stops only the clients that have filled it.
//!
//! Anyone may fill a pool to its limit. Beyond the limit lie three reserves of a 16th each: for a
//! holder whose client id or name holds little, for one of which both do, and for a user that holds
//! little. A client that varies its ids therefore never takes the room of other users. Fixed
//! shares were rejected, because most nodes have one large application, which should get everything.
//!
//! Shared by the shards of a node. Creating and dropping a [`Holding`] takes a lock, as does a check
//! at the limit. A check reserves nothing, so each shard may exceed it by one request.
//!
//! Invariant: an account exists while a holding refers to it, and has the sum of those holdings.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::Holder;

const RESERVE_DIVISOR: usize = 16;
/// A holder may have this multiple of the room that it leaves, so no holder uses up a reserve.
const HELD_PER_FREE_MAX: usize = 4;
/// A holder with this fraction of the limit gets nothing of a reserve.
pub(crate) const LARGE_DIVISOR: usize = 4;
/// A pool keeps this fraction of its limit, whatever other pools hold.
const GUARANTEED_DIVISOR: usize = 4;
/// The memory of an account with its names.
const ACCOUNT_BYTES: usize = 256;

/// What a holder of `held` may add to a pool with one reserve, for a caller that does the counting.
pub fn room_for(held: usize, used: usize, limit: usize) -> usize {
    room_with_reserves(1, held, used, limit)
}

pub(crate) fn with_reserves(reserves: usize, limit: usize) -> usize {
    limit.saturating_add(limit / RESERVE_DIVISOR * reserves)
}

fn room_with_reserves(reserves: usize, held: usize, used: usize, limit: usize) -> usize {
    let free = with_reserves(reserves, limit).saturating_sub(used);
    let part =
        free.saturating_mul(HELD_PER_FREE_MAX).saturating_sub(held) / (HELD_PER_FREE_MAX + 1);
    part.min((limit / LARGE_DIVISOR).saturating_sub(held)).max(limit.saturating_sub(used))
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Scope {
    User,
    ClientId,
    Name,
}

/// A scope, a user, and a pattern within that user.
type Key = (Scope, Arc<str>, Arc<str>);
/// Each account with the number of its holdings.
type Accounts = BTreeMap<Key, (Arc<Account>, usize)>;

fn keys(Holder { user, client_id, name }: Holder) -> [Key; 3] {
    [
        (Scope::User, user.clone(), Arc::default()),
        (Scope::ClientId, user.clone(), client_id),
        (Scope::Name, user, name),
    ]
}

#[derive(Debug)]
struct Account {
    key: Key,
    held: AtomicUsize,
}

#[derive(Default)]
struct Ledger {
    limit: usize,
    /// The part of the limit whose memory other pools have taken.
    ceded: AtomicUsize,
    /// What an account itself takes of the pool.
    account_cost: usize,
    used: AtomicUsize,
    accounts: Mutex<Accounts>,
}

/// A handle to a pool. The default pool has no room.
#[derive(Clone, Default)]
pub struct Pool(Arc<Ledger>);

impl Pool {
    /// A pool of `limit` items.
    pub fn of_items(limit: usize) -> Pool {
        Pool(Arc::new(Ledger { limit, ..Ledger::default() }))
    }

    /// A pool of memory, which also counts its own accounts.
    pub fn of_bytes(limit: usize) -> Pool {
        Pool(Arc::new(Ledger { limit, account_cost: ACCOUNT_BYTES, ..Ledger::default() }))
    }

    pub fn limit(&self) -> usize {
        self.0.limit - self.ceded()
    }

    /// By how much [`Pool::share_memory`] has lowered the limit.
    pub fn ceded(&self) -> usize {
        self.0.ceded.load(Relaxed)
    }

    /// Sets the limit of each pool to what the others leave of `bytes_max`, up to its original limit.
    /// Each comes with the bytes of one of its items. Reserves do not count, or their use would
    /// lower the limits of other pools below what these hold.
    pub fn share_memory(pools: &[(&Pool, usize)], bytes_max: usize) {
        let guaranteed = |pool: &Pool| pool.0.limit / GUARANTEED_DIVISOR;
        let claimed = |&(pool, item_bytes): &(&Pool, usize)| {
            pool.used().clamp(guaranteed(pool), pool.limit()) * item_bytes
        };
        for (at, (pool, item_bytes)) in pools.iter().enumerate() {
            let of_others: usize = pools[..at].iter().chain(&pools[at + 1..]).map(claimed).sum();
            let limit = (bytes_max.saturating_sub(of_others) / item_bytes).max(guaranteed(pool));
            pool.0.ceded.store(pool.0.limit.saturating_sub(limit), Relaxed);
        }
    }

    pub fn used(&self) -> usize {
        self.0.used.load(Relaxed)
    }

    /// Whether `holder` may add `amount`.
    pub fn admits(&self, amount: usize, holder: impl FnOnce() -> Holder) -> bool {
        amount <= self.limit().saturating_sub(self.used()) || amount <= self.room(holder())
    }

    /// The most that `holder` may add.
    pub fn room(&self, holder: Holder) -> usize {
        let accounts = self.accounts();
        let held = |key: Key| accounts.get(&key).map_or(0, |(it, _)| it.held.load(Relaxed));
        // Loaded state has no user. It counts for any user that requests more of the same name.
        let loaded = match holder.user.is_empty() {
            true => 0,
            false => held((Scope::Name, Arc::default(), holder.name.clone())),
        };
        let [user, client_id, name] = keys(holder).map(|key| held(key) + loaded);
        let room = |reserves, held| room_with_reserves(reserves, held, self.used(), self.limit());
        room(1, client_id.min(name)).max(room(2, client_id.max(name))).max(room(3, user))
    }

    /// Counts `amount` for `holder`, whether or not there is room.
    pub fn hold(&self, amount: usize, holder: Holder) -> Holding {
        let mut all = self.accounts();
        let accounts = keys(holder).map(|key| {
            let (account, holdings) = all.entry(key).or_insert_with_key(|key| {
                self.0.used.fetch_add(self.0.account_cost, Relaxed);
                (Arc::new(Account { key: key.clone(), held: AtomicUsize::new(0) }), 0)
            });
            *holdings += 1;
            account.clone()
        });
        drop(all);
        let mut holding = Holding { pool: self.clone(), accounts, amount: 0 };
        holding.resize(amount);
        holding
    }

    /// Makes `holding` count `amount`. It exists while that is not zero, and keeps its first holder.
    pub fn track(
        &self,
        holding: &mut Option<Holding>,
        amount: usize,
        holder: impl FnOnce() -> Holder,
    ) {
        match holding {
            _ if amount == 0 => *holding = None,
            Some(holding) => holding.resize(amount),
            None => *holding = Some(self.hold(amount, holder())),
        }
    }

    /// Describes the user that holds most, with its largest client id and name, each with its part
    /// of the limit. `noun` says what the names are. Visits every account.
    pub fn largest_holder(&self, noun: &str) -> Option<String> {
        let accounts = self.accounts();
        let largest = |scope: Scope, user: Option<&Arc<str>>| {
            let from = accounts.range((scope, user.cloned().unwrap_or_default(), Arc::default())..);
            from.take_while(|(key, _)| key.0 == scope && user.is_none_or(|user| key.1 == *user))
                .map(|(key, (account, _))| (account.held.load(Relaxed), key))
                .max()
        };
        let (of_user, (_, user, _)) = largest(Scope::User, None)?;
        let (of_client, (.., client_id)) = largest(Scope::ClientId, Some(user))?;
        let (of_name, (.., name)) = largest(Scope::Name, Some(user))?;
        let parts =
            [("user", user, of_user), ("client id", client_id, of_client), (noun, name, of_name)];
        let known = parts.into_iter().filter(|(_, text, _)| !text.is_empty());
        let known = known.map(|(noun, text, held)| {
            format!("{noun} {text:?} ({}%)", held * 100 / self.limit().max(1))
        });
        known.reduce(|all, next| format!("{all}, {next}"))
    }

    fn accounts(&self) -> MutexGuard<'_, Accounts> {
        self.0.accounts.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl std::fmt::Debug for Pool {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Pool({} of {})", self.used(), self.limit())
    }
}

/// A part of a pool, which is returned on drop.
#[derive(Debug)]
pub struct Holding {
    pool: Pool,
    accounts: [Arc<Account>; 3],
    amount: usize,
}

impl Holding {
    pub fn amount(&self) -> usize {
        self.amount
    }

    pub fn holder(&self) -> Holder {
        let [(_, user, _), (.., client_id), (.., name)] =
            self.accounts.each_ref().map(|it| &it.key);
        Holder { user: user.clone(), client_id: client_id.clone(), name: name.clone() }
    }

    /// Changes the amount, whether or not there is room.
    pub fn resize(&mut self, amount: usize) {
        let change = amount.wrapping_sub(std::mem::replace(&mut self.amount, amount));
        if change != 0 {
            for sum in self.accounts.iter().map(|it| &it.held).chain([&self.pool.0.used]) {
                sum.fetch_add(change, Relaxed);
            }
        }
    }
}

impl Drop for Holding {
    fn drop(&mut self) {
        self.resize(0);
        let mut all = self.pool.accounts();
        for account in &self.accounts {
            let (_, holdings) = all.get_mut(&account.key).expect("a holding keeps its accounts");
            *holdings -= 1;
            if *holdings == 0 {
                all.remove(&account.key);
                self.pool.0.used.fetch_sub(self.pool.0.account_cost, Relaxed);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Requester;

    fn holder(user: &str, client_id: &str, name: &str) -> Holder {
        Requester { user: user.into(), client_id: client_id.into() }.holder_of(name)
    }

    /// Takes items until one is rejected. `holder` gets a word that no pattern covers.
    fn flood(pool: &Pool, holder: impl Fn(&str) -> Holder) -> Vec<Holding> {
        let word = |n: usize| format!("{n:b}").replace('0', "x").replace('1', "y");
        let holders = (pool.used()..).map(|n| holder(&word(n)));
        holders.take_while(|it| pool.admits(1, || it.clone())).map(|it| pool.hold(1, it)).collect()
    }

    #[test]
    fn a_flood_leaves_room_for_those_that_differ_in_more_than_it_varies() {
        let pool = Pool::of_items(1600);
        let others = [("a", "app", "other"), ("a", "other", "other"), ("b", "app", "job-1")];
        let have_room = || others.map(|it| pool.room(holder(it.0, it.1, it.2)) > 0);
        let plain = flood(&pool, |_| holder("a", "app", "job-1"));
        assert_eq!((plain.len(), have_room()), (1600, [true; 3]));
        let _names = flood(&pool, |word| holder("a", "app", word));
        assert_eq!(have_room(), [false, true, true]);
        let _both = flood(&pool, |word| holder("a", word, word));
        assert_eq!(have_room(), [false, false, true]);
        let _second_user = flood(&pool, |word| holder("c", word, word));
        assert_eq!(have_room(), [false, false, true]);
        let largest = r#"user "a" (112%), client id "app" (106%), group "job-*" (100%)"#;
        assert_eq!(pool.largest_holder("group").unwrap(), largest);
    }

    #[test]
    fn loaded_state_counts_for_the_names_that_are_like_it() {
        let pool = Pool::of_items(1600);
        let _loaded = pool.hold(1600, holder("", "", "job-1"));
        assert_eq!(pool.room(holder("a", "app", "job-2")), 0);
        assert!(pool.admits(100, || holder("a", "app", "billing")));
        assert_eq!(pool.largest_holder("group").unwrap(), r#"group "job-*" (100%)"#);
    }

    #[test]
    fn accounts_take_memory_until_their_last_holding_ends() {
        let pool = Pool::of_bytes(100_000);
        assert!(flood(&pool, |word| holder("a", word, word)).len() < 250);
        assert_eq!((pool.used(), pool.accounts().len()), (0, 0));
    }
}
