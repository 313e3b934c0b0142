//! The client commands of the binary, as a user runs them.

mod administration;
mod confirmation;
mod diagnostics;
mod filters;
mod general_options;
mod group_seek;
mod link_access;
mod link_reversal;
mod links;
mod precedence;
mod protected_topics;
mod records;
mod saved_files;
mod shell;
mod tab_completion;
mod topic_patterns;
