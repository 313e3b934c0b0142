//! The fields of an X.509 certificate (RFC 5280) that rustls does not expose.

use der::{Malformed, Reader, tag};

use crate::distinguished_name;

const KEY_USAGE: &str = "2.5.29.15";
const SUBJECT_ALT_NAME: &str = "2.5.29.17";
const BASIC_CONSTRAINTS: &str = "2.5.29.19";
const NAME_CONSTRAINTS: &str = "2.5.29.30";
const DNS_NAME: u8 = tag::implicit(2);
const KEY_CERT_SIGN: u8 = 0x04;

/// A parsed certificate. Parsing verifies nothing.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    /// Seconds since the Unix epoch, like `not_after`.
    pub not_before: i64,
    pub not_after: i64,
    /// The encoded subject alternative names.
    pub alternative_names: Vec<&'a [u8]>,
    pub(crate) is_version_1: bool,
    /// Whether it may sign certificates. Version 1 cannot state that, so only a root may.
    pub(crate) is_authority: bool,
    pub(crate) has_name_constraints: bool,
    pub(crate) issuer: &'a [u8],
    pub(crate) subject: &'a [u8],
    pub(crate) key_info: &'a [u8],
    pub(crate) key_algorithm: &'a [u8],
    pub(crate) key: &'a [u8],
    pub(crate) signed: &'a [u8],
    pub(crate) signature_algorithm: &'a [u8],
    pub(crate) signature: &'a [u8],
}

impl<'a> Certificate<'a> {
    pub fn parse(encoded: &'a [u8]) -> Result<Certificate<'a>, Malformed> {
        let mut outer = Reader::new(encoded).sequence()?;
        let signed = outer.element(tag::SEQUENCE)?;
        let mut fields = Reader::new(signed.content);
        let is_version_1 = fields.optional_field(0)?.is_none();
        let _serial = fields.bytes(tag::INTEGER)?;
        let signature_algorithm = fields.bytes(tag::SEQUENCE)?;
        let issuer = fields.bytes(tag::SEQUENCE)?;
        let mut validity = fields.sequence()?;
        let subject = fields.bytes(tag::SEQUENCE)?;
        let key_info = fields.element(tag::SEQUENCE)?;
        let mut key = Reader::new(key_info.content);
        if outer.bytes(tag::SEQUENCE)? != signature_algorithm || is_version_1 && !fields.is_empty()
        {
            return Err(Malformed);
        }
        let mut certificate = Certificate {
            not_before: validity.time()?,
            not_after: validity.time()?,
            alternative_names: Vec::new(),
            is_version_1,
            is_authority: is_version_1 && issuer == subject,
            has_name_constraints: false,
            issuer,
            subject,
            key_info: key_info.encoded,
            key_algorithm: key.bytes(tag::SEQUENCE)?,
            key: key.bits()?,
            signed: signed.encoded,
            signature_algorithm,
            signature: outer.bits()?,
        };
        let _unique_ids = (fields.optional(tag::implicit(1))?, fields.optional(tag::implicit(2))?);
        if let Some(mut extensions) = fields.optional_field(3)? {
            certificate.read_extensions(extensions.sequence()?)?;
        }
        Ok(certificate)
    }

    fn read_extensions(&mut self, mut extensions: Reader<'a>) -> Result<(), Malformed> {
        let (mut is_ca, mut may_sign) = (false, true);
        while !extensions.is_empty() {
            let mut extension = extensions.sequence()?;
            let (id, _critical) = (extension.oid()?, extension.optional(tag::BOOLEAN)?);
            let mut value = Reader::new(extension.octets()?);
            match id.as_str() {
                NAME_CONSTRAINTS => self.has_name_constraints = true,
                BASIC_CONSTRAINTS => {
                    let flag = value.sequence()?.optional(tag::BOOLEAN)?;
                    is_ca = flag.is_some_and(|flag| flag.rest().iter().any(|byte| *byte != 0));
                }
                KEY_USAGE => {
                    // The first byte of a bit string counts its unused bits.
                    let usages = value.bytes(tag::BIT_STRING)?;
                    may_sign = usages.get(1).is_some_and(|usages| usages & KEY_CERT_SIGN != 0);
                }
                SUBJECT_ALT_NAME => {
                    let mut names = value.sequence()?;
                    while !names.is_empty() {
                        self.alternative_names.push(names.any()?.encoded);
                    }
                }
                _ => {}
            }
        }
        self.is_authority = is_ca && may_sign;
        Ok(())
    }

    /// The subject as Java's `X500Principal.getName` prints it, which is Kafka's principal name.
    pub fn subject(&self) -> Result<String, Malformed> {
        distinguished_name::format(self.subject)
    }

    /// Whether the common name stands in for `host`, as it does in Java without DNS names.
    pub(crate) fn has_legacy_host_name(&self, host: &str) -> bool {
        !self.alternative_names.iter().any(|name| name.first() == Some(&DNS_NAME))
            && distinguished_name::common_name(self.subject)
                .is_some_and(|name| name.eq_ignore_ascii_case(host))
    }
}
