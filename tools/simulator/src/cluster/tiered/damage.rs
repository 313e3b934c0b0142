//! Losses among the objects of one partition.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::cluster::Cluster;

/// The objects of a bucket, by key.
pub type Objects = BTreeMap<String, Bytes>;

/// What is lost besides about half of the indexes, which go missing or get a flipped bit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Damage {
    Nothing,
    Parts,
    Segments,
    OneBit,
}

impl Damage {
    pub const ALL: [Damage; 4] = [Damage::Nothing, Damage::Parts, Damage::Segments, Damage::OneBit];

    /// Damages the objects below the partition's directory `dir`.
    pub fn apply(self, cluster: &Cluster, objects: &mut Objects, dir: &str) {
        let prefix = format!("{dir}/");
        let keys = objects
            .keys()
            .filter(|key| key.starts_with(&prefix) && !key.contains(".kept/"))
            .cloned();
        let (indexes, parts): (Vec<_>, Vec<_>) = keys.partition(|key| key.ends_with("/index"));
        for index in &indexes {
            match cluster.below(4) {
                0 => drop(objects.remove(index)),
                1 => flip_a_bit(cluster, objects, index),
                _ => {}
            }
        }
        match self {
            Damage::Nothing => {}
            Damage::Parts => {
                objects.retain(|key, _| parts.binary_search(key).is_err() || cluster.below(5) > 0);
            }
            Damage::Segments => {
                for segment in indexes.iter().filter(|_| cluster.below(5) == 0) {
                    objects.retain(|key, _| !key.starts_with(segment.trim_end_matches("index")));
                }
            }
            Damage::OneBit => {
                cluster.pick(&parts).into_iter().for_each(|it| flip_a_bit(cluster, objects, it));
            }
        }
    }
}

fn flip_a_bit(cluster: &Cluster, objects: &mut Objects, key: &str) {
    let mut bytes = objects[key].to_vec();
    // The marker of omitted records has only a name.
    if bytes.is_empty() {
        return;
    }
    let at = cluster.below(bytes.len() as u64) as usize;
    bytes[at] ^= 1 << cluster.below(8);
    objects.insert(key.to_owned(), bytes.into());
}
