//! The client commands without the broker: `cargo run -p cli --example millrace-client -- topic
//! list`.

use clap::Parser;

#[derive(Parser)]
struct Program {
    #[command(subcommand)]
    command: cli::Command,
}

fn main() {
    let (program, errors) = cli::parse::<Program>(std::env::args_os());
    std::process::exit(cli::run(program.command, errors));
}
