//! Scatter-gather over partitions: one message per shard, with results in request order.

use std::collections::BTreeMap;
use std::rc::Rc;

use context::Sharded;
use futures_util::future::join_all;
use runtime::shards::ShardId;

use crate::shard::ApiShard;

/// Runs `f` once on each shard that has parts, with all its parts. Returns one result per part, in
/// the order given.
pub async fn scatter<P, A, F, Fut>(shard: &Rc<ApiShard>, parts: Vec<(ShardId, P)>, f: F) -> Vec<A>
where
    P: Send + 'static,
    A: Send + 'static,
    F: FnOnce(Rc<ApiShard>, Vec<P>) -> Fut + Clone + Send + 'static,
    Fut: Future<Output = Vec<A>> + 'static,
{
    let count = parts.len();
    let mut by_shard: BTreeMap<ShardId, (Vec<usize>, Vec<P>)> = BTreeMap::new();
    for (at, (to, part)) in parts.into_iter().enumerate() {
        let (places, parts) = by_shard.entry(to).or_default();
        places.push(at);
        parts.push(part);
    }
    let calls = by_shard.into_iter().map(|(to, (places, parts))| {
        let f = f.clone();
        async move { (places, shard.on(to, move |there| f(there, parts)).await) }
    });
    let mut results: Vec<Option<A>> = (0..count).map(|_| None).collect();
    for (places, got) in join_all(calls).await {
        assert_eq!(places.len(), got.len(), "a shard returns a result for every part");
        for (place, result) in places.into_iter().zip(got) {
            results[place] = Some(result);
        }
    }
    results.into_iter().map(|a| a.expect("every part has a result")).collect()
}
