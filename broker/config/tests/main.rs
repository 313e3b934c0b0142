//! Integration tests of `config`, in one binary: each further binary costs a link step.

mod advice;
mod files;
mod kafka_tables;
mod kafka_verdicts;
mod key_formats;
mod providers;
mod start_up;
