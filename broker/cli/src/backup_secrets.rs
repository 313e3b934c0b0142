//! What `millrace backup` says about the users and secret configs in the store.

use std::collections::{BTreeMap, BTreeSet};

use client::{Client, ClientError, RemoteStore, StoredSecrets};
use config::SECRETS_KEY;

use crate::position;

/// Nodes that are asked to read the store; each may wait for it.
pub(crate) const ASKED_MAX: usize = 3;

/// The state for JSON, and a sentence. `keys` has the fingerprint of each node's key.
pub(crate) fn describe(
    client: &mut Client,
    keys: &BTreeMap<i32, Option<String>>,
) -> Result<(&'static str, String), ClientError> {
    let mut nodes = Vec::from_iter(keys);
    // Only a node with a key can compare the secrets.
    nodes.sort_by_key(|(_, key)| key.is_none());
    let mut stored = None;
    for (node, _) in nodes.into_iter().take(ASKED_MAX) {
        stored = match RemoteStore::of(client).secrets(*node) {
            Err(error) if error.is_transient() => None,
            read => read?,
        };
        if stored.is_some() {
            break;
        }
    }
    Ok(verdict(stored, keys))
}

fn verdict(
    stored: Option<StoredSecrets>,
    keys: &BTreeMap<i32, Option<String>>,
) -> (&'static str, String) {
    const SECRETS: &str = "users and secret configs";
    let keys = BTreeSet::from_iter(keys.values().map(Option::as_deref));
    let lacks_key = keys.contains(&None);
    match stored {
        Some(StoredSecrets::Stale(written_ms)) => {
            let remedy = match lacks_key {
                true => format!("set {SECRETS_KEY} on every node"),
                false => "`millrace backup now` updates them".to_owned(),
            };
            let time = position::show(written_ms);
            ("stale", format!("the {SECRETS} in the store are stale, as of {time}; {remedy}"))
        }
        _ if keys.len() > 1 => (
            "inconsistent",
            format!("the nodes differ in {SECRETS_KEY}, so a restore may lack {SECRETS}"),
        ),
        Some(StoredSecrets::OtherKey) => (
            "inconsistent",
            format!("the {SECRETS} in the store are not encrypted with the nodes' {SECRETS_KEY}"),
        ),
        Some(StoredSecrets::Current) => {
            ("encrypted", format!("the store has the {SECRETS}, encrypted with {SECRETS_KEY}"))
        }
        Some(StoredSecrets::Absent) if lacks_key => {
            ("omitted", format!("{SECRETS} are not uploaded; {SECRETS_KEY} is not set"))
        }
        Some(StoredSecrets::Absent) => {
            ("omitted", format!("{SECRETS_KEY} is set, but the store has no {SECRETS}"))
        }
        _ => ("unknown", format!("the {SECRETS} in the store could not be checked")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_count_as_encrypted_only_if_the_store_has_them_under_the_key_of_all_nodes() {
        use StoredSecrets::{Absent, Current, OtherKey, Stale};
        let states = |other: Option<&str>| {
            let keys = BTreeMap::from([(1, Some("a".to_owned())), (2, other.map(str::to_owned))]);
            [Some(Current), Some(Absent), Some(Stale(0)), Some(OtherKey), None]
                .map(|stored| verdict(stored, &keys).0)
                .join(" ")
        };
        assert_eq!(states(Some("a")), "encrypted omitted stale inconsistent unknown");
        for other in [None, Some("b")] {
            assert_eq!(states(other), "inconsistent inconsistent stale inconsistent inconsistent");
        }
    }
}
