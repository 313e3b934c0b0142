//! What only consumer groups have: regular expressions, and members of the classic protocol.

pub(crate) mod classic_member;
mod embedded;
pub(super) mod migration;
pub(super) mod regex;
