//! `millrace restore`: loads what a lost cluster has left in its object store into a new cluster.
//!
//! The records are copied, not adopted. The bucket is only read, and the new cluster does not
//! depend on the old one's objects afterwards.

mod advice;
mod broker_configs;
mod command;
mod groups;
mod lost_offsets;
mod origin;
mod plan;
mod selection;
mod settings;
mod source;
mod target;
mod topic_choice;
mod topic_configs;
mod until;
mod verify;

pub(super) use command::{RestoreArgs, run};
