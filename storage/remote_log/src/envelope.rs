//! The frame around every object that is not record data: magic, version, checksum and a postcard
//! body.

use bytes::Bytes;
use serde::Serialize;
use serde::de::DeserializeOwned;

const MAGIC: &[u8; 4] = b"MRTS";
const VERSION: u32 = 1;
const HEADER_BYTES: usize = 12;

/// An object is not what was written.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum CorruptObject {
    /// The bytes do not match their CRC-32C.
    #[error("checksum mismatch")]
    Checksum,
    /// The object is too short, or of another kind.
    #[error("malformed content")]
    Malformed,
    /// A later release wrote it.
    #[error("unknown format version {0}")]
    Version(u32),
    /// A valid index that belongs to another segment.
    #[error("the index of another segment")]
    Misplaced,
}

/// Encodes an index or a catalog.
pub fn encode_object(body: &impl Serialize) -> Bytes {
    let mut bytes = [*MAGIC, VERSION.to_le_bytes(), [0; 4]].concat();
    postcard::to_extend(body, &mut bytes).expect("objects have serializable types");
    let crc = record::crc32c(&bytes[HEADER_BYTES..]);
    bytes[8..HEADER_BYTES].copy_from_slice(&crc.to_le_bytes());
    bytes.into()
}

/// The inverse of [`encode_object`].
pub fn decode_object<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, CorruptObject> {
    let (header, body) = bytes.split_at_checked(HEADER_BYTES).ok_or(CorruptObject::Malformed)?;
    let (words, _) = header.as_chunks::<4>();
    match u32::from_le_bytes(words[1]) {
        _ if words[0] != *MAGIC => Err(CorruptObject::Malformed),
        VERSION if u32::from_le_bytes(words[2]) == record::crc32c(body) => {
            postcard::from_bytes(body).map_err(|_| CorruptObject::Malformed)
        }
        VERSION => Err(CorruptObject::Checksum),
        other => Err(CorruptObject::Version(other)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let bytes = encode_object(&(7u64, "text"));
        assert_eq!(decode_object(&bytes), Ok((7u64, "text".to_owned())));
        for bit in 0..bytes.len() * 8 {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_object::<(u64, String)>(&flipped).is_err(), "bit {bit}");
            assert!(decode_object::<(u64, String)>(&bytes[..bit / 8]).is_err(), "bit {bit}");
        }
    }
}
