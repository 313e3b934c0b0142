//! Integration tests of `sasl`. GSSAPI is tested against MIT Kerberos in the broker's tests.

mod jaas;
mod oauth;
mod passwords;
