//! An X.509 certificate (RFC 5280), decoded with RustCrypto's `der`.
//!
//! Names and identifiers stay encoded. `x509_cert::Certificate` rejects certificates that Java
//! accepts (identifiers under 2.25, long serial numbers, some string types), and it sorts the
//! attributes of a name, which would change principals and takes quadratic time before a login.

use der::asn1::{AnyRef, BitStringRef, OctetStringRef};
use der::{Decode, Encode, Sequence, SliceReader, Tag, TagNumber, Tagged};
use x509_cert::Version;
use x509_cert::time::Time;

use crate::distinguished_name;
use crate::signature::PublicKey;

// The encoded identifiers of extensions, under 2.5.29.
const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const SUBJECT_ALT_NAME: &[u8] = &[0x55, 29, 17];
pub(crate) const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const NAME_CONSTRAINTS: &[u8] = &[0x55, 29, 30];
pub(crate) const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 29, 37];

const DNS_NAME: Tag = Tag::ContextSpecific { constructed: false, number: TagNumber::N2 };
const KEY_CERT_SIGN_BIT: usize = 5;

/// RFC 5280's `Certificate`.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct Signed<'a> {
    pub body: AnyRef<'a>,
    pub algorithm: AnyRef<'a>,
    pub signature: BitStringRef<'a>,
}

/// RFC 5280's `TBSCertificate`. The decoder skips the obsolete fields `[1]` and `[2]`.
#[derive(Clone, Debug, Sequence)]
pub(crate) struct Body<'a> {
    #[asn1(context_specific = "0", default = "Default::default")]
    pub version: Version,
    pub serial_number: AnyRef<'a>,
    pub algorithm: AnyRef<'a>,
    pub issuer: AnyRef<'a>,
    pub validity: AnyRef<'a>,
    pub subject: AnyRef<'a>,
    pub key_info: AnyRef<'a>,
    #[asn1(context_specific = "3", tag_mode = "EXPLICIT", optional = "true")]
    pub extensions: Option<Vec<Extension<'a>>>,
}

#[derive(Clone, Debug, Sequence)]
pub(crate) struct Extension<'a> {
    pub id: AnyRef<'a>,
    #[asn1(default = "Default::default")]
    pub is_critical: bool,
    pub value: OctetStringRef<'a>,
}

#[derive(Sequence)]
struct BasicConstraints {
    #[asn1(default = "Default::default")]
    is_ca: bool,
    path_length_max: Option<u64>,
}

/// A parsed certificate. Parsing verifies nothing.
#[derive(Clone, Debug)]
pub struct Certificate<'a> {
    /// Seconds since the Unix epoch, like `not_after`.
    pub not_before: i64,
    pub not_after: i64,
    /// The subject alternative names.
    pub alternative_names: Vec<AnyRef<'a>>,
    /// Whether it may sign certificates. Version 1 cannot state that, so only a root may.
    pub(crate) is_authority: bool,
    /// Whether it has more than `CA:TRUE` to show that it was issued as an authority.
    pub(crate) has_authority_extension: bool,
    pub(crate) has_name_constraints: bool,
    /// The encoded identifiers of its extended key usages; `None` allows every usage.
    pub(crate) purposes: Option<Vec<&'a [u8]>>,
    pub(crate) key: PublicKey<'a>,
    pub(crate) body: Body<'a>,
    pub(crate) signed: Signed<'a>,
}

impl<'a> Certificate<'a> {
    pub fn parse(encoded: &'a [u8]) -> der::Result<Certificate<'a>> {
        // OpenSSL's TRUSTED CERTIFICATE has more data after the certificate.
        let signed = Signed::decode(&mut SliceReader::new(encoded)?)?;
        let body: Body<'a> = signed.body.decode_as()?;
        let is_version_1 = body.version == Version::V1;
        if body.algorithm != signed.algorithm || is_version_1 && body.extensions.is_some() {
            return Err(Tag::Sequence.value_error());
        }
        let (not_before, not_after) = body.validity.sequence(|times| {
            Ok((unix_seconds(AnyRef::decode(times)?)?, unix_seconds(AnyRef::decode(times)?)?))
        })?;
        let key = body.key_info.sequence(|fields| {
            let algorithm = AnyRef::decode(fields)?.value();
            Ok(PublicKey { algorithm, bits: BitStringRef::decode(fields)?.raw_bytes() })
        })?;
        let constraints = body.extension::<BasicConstraints>(BASIC_CONSTRAINTS)?;
        let usages = body.extension::<BitStringRef<'a>>(KEY_USAGE)?;
        let may_sign = usages.map(|usages| usages.bits().nth(KEY_CERT_SIGN_BIT) == Some(true));
        let has_name_constraints = body.extension::<AnyRef<'a>>(NAME_CONSTRAINTS)?.is_some();
        let purposes = body.extension::<Vec<AnyRef<'a>>>(EXTENDED_KEY_USAGE)?;
        let names = body.extension::<Vec<AnyRef<'a>>>(SUBJECT_ALT_NAME)?;
        let is_ca = constraints.as_ref().is_some_and(|it| it.is_ca);
        Ok(Certificate {
            not_before,
            not_after,
            alternative_names: names.unwrap_or_default(),
            is_authority: is_ca && may_sign != Some(false)
                || is_version_1 && body.issuer == body.subject,
            has_authority_extension: may_sign == Some(true)
                || has_name_constraints
                || constraints.is_some_and(|it| it.path_length_max.is_some()),
            has_name_constraints,
            purposes: purposes.map(|all| all.into_iter().map(AnyRef::value).collect()),
            key,
            body,
            signed,
        })
    }

    /// The subject as Java's `X500Principal.getName` prints it, which is Kafka's principal name.
    pub fn subject(&self) -> der::Result<String> {
        distinguished_name::format(self.body.subject)
    }

    /// Whether the common name stands in for `host`, as it does in Java without DNS names.
    pub(crate) fn has_legacy_host_name(&self, host: &str) -> bool {
        !self.alternative_names.iter().any(|name| name.tag() == DNS_NAME)
            && distinguished_name::common_name(self.body.subject)
                .is_some_and(|name| name.eq_ignore_ascii_case(host))
    }

    /// Whether it names `other` as its issuer, and is not a root.
    pub(crate) fn names_as_issuer(&self, other: &Certificate<'_>) -> bool {
        let issuer = self.body.issuer.value();
        issuer == other.body.subject.value() && issuer != self.body.subject.value()
    }

    pub(crate) fn is_signed_by(&self, key: PublicKey<'_>) -> bool {
        let Signed { body, algorithm, signature } = &self.signed;
        let (Ok(message), Some(signature)) = (body.to_der(), signature.as_bytes()) else {
            return false;
        };
        key.verifies(algorithm.value(), &message, signature)
    }
}

impl<'a> Body<'a> {
    fn extension<T: Decode<'a>>(&self, id: &[u8]) -> der::Result<Option<T>> {
        let found = self.extensions.iter().flatten().find(|extension| extension.id.value() == id);
        found.map(|extension| T::from_der(extension.value.as_bytes())).transpose()
    }
}

/// 0 for a time before 1970, which `der` cannot represent.
fn unix_seconds(time: AnyRef<'_>) -> der::Result<i64> {
    match (time.tag(), time.value()) {
        (Tag::UtcTime, [b'5' | b'6', ..]) => Ok(0),
        (Tag::GeneralizedTime, text) if text < &b"1970"[..] => Ok(0),
        _ => Ok(Time::from_der(&time.to_der()?)?.to_unix_duration().as_secs().cast_signed()),
    }
}
