//! `millrace restore`: loads what a lost cluster has left in its object store into a new cluster.
//!
//! The records are copied, not adopted. The bucket is only read, and the new cluster does not
//! depend on the old one's objects afterwards.

mod command;
mod groups;
mod lost_offsets;
mod origin;
mod selection;
mod settings;
mod source;
mod until;
mod verify;

pub(super) use command::{RestoreArgs, run};
