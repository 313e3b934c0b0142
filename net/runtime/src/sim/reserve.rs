//! The simulated world has no pages, so its shards keep no reserve of memory.

/// Does nothing.
pub fn cache_grew(_added_bytes: usize, _cache_bytes: usize) {}

/// Does nothing.
pub fn touch(_bytes: usize) -> impl Future<Output = ()> {
    std::future::ready(())
}

/// Does nothing.
pub fn release(_heap_bytes_max: usize) -> impl Future<Output = ()> {
    std::future::ready(())
}

/// Returns at once.
pub async fn wait_for_slab() {}
