//! MIT keytab files, format version 2.

use super::encryption::Key;
use super::messages::Principal;

/// Why a keytab is unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKeytab {
    #[error("the content is not a keytab")]
    Malformed,
    #[error("the keytab has no AES key for the principal {0}")]
    NoKey(String),
}

/// The AES keys of one service principal, in every key version.
pub struct Keytab(pub(super) Vec<(Principal, Key)>);

impl Keytab {
    /// Reads the keys of `principal`, which may omit the realm. `*` selects all principals.
    pub fn parse(bytes: &[u8], principal: &str) -> Result<Keytab, InvalidKeytab> {
        let mut keys = entries(bytes).ok_or(InvalidKeytab::Malformed)?;
        keys.retain(|(name, _)| {
            principal == "*" || principal == name.to_string() || principal == name.parts.join("/")
        });
        if keys.is_empty() {
            Err(InvalidKeytab::NoKey(principal.to_owned()))
        } else {
            Ok(Keytab(keys))
        }
    }

    /// The realm of the service.
    pub fn realm(&self) -> &str {
        &self.0[0].0.realm
    }
}

fn entries(bytes: &[u8]) -> Option<Vec<(Principal, Key)>> {
    let (mut input, mut keys) = (bytes.strip_prefix(&[5, 2])?, Vec::new());
    while let Some((size, rest)) = input.split_first_chunk() {
        let size = i32::from_be_bytes(*size);
        let mut entry;
        (entry, input) = rest.split_at_checked(size.unsigned_abs() as usize)?;
        // A negative size marks a deleted entry.
        if size <= 0 {
            continue;
        }
        let (count, realm) = (number(&mut entry)?, text(&mut entry)?);
        let parts = (0..count).map(|_| text(&mut entry)).collect::<Option<_>>()?;
        let _name_type_timestamp_and_version = entry.split_off(..9)?;
        let key = Key::new(number(&mut entry)?.into(), sized(&mut entry)?);
        keys.extend(key.map(|key| (Principal { parts, realm }, key)));
    }
    Some(keys)
}

fn number(input: &mut &[u8]) -> Option<u16> {
    Some(u16::from_be_bytes(input.split_off(..2)?.try_into().ok()?))
}

fn sized<'a>(input: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = number(input)?;
    input.split_off(..usize::from(length))
}

fn text(input: &mut &[u8]) -> Option<String> {
    String::from_utf8(sized(input)?.to_vec()).ok()
}
