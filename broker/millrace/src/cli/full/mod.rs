//! What the cargo feature `full` adds: the console, the HTTP gateway, the schema registry, the
//! object store and the client commands. `plain` has the same interface for a build without it.

mod commands;
mod manual;
mod object_store;
mod restore;
mod services;
mod web;

pub(super) use commands::{AFTER_HELP, Command, parse, run};
pub(super) use object_store::check as check_config;
pub(super) use services::{check_data, dev_properties, start};
pub(super) use web::{address_line, attach, check as check_ports};
