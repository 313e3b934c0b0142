//! The console's JSON API on running nodes. Logins are in `security/console.rs`.

mod cluster;
mod guards;
mod records;
