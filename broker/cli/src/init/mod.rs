//! `millrace cluster init`: the files of a secured cluster. The command contacts no host.

mod admin_files;
mod args;
mod command;
mod folder;
mod host;
mod node_file;
mod overrides;
mod report;
#[cfg(test)]
mod tests;

pub use args::Args;
pub use command::run;
