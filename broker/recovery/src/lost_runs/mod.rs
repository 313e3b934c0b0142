//! Settles the runs that a start could not read back, if their Raft group finds no leader.
//!
//! A group with a leader needs none of this: the leader resends or replaces the entries.
//! `docs/internals/several-drives.md` has the design.
//!
//! | file | job |
//! |---|---|
//! | `decision.rs` | what follows from the voters' responses, without I/O |
//! | `source.rs` | the peer call, and a voter's response |
//! | `surveyor.rs` | the rounds of a replica that has lost runs |

mod decision;
mod source;
mod surveyor;

pub(crate) use surveyor::RunSurveyor;
