//! `millrace cluster init`: the files of a secured cluster. The command contacts no host.

mod args;
mod command;
mod folder;
mod host;
mod node_file;
mod overrides;
#[cfg(test)]
mod tests;

pub use args::Args;
pub use command::run;
