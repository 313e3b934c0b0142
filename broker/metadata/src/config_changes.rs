//! Applies changes of dynamic configs to an image, and resolves the configs that depend on them.

use std::collections::BTreeMap;
use std::sync::Arc;

use config::TopicOverrides;

use crate::image::{Image, ImageError, Topic};
use crate::record::{ConfigChange, ConfigResource};
use crate::stored_configs::apply_changes;

pub(crate) fn apply(
    image: &mut Image,
    resource: &ConfigResource,
    changes: &[ConfigChange],
) -> Result<(), ImageError> {
    if let ConfigResource::Topic(id) = resource {
        let old = image.known(*id)?.clone();
        let mut overrides = old.overrides.as_map().clone();
        apply_changes(&mut overrides, changes);
        let overrides = TopicOverrides::from_stored(overrides);
        let config = image.topics.resolve(&overrides);
        image.topics.insert(Topic { overrides, config, ..(*old).clone() });
        return Ok(());
    }
    image.configs.alter(resource, changes);
    if let ConfigResource::Broker(_) = resource {
        apply_broker_layers(image);
    }
    Ok(())
}

/// Puts the dynamic broker configs of the cluster and of this node over the file's.
fn apply_broker_layers(image: &mut Image) {
    let none = BTreeMap::new();
    let layer = |node| image.configs.get(&ConfigResource::Broker(node)).unwrap_or(&none);
    let mut defaults = (**image.defaults()).clone();
    let rejected = defaults.set_dynamic(layer(None), layer(Some(image.node)));
    if !rejected.is_empty() {
        tracing::warn!("ignoring stored broker configs with invalid values: {rejected:?}");
    }
    // Changes to other nodes' configs leave these as they are.
    if defaults != **image.defaults() {
        image.topics.set_defaults(Arc::new(defaults));
    }
}
