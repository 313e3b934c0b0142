//! TLS and SASL on running nodes.

mod console;
mod kerberos;
mod listeners;
mod oauth;
mod peers;
mod reload;
pub mod site;
mod tokens;
mod trust_stores;
