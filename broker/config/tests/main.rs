//! Integration tests of `config`, in one binary: each further binary costs a link step.

mod kafka_tables;
mod start_up;
