//! Lets the program that embeds a node take part in its startup, on the metadata shard.

use std::rc::Rc;

use futures_util::future::LocalBoxFuture;

use super::shard::Shard;

/// The points of a startup at which the hook is called, in order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BootStep {
    /// A cluster node accepts peers, and has not looked for them yet.
    PeerPortOpen,
    /// The metadata group runs, and the node is not registered yet.
    MetadataStarted,
    /// The node serves.
    Ready,
}

/// Observes or delays a startup.
pub trait BootHook: Send + Sync {
    /// The startup continues when the future resolves.
    fn reached<'a>(&'a self, step: BootStep, shard: &'a Rc<Shard>) -> LocalBoxFuture<'a, ()>;
}

pub(super) async fn reach(hook: Option<&dyn BootHook>, step: BootStep, shard: &Rc<Shard>) {
    if let Some(hook) = hook {
        hook.reached(step, shard).await;
    }
}
