//! Writes Protobuf fields.

use encoding::varint;

use super::schema::WireType;

pub(super) fn put_varint(out: &mut Vec<u8>, value: u64) {
    varint::write_u64(value, |byte| out.push(byte));
}

pub(super) fn put_key(out: &mut Vec<u8>, number: u64, wire_type: WireType) {
    put_varint(out, (number << 3) | wire_type as u64);
}

/// Appends a string, bytes or an embedded message.
pub(super) fn put_delimited(out: &mut Vec<u8>, number: u64, content: &[u8]) {
    put_key(out, number, WireType::Delimited);
    put_varint(out, content.len() as u64);
    out.extend_from_slice(content);
}

/// The size of the key and the length that [`put_delimited`] writes.
pub(super) fn header_bytes(number: u64, content_bytes: usize) -> usize {
    varint::len_u64(number << 3) + varint::len_u64(content_bytes as u64)
}

/// Like [`put_delimited`], for content whose length is known only after `write` has appended it.
pub(super) fn put_nested<E>(
    out: &mut Vec<u8>,
    number: u64,
    write: impl FnOnce(&mut Vec<u8>) -> Result<(), E>,
) -> Result<(), E> {
    put_key(out, number, WireType::Delimited);
    // Most lengths take one byte; a longer one shifts the content.
    let mut at = out.len();
    out.push(0);
    write(out)?;
    let (start, end) = (at + 1, out.len());
    let length = (end - start) as u64;
    let shift = varint::len_u64(length) - 1;
    if shift > 0 {
        out.resize(end + shift, 0);
        out.copy_within(start..end, start + shift);
    }
    varint::write_u64(length, |byte| {
        out[at] = byte;
        at += 1;
    });
    Ok(())
}

/// An encoded field.
pub(super) fn delimited(number: u64, content: &[u8]) -> Vec<u8> {
    let mut out = Vec::new();
    put_delimited(&mut out, number, content);
    out
}

/// `content` inside embedded messages with these field numbers, the outermost first.
#[cfg(test)]
pub(super) fn nested(path: &[u64], content: &[u8]) -> Vec<u8> {
    path.iter().rev().fold(content.to_vec(), |inner, number| delimited(*number, &inner))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_length_that_is_written_afterwards_has_its_shortest_form() {
        for bytes in [0, 1, 127, 128, 16_383, 16_384] {
            let content: Vec<u8> = (0..bytes).map(|index| index as u8).collect();
            let mut out = vec![7];
            let write = |out: &mut Vec<u8>| std::io::Write::write_all(out, &content);
            put_nested(&mut out, 16, write).unwrap();
            assert_eq!(out[1..], delimited(16, &content));
            assert_eq!(out.len(), 1 + header_bytes(16, bytes) + bytes);
        }
    }
}
