//! TLS and SASL on running nodes.

mod kerberos;
mod listeners;
mod oauth;
mod peers;
mod reload;
mod site;
mod tokens;
