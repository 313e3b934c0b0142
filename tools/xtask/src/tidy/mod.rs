//! `cargo xtask tidy`: checks the repository conventions that can be checked automatically.
//!
//! Each check covers one rule and returns its findings as messages with a location; it passes if
//! there are none. Unchecked rules erode, so new rules are added here as code.

mod behaviours;
mod built;
mod command_lines;
mod config_keys;
mod dependencies;
mod documents;
mod files;
mod format;
mod layers;
mod links;
mod markdown;
mod names;
mod proofs;
mod run;
mod sizes;
mod tree;
mod types;
mod unused;

pub use layers::{LAYERS, Layer};
pub use links::{INDEXES, resolve};
pub use markdown::{GENERATED, Page};
pub use run::{Args, run};
pub use tree::Tree;
