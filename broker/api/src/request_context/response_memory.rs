//! Charges a response before it is built. `crate::response_memory` has the rules.

use std::rc::Rc;

use context::{MemoryBudget, MemoryShare};
use server::MemoryPermit;

use super::RequestContext;
use crate::fetch::response_budget::unsent_delay;
use crate::response_memory::{CHARGED_BYTES_MIN, Class, ResponsePermits, results_bytes};
use crate::table::APIS;

impl RequestContext {
    /// The node's memory budget.
    pub fn memory(&self) -> &MemoryBudget {
        &self.shard.node.memory
    }

    /// Waits for the memory of the results of a decoded request with `elements` array elements.
    /// They may repeat all of its `body_bytes`.
    pub(crate) async fn reserve_results(
        &mut self,
        elements: usize,
        body_bytes: usize,
        permit: &mut MemoryPermit,
    ) {
        let permits = Rc::<ResponsePermits>::default();
        self.response_permits = Some(permits.clone());
        let api = APIS[self.row].key;
        let (class, results) = (Class::of(api), results_bytes(api, elements));
        let bytes = results + body_bytes;
        if bytes < CHARGED_BYTES_MIN {
            return;
        }
        match self.shard.response_memory.pool(class, bytes) {
            Some(pool) => {
                let taken = pool.acquire(bytes).await;
                let counted = self.memory().reserve(MemoryShare::Listings, bytes);
                permits.pooled.set(Some((taken, counted)));
            }
            None => permit.grow(results),
        }
        if class.waits_for_unsent_responses() {
            self.wait_for_unsent_responses().await;
        }
    }

    /// Waits while the shard's unsent responses leave no room for a large one.
    pub async fn wait_for_unsent_responses(&self) {
        if let Some(delay) = unsent_delay(&self.shard) {
            delay.await;
        }
    }

    /// Waits until the shard may build another response of this API whose size follows stored
    /// state. Further calls for the same request return at once.
    pub async fn reserve_listing(&self) {
        let permits = self.response_permits.as_ref().expect("the request was decoded");
        if !permits.is_listing.replace(true) {
            permits.listing.set(Some(self.shard.response_memory.listing_slot(self.row).await));
            self.wait_for_unsent_responses().await;
        }
    }
}
