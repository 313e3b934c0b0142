//! The metadata image that is installed on a shard, and the settings that follow from it.
//!
//! Lives on: every shard. Only the replica layer's installer changes them.

use std::cell::{Ref, RefCell};
use std::rc::{Rc, Weak};
use std::sync::Arc;
use std::time::Duration;

use config::NodeConfig;
use metadata::{Image, ImageDelta, TopicId};
use runtime::sync::Notify;
use runtime::time::{Instant, timeout};

use crate::ShardContext;

/// A service that follows the metadata.
pub trait ImageSubscriber {
    /// Called in subscription order, after the partitions and Raft groups of the new image exist
    /// and before the entries that waited for it are applied. A shard may skip images. This runs
    /// on every shard for every leader change, so it must cost no more than the delta.
    fn image_installed(self: Rc<Self>, delta: &ImageDelta<'_>);
}

/// A shard's view of the metadata. Cheap to clone.
#[derive(Clone)]
pub struct Images(Rc<Installed>);

struct Installed {
    image: RefCell<Arc<Image>>,
    /// The node config, including dynamic changes.
    settings: RefCell<Rc<NodeConfig>>,
    installed: Notify,
    subscribers: RefCell<Vec<Weak<dyn ImageSubscriber>>>,
}

impl Images {
    /// Starts with an empty image.
    ///
    /// # Panics
    /// If shard 0 has not opened the data directory.
    pub fn new(shard: &ShardContext) -> Images {
        let node = &shard.node;
        let defaults = Arc::new(node.config.values.clone());
        let image =
            Image::empty(&shard.data.identity.cluster_id, node.node_id(), shard.count, defaults);
        Images(Rc::new(Installed {
            image: RefCell::new(Arc::new(image)),
            settings: RefCell::new(Rc::new(node.config.clone())),
            installed: Notify::new(),
            subscribers: RefCell::default(),
        }))
    }

    /// The image currently installed on this shard.
    pub fn current(&self) -> Arc<Image> {
        self.0.image.borrow().clone()
    }

    /// Like [`Images::current`], without touching the reference count that all shards share.
    #[inline]
    pub fn borrow(&self) -> Ref<'_, Arc<Image>> {
        self.0.image.borrow()
    }

    /// The current settings. Static ones are also in `node.config`.
    pub fn settings(&self) -> Rc<NodeConfig> {
        self.0.settings.borrow().clone()
    }

    /// Waits until this shard installs another image.
    pub async fn next(&self) {
        self.0.installed.notified().await;
    }

    /// Waits until this shard has the metadata up to `index`.
    pub async fn wait_index(&self, index: u64) {
        while self.current().index < index {
            self.next().await;
        }
    }

    /// Waits until no leader is in doubt, for a fraction of a second at most.
    pub async fn wait_leaders_confirmed(&self) {
        loop {
            let changed = self.0.installed.notified();
            let Some(left) = self.current().suspicion_wait_left(Instant::now()) else { return };
            let _ = timeout(left, changed).await;
        }
    }

    /// Waits, up to the timeout, until this shard knows the leader of every partition of these
    /// topics, so that a topic reported as created is usable. Groups created with the topic must
    /// hold an election first.
    pub async fn leaders_known(&self, topics: &[TopicId], time_limit: Duration) {
        let known = async {
            loop {
                let changed = self.0.installed.notified();
                if topics.iter().all(|id| self.current().has_leaders(*id)) {
                    return;
                }
                changed.await;
            }
        };
        let _ = timeout(time_limit, known).await;
    }

    /// Adds a subscriber to new images, after those that were added before.
    pub fn subscribe(&self, subscriber: &Rc<impl ImageSubscriber + 'static>) {
        let subscriber = Rc::downgrade(subscriber);
        self.0.subscribers.borrow_mut().push(subscriber);
    }

    /// For the installer: makes `image` the current one, and returns the previous one.
    pub fn replace(&self, image: Arc<Image>) -> Arc<Image> {
        self.0.image.replace(image)
    }

    /// For the installer: changes the settings, and returns the previous ones.
    pub fn replace_settings(&self, settings: NodeConfig) -> Rc<NodeConfig> {
        self.0.settings.replace(Rc::new(settings))
    }

    /// For the installer: calls the subscribers.
    pub fn notify_subscribers(&self, delta: &ImageDelta<'_>) {
        for subscriber in self.0.subscribers.borrow().iter().filter_map(Weak::upgrade) {
            subscriber.image_installed(delta);
        }
    }

    /// For the installer: wakes the tasks that wait for an image.
    pub fn wake_waiters(&self) {
        self.0.installed.notify_waiters();
    }
}
