//! The invariants of all Raft groups on all nodes, checked at every step of every replica.
//!
//! - **election safety**: a group has at most one leader per term, elected by a majority in that
//!   term;
//! - **log matching**: an entry with a given index and term is identical everywhere and follows the
//!   same entry, so logs that agree at an entry agree before it, including recovered logs. Only a
//!   run may be recovered as a metadata barrier, once its partition has left the group, or as a
//!   stub with its batch headers ([`super::stubs`]);
//! - **leader completeness**: a leader has every entry that was committed in an earlier term;
//! - **state machine safety**: no two replicas commit different entries at one index;
//! - **monotonic commit**: a replica's commit index never decreases while it runs;
//! - **votes**: a replica casts one vote per term, and remembers it after a restart;
//! - **durability**: a replica loses entries that it acknowledged only if its WAL was corrupted;
//! - **valid messages**: no replica receives a message that a correct replica would not send.

use super::stubs::RunHeaders;
use raft_group::observer::{Elected, Observer};
use raft_group::{RaftGroupId, ReplicaId, Term};
use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// The size of a metadata barrier.
const BARRIER_BYTES: usize = 8;

type Place = (RaftGroupId, ReplicaId);

/// The violations found so far.
pub type Found = Rc<RefCell<Vec<String>>>;

#[derive(Default)]
struct GroupSeen {
    leaders: BTreeMap<Term, ReplicaId>,
    /// The replicas that voted for a candidate in a term.
    voters: BTreeMap<(Term, ReplicaId), BTreeSet<ReplicaId>>,
    /// For each index and term: the hash of the payload and the term of the previous entry.
    entries: BTreeMap<(u64, Term), (u64, Option<Term>)>,
    /// The entries that are runs of batches.
    runs: BTreeMap<(u64, Term), RunHeaders>,
    /// The runs that have become stubs on some replica.
    stubs: BTreeSet<(u64, Term)>,
    committed: BTreeMap<u64, Term>,
    /// The highest index that was first known as committed in a term.
    reached: BTreeMap<Term, u64>,
}

/// A Raft observer that checks the invariants listed at the top of this file.
pub struct Rules {
    groups: BTreeMap<RaftGroupId, GroupSeen>,
    /// The last vote of each replica.
    votes: BTreeMap<Place, (Term, ReplicaId)>,
    /// The last entry of each log.
    last: BTreeMap<Place, (u64, Term)>,
    /// The first entry of each dropped tail, until the log has that index again.
    dropped: BTreeMap<Place, (u64, Term)>,
    found: Found,
    elections: Rc<RefCell<u64>>,
    hooks: Hooks,
}

/// Callbacks into the run, for injecting faults at specific Raft events.
pub struct Hooks {
    /// Called for every vote that is sent.
    pub vote: Box<dyn Fn(ReplicaId)>,
    /// Called when an entry overwrites another one.
    pub replaced: Box<dyn Fn(ReplicaId)>,
    /// Returns whether the run has corrupted the last write of this replica's WAL.
    pub may_lose_entries: Box<dyn Fn(ReplicaId) -> bool>,
    /// Called when a run is lost or settled.
    pub run: Box<dyn Fn(RunEvent<'_>)>,
}

/// What has happened to a run.
pub enum RunEvent<'a> {
    /// Its first stub, with the other replicas whose logs reach the entry.
    Stub(&'a RunHeaders, Vec<ReplicaId>),
    /// A coverage mark.
    Other(&'static str),
}

impl Rules {
    pub fn new(found: Found, elections: Rc<RefCell<u64>>, hooks: Hooks) -> Rules {
        let (groups, votes, last) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        Rules { groups, votes, last, dropped: BTreeMap::new(), found, elections, hooks }
    }

    fn violated(&self, (group, replica): Place, what: &str) {
        // The first few show what went wrong; later ones follow from them.
        if self.found.borrow().len() < 5 {
            let text = format!("raft group {group}, replica {replica}: {what}");
            self.found.borrow_mut().push(text);
        }
    }

    /// Whether `payload` is a barrier or a stub that may stand for the run at `entry`.
    fn replaces_run(&mut self, at: Place, entry: (u64, Term), payload: &[u8]) -> bool {
        let seen = self.groups.entry(at.0).or_default();
        let Some(run) = seen.runs.get(&entry) else { return false };
        if payload.len() == BARRIER_BYTES {
            self.mark("a run became a metadata barrier");
            return true;
        }
        let is_stub = RunHeaders::of_stub(payload).as_ref() == Some(run);
        if is_stub && seen.stubs.insert(entry) {
            let is_committed = seen.committed.get(&entry.0) == Some(&entry.1);
            let holders = self.last.iter().filter(|(other, last)| {
                let has_entry = last.1 == entry.1 || is_committed && last.1 > entry.1;
                other.0 == at.0 && other.1 != at.1 && last.0 >= entry.0 && has_entry
            });
            (self.hooks.run)(RunEvent::Stub(run, holders.map(|(other, _)| other.1).collect()));
        }
        is_stub
    }

    fn mark(&self, what: &'static str) {
        (self.hooks.run)(RunEvent::Other(what));
    }

    fn seen(&mut self, group: RaftGroupId) -> &mut GroupSeen {
        self.groups.entry(group).or_default()
    }
}

impl Observer for Rules {
    fn appended(&mut self, at: Place, entry: (u64, Term), previous: Option<Term>, payload: &[u8]) {
        let hash = hash(payload);
        let known = *self.seen(at.0).entries.entry(entry).or_insert((hash, previous));
        let (index, term) = entry;
        if self.last.insert(at, entry).is_some_and(|last| last.0 >= index) {
            (self.hooks.replaced)(at.1);
        }
        match self.dropped.remove(&at).map(|lost| lost == entry) {
            Some(true) if known.0 == hash => self.mark("a lost run was restored"),
            Some(false) => self.mark("a lost run was replaced, or passed by a snapshot"),
            Some(true) | None => {}
        }
        if known.0 == hash {
            self.seen(at.0).runs.extend(RunHeaders::of_run(payload).map(|run| (entry, run)));
        } else if !self.replaces_run(at, entry, payload) {
            self.violated(at, &format!("entry {index} of term {term} differs between replicas"));
        }
        if previous.is_some() && known.1.is_some() && previous != known.1 {
            let text = format!("entry {index} of term {term} has a different predecessor");
            self.violated(at, &text);
        }
    }

    fn committed(&mut self, at: Place, (index, term): (u64, Term), current: Term) {
        let seen = self.seen(at.0);
        match seen.committed.get(&index) {
            None => {
                seen.committed.insert(index, term);
                let reached = seen.reached.entry(current).or_default();
                *reached = index.max(*reached);
            }
            Some(known) if *known != term => {
                let text = format!("entry {index} committed with term {term}, elsewhere {known}");
                self.violated(at, &text);
            }
            Some(_) => {}
        }
    }

    fn elected(&mut self, at: Place, term: Term, with: &Elected<'_>) {
        let (start, last) = with.log;
        *self.elections.borrow_mut() += 1;
        let seen = self.seen(at.0);
        let leader = *seen.leaders.entry(term).or_insert(at.1);
        let before = seen.reached.range(..term).map(|(_, index)| *index).max().unwrap_or(0);
        let wanted = seen.committed.get(&before).copied();
        let given = seen.voters.get(&(term, at.1));
        let has_voted =
            |voter| voter == at.1 || given.is_some_and(|voters| voters.contains(&voter));
        let is_elected = with.membership.has_majority(has_voted);
        if !is_elected {
            self.violated(at, &format!("leads in term {term}, and no majority voted for it"));
        }
        if leader != at.1 {
            self.violated(at, &format!("leads in term {term}, as {leader} does"));
        }
        if before > last {
            let text = format!("leads in term {term} up to {last}, but {before} was committed");
            self.violated(at, &text);
        } else if before > start && (with.term_at)(before) != wanted {
            let text = format!("leads in term {term} without the committed entry {before}");
            self.violated(at, &text);
        }
    }

    fn commit_went_back(&mut self, at: Place, from: u64, to: u64) {
        self.violated(at, &format!("the commit index went back from {from} to {to}"));
    }

    fn voted(&mut self, at: Place, term: Term, candidate: ReplicaId) {
        match self.votes.insert(at, (term, candidate)) {
            Some((before, other)) if before == term && other != candidate => {
                self.violated(at, &format!("votes in term {term} for {candidate} and for {other}"));
            }
            Some((before, _)) if before > term => {
                self.violated(at, &format!("votes in term {term} after it did in {before}"));
            }
            _ => {}
        }
        self.seen(at.0).voters.entry((term, candidate)).or_default().insert(at.1);
        (self.hooks.vote)(at.1);
    }

    fn started(&mut self, at: Place, term: Term, vote: Option<ReplicaId>) {
        self.last.remove(&at);
        self.dropped.remove(&at);
        let Some(&(before, candidate)) = self.votes.get(&at) else { return };
        if term < before || (term == before && vote != Some(candidate)) {
            let text = format!(
                "starts in term {term} with vote {vote:?}, but voted for {candidate} in {before}"
            );
            self.violated(at, &text);
        }
    }

    fn dropped(&mut self, at: Place, entry: (u64, Term)) {
        self.dropped.insert(at, entry);
        match self.seen(at.0).committed.get(&entry.0) == Some(&entry.1) {
            true => self.mark("a replica started without a committed run"),
            false => self.mark("a replica started without an uncommitted run"),
        }
    }

    fn lost_entries(&mut self, at: Place, index: u64) {
        if !(self.hooks.may_lose_entries)(at.1) {
            self.violated(at, &format!("lost entries up to {index} that it had acknowledged"));
        }
    }

    fn rejected(&mut self, at: Place, reason: &'static str) {
        self.violated(at, &format!("a message was rejected: {reason}"));
    }
}

fn hash(bytes: &[u8]) -> u64 {
    let mut hash = 0xcbf2_9ce4_8422_2325 ^ bytes.len() as u64;
    for chunk in bytes.chunks(8) {
        let mut word = [0; 8];
        word[..chunk.len()].copy_from_slice(chunk);
        hash = (hash ^ u64::from_le_bytes(word)).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        hash ^= hash >> 31;
    }
    hash
}

#[cfg(test)]
mod tests {
    use super::*;
    use raft_group::Membership;

    fn no_hooks() -> Hooks {
        Hooks {
            vote: Box::new(|_| ()),
            replaced: Box::new(|_| ()),
            may_lose_entries: Box::new(|_| false),
            run: Box::new(|_| ()),
        }
    }

    #[test]
    fn a_leader_without_a_majority_in_its_term_is_detected() {
        let found = Found::default();
        let mut rules = Rules::new(found.clone(), Rc::default(), no_hooks());
        let membership = Membership::of_voters([2, 3, 4].map(ReplicaId));
        let with = Elected { log: (0, 0), term_at: &|_| None, membership: &membership };
        let at = |replica| (RaftGroupId(1), ReplicaId(replica));
        rules.voted(at(3), Term(1), ReplicaId(2));
        rules.elected(at(2), Term(1), &with);
        assert_eq!(*found.borrow(), [""; 0]);
        rules.voted(at(4), Term(2), ReplicaId(3));
        rules.elected(at(2), Term(2), &with);
        assert_eq!(found.borrow().len(), 1, "{:?}", found.borrow());
    }

    #[test]
    fn an_entry_with_a_different_predecessor_is_detected() {
        let found = Found::default();
        let mut rules = Rules::new(found.clone(), Rc::default(), no_hooks());
        let at = |replica| (RaftGroupId(1), ReplicaId(replica));
        rules.appended(at(2), (5, Term(1)), Some(Term(1)), b"old");
        rules.appended(at(2), (6, Term(1)), Some(Term(1)), b"tail");
        rules.appended(at(2), (5, Term(2)), Some(Term(1)), b"new");
        assert_eq!(*found.borrow(), [""; 0]);
        rules.appended(at(2), (6, Term(1)), Some(Term(2)), b"tail");
        assert_eq!(found.borrow().len(), 1);
    }

    #[test]
    fn a_stub_with_other_headers_than_its_run_is_detected() {
        let found = Found::default();
        let mut rules = Rules::new(found.clone(), Rc::default(), no_hooks());
        let mut append = |replica, parts: &[&[u8]]| {
            let at = (RaftGroupId(1), ReplicaId(replica));
            rules.appended(at, (5, Term(1)), None, &parts.concat());
            found.borrow().len()
        };
        let [batch, other] = [b"one", b"two"].map(|value| {
            let mut batch = record::BatchBuilder::new();
            batch.push(0, None, Some(value), &[]).unwrap();
            batch.finish().unwrap().to_vec()
        });
        assert_eq!(append(2, &[&[3], &[0; 27], &batch]), 0);
        assert_eq!(append(3, &[b"\x03\0t-0", &[0; 32], &batch[..61]]), 0);
        assert_eq!(append(4, &[b"\x03\0t-0", &[0; 32], &other[..61]]), 1);
        assert_eq!(append(4, &[b"\x03\0t-0", &[1; 32], &batch[..61]]), 2);
    }

    #[test]
    fn a_vote_that_was_forgotten_or_cast_twice_is_detected() {
        let found = Found::default();
        let mut rules = Rules::new(found.clone(), Rc::default(), no_hooks());
        let (at, candidate) = ((RaftGroupId(1), ReplicaId(2)), ReplicaId(4));
        rules.voted(at, Term(3), candidate);
        rules.voted(at, Term(3), candidate);
        rules.started(at, Term(3), Some(candidate));
        rules.started(at, Term(5), None);
        assert_eq!(*found.borrow(), [""; 0]);
        rules.started(at, Term(3), None);
        rules.started(at, Term(2), Some(candidate));
        rules.voted(at, Term(3), at.1);
        rules.voted(at, Term(2), candidate);
        assert_eq!(found.borrow().len(), 4);
    }
}
