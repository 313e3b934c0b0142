//! Runs code as a process of a simulated node.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use runtime::shards::Context;
use runtime::sim::NodeHandle;

/// Runs `main`, and cuts the power afterwards. Returns `None` if the node has crashed before.
pub async fn until_power_cut<T: 'static>(
    node: &NodeHandle,
    main: impl AsyncFnOnce(NodeHandle) -> T + 'static,
) -> Option<T> {
    let (main, result) = (Rc::new(Cell::new(Some(main))), Rc::new(Cell::new(None)));
    let (inside, returned) = (node.clone(), result.clone());
    node.start(1, move |_: Context<()>| {
        let (run, returned) = (main.take().expect("one shard")(inside.clone()), returned.clone());
        async move { returned.set(Some(run.await)) }
    });
    node.ended().await;
    node.power_cut();
    runtime::time::sleep(Duration::from_millis(1)).await;
    node.with_disk(|disk| disk.clear_rules());
    result.take()
}
