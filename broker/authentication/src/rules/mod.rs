//! Rules that turn an authenticated name into a principal's name.

mod certificate;
mod java_syntax;
mod kerberos;
mod pattern;

pub use certificate::CertificateRules;
pub use kerberos::KerberosRules;
