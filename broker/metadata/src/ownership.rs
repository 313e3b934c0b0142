//! Which history of the cluster owns its directory in the object store. Pure.
//!
//! A backup or a clone has the cluster's id and directory, so neither tells it from the original.
//! The owner therefore keeps drawing random claims. Each is committed to the metadata log first, and
//! then added to the directory. A history whose metadata lacks the directory's newest claim has
//! missed something, or has forked.
//!
//! Invariant: a claim has a higher generation than those that it replaces.

use std::fmt;

use serde::{Deserialize, Serialize};

/// One claim to the directory. Its name in the store is its `Display` form.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Claim {
    /// Grows with every claim.
    pub generation: u64,
    /// A random number, which distinguishes the claims of two histories with one generation.
    pub token: u64,
}

impl Claim {
    /// The inverse of `to_string`; `None` for any other text.
    pub fn parse(name: &str) -> Option<Claim> {
        let (generation, token) = name.split_once('-')?;
        let token = u64::from_str_radix(token, 16).ok()?;
        let claim = Claim { generation: generation.parse().ok()?, token };
        (claim.to_string() == name).then_some(claim)
    }

    /// The claims of the highest generation in a listing, sorted. There are several if two histories
    /// have renewed at the same time.
    pub fn newest(names: &[String]) -> Vec<Claim> {
        let mut claims: Vec<_> = names.iter().filter_map(|name| Claim::parse(name)).collect();
        claims.sort_unstable();
        let highest = claims.last().map(|claim| claim.generation);
        claims.retain(|claim| Some(claim.generation) == highest);
        claims
    }
}

impl fmt::Display for Claim {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:020}-{:016x}", self.generation, self.token)
    }
}

/// This history's latest claim.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ownership {
    /// It may not have reached the store yet.
    pub claim: Claim,
    /// The directory's newest claims when this one was drawn.
    pub replaces: Vec<Claim>,
    /// How often the cluster has accepted a store that may lack objects or have unknown ones. Every
    /// change makes the leaders compare their partitions with the store.
    pub confirmations: u64,
}

/// How the directory's newest claims relate to a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// The directory has the latest claim of this history.
    Owner,
    /// The latest claim is committed, and the directory still has what it replaces.
    Renewing,
    /// The directory has no claim: it is new, was written before format version 7, or was emptied.
    Unclaimed,
    /// The directory has gone back in time.
    StoreIsOlder,
    /// Another history has claimed the directory.
    Superseded,
}

impl Standing {
    /// The standing of a history with `ownership` in a directory with the `newest` claims.
    pub fn of(ownership: Option<&Ownership>, newest: &[Claim]) -> Standing {
        match (ownership, newest) {
            (Some(own), _) if own.replaces == newest => Standing::Renewing,
            (_, []) => Standing::Unclaimed,
            (Some(own), [only]) if own.claim == *only => Standing::Owner,
            (Some(own), [first, ..]) if first.generation + 1 < own.claim.generation => {
                Standing::StoreIsOlder
            }
            _ => Standing::Superseded,
        }
    }

    /// Whether the history may write and delete in the directory.
    pub fn permits_changes(self) -> bool {
        match self {
            Standing::Owner | Standing::Renewing | Standing::Unclaimed => true,
            Standing::StoreIsOlder | Standing::Superseded => false,
        }
    }
}

impl Ownership {
    /// The successor of `previous` in a directory with the `newest` claims.
    pub fn after(previous: Option<&Ownership>, newest: Vec<Claim>, token: u64) -> Ownership {
        let known = newest.iter().chain(previous.map(|it| &it.claim));
        let generation = known.map(|claim| claim.generation).max().unwrap_or(0).saturating_add(1);
        let confirmations = previous.map_or(0, |it| it.confirmations);
        Ownership { claim: Claim { generation, token }, replaces: newest, confirmations }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn renewed(previous: &Ownership, token: u64) -> Ownership {
        Ownership::after(Some(previous), vec![previous.claim], token)
    }

    fn standing(of: &Ownership, directory: &[&Ownership]) -> Standing {
        let names: Vec<_> = directory.iter().map(|it| it.claim.to_string()).collect();
        Standing::of(Some(of), &Claim::newest(&names))
    }

    #[test]
    fn a_claim_has_the_name_of_version_7() {
        let (claim, name) =
            (Claim { generation: 12, token: 255 }, "00000000000000000012-00000000000000ff");
        assert_eq!((claim.to_string().as_str(), Claim::parse(name)), (name, Some(claim)));
        assert_eq!([Claim::parse("12-ff"), Claim::parse("starting-ff")], [None; 2]);
    }

    #[test]
    fn a_backup_is_superseded_and_a_late_write_of_an_old_claim_changes_nothing() {
        let first = Ownership::after(None, Vec::new(), 1);
        let second = renewed(&first, 2);
        let third = renewed(&second, 3);
        assert_eq!(standing(&third, &[&second]), Standing::Renewing);
        assert_eq!(standing(&third, &[&third, &first]), Standing::Owner);
        assert_eq!(standing(&second, &[&second, &third]), Standing::Superseded);
        assert_eq!(Standing::of(None, &[first.claim]), Standing::Superseded);
        assert_eq!(standing(&third, &[&first]), Standing::StoreIsOlder);
        assert_eq!(standing(&third, &[]), Standing::Unclaimed);
    }

    #[test]
    fn forks_that_renew_at_once_both_stop_until_one_takes_over() {
        let common = Ownership::after(None, Vec::new(), 1);
        let (one, other) = (renewed(&common, 2), renewed(&common, 3));
        assert_eq!(standing(&other, &[&common, &one]), Standing::Superseded);
        for fork in [&one, &other] {
            assert_eq!(standing(fork, &[&other, &one]), Standing::Superseded);
        }
        assert_eq!(standing(&renewed(&other, 5), &[&one]), Standing::Superseded);
        let takeover = Ownership::after(Some(&other), vec![one.claim, other.claim], 4);
        assert_eq!(standing(&takeover, &[&other, &one]), Standing::Renewing);
        assert_eq!(standing(&takeover, &[&other, &one, &takeover]), Standing::Owner);
        assert_eq!(standing(&one, &[&other, &one, &takeover]), Standing::Superseded);
    }
}
