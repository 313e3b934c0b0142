//! The consumer instances of a node. Each user has a namespace of its own.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::instance::Instance;
use super::settings::Settings;
use super::state::not_found;
use crate::error::{GatewayError, Result};
use crate::gauge::Counted;
use crate::user::User;

/// Instances are counted, not weighed: each may hold a thread while its group rebalances.
const BUDGET_PER_INSTANCE: usize = 48 << 20;
/// Even the smallest memory budget allows this many.
const INSTANCES_LIMIT_MIN: usize = 64;
const INSTANCES_MAX: usize = 256;
const NOUN: &str = "consumer instances";

/// The user, the group and the instance's name.
type Key = (String, String, String);

pub(crate) struct Instances {
    /// One user may have three quarters of them.
    count_max: usize,
    all: Mutex<BTreeMap<Key, Arc<Instance>>>,
}

impl Instances {
    pub fn new(budget_bytes: usize) -> Instances {
        let count_max =
            (budget_bytes / BUDGET_PER_INSTANCE).clamp(INSTANCES_LIMIT_MIN, INSTANCES_MAX);
        Instances { count_max, all: Mutex::default() }
    }

    /// Adds an instance, and starts its background task.
    pub(super) fn create(&self, user: &User, group: &str, settings: Settings) -> Result<()> {
        let key = (user.name().to_owned(), group.to_owned(), settings.name.clone());
        let mut all = self.all();
        if all.get(&key).is_some_and(|it| it.is_alive(&it.owner(&user.gateway))) {
            let message = "Consumer with specified consumer ID already exists in the specified consumer group.";
            return Err(GatewayError::coded(40902, message));
        }
        // An instance that has ended counts until it has left its group, even without its name.
        let count = user.gateway.broker.node().metrics.gateway.consumers.load(Relaxed) as usize;
        if all.keys().filter(|it| it.0 == key.0).count() >= self.count_max - self.count_max / 4 {
            return Err(GatewayError::UserLimit(NOUN));
        }
        if count >= self.count_max {
            return Err(GatewayError::Overloaded(NOUN));
        }
        let counted = Counted::new(&user.gateway, |it| &it.consumers);
        let instance = Arc::new(Instance::new(group, settings, user.caller.clone(), counted));
        all.insert(key.clone(), instance.clone());
        let gateway = user.gateway.clone();
        tokio::task::spawn_local(async move {
            instance.run_maintenance_loop(&gateway).await;
            // If this fails, the group evicts the member after its session timeout.
            let _ = instance.leave(&instance.owner(&gateway)).await;
            let mut all = gateway.consumers.all();
            // A new instance may have taken the name.
            if all.get(&key).is_some_and(|it| Arc::ptr_eq(it, &instance)) {
                all.remove(&key);
            }
        });
        Ok(())
    }

    /// The user's instance of this name, whose idle time begins again.
    pub(super) fn get(&self, user: &User, group: &str, name: &str) -> Result<Arc<Instance>> {
        let key = (user.name().to_owned(), group.to_owned(), name.to_owned());
        let instance = self.all().get(&key).cloned();
        instance.filter(|it| it.renew(user)).ok_or_else(not_found)
    }

    fn all(&self) -> MutexGuard<'_, BTreeMap<Key, Arc<Instance>>> {
        self.all.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
