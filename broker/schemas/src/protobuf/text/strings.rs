//! String literals.

/// Reads the literal that `text` starts with. Returns its bytes and its length in `text`.
pub(super) fn read_string(text: &[u8]) -> Result<(Vec<u8>, usize), &'static str> {
    let (mut rest, mut bytes) = (text, Vec::new());
    let quote = rest.split_off_first();
    loop {
        match rest.split_off_first() {
            // Unlike `protoc`, this accepts a zero byte, because Java prints one unescaped.
            None | Some(b'\n') => return Err("expected the end of the string"),
            Some(b'\\') => unescape(&mut rest, &mut bytes).ok_or("invalid escape in a string")?,
            byte if byte == quote => return Ok((bytes, text.len() - rest.len())),
            Some(byte) => bytes.push(*byte),
        }
    }
}

fn unescape(rest: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    if let Some(octal) = digits(rest, 8, 1, 3) {
        out.push(octal as u8);
        return Some(());
    }
    match *rest.split_off_first()? {
        b'x' | b'X' => out.push(digits(rest, 16, 1, 2)? as u8),
        b'u' => push_code_point(digits(rest, 16, 4, 4)?, rest, out)?,
        b'U' => push_code_point(digits(rest, 16, 8, 8)?, rest, out)?,
        byte @ (b'\\' | b'?' | b'\'' | b'"') => out.push(byte),
        // These stand for the control characters 7 to 13.
        letter => out.push(7 + b"abtnvfr".iter().position(|it| *it == letter)? as u8),
    }
    Some(())
}

fn push_code_point(mut code: u32, rest: &mut &[u8], out: &mut Vec<u8>) -> Option<()> {
    if let (0xd800..0xdc00, Some(mut after)) = (code, rest.strip_prefix(b"\\u"))
        && let Some(low @ 0xdc00..0xe000) = digits(&mut after, 16, 4, 4)
    {
        (code, *rest) = (0x10000 + ((code - 0xd800) << 10) + (low - 0xdc00), after);
    }
    match code {
        // `protoc` encodes half of a surrogate pair like a character.
        0xd800..0xe000 => out.extend([0xed, 0x80 | (code >> 6 & 63) as u8, 0x80 | code as u8 & 63]),
        _ => out.extend(char::from_u32(code)?.encode_utf8(&mut [0; 4]).bytes()),
    }
    Some(())
}

fn digits(rest: &mut &[u8], radix: u32, count_min: usize, count_max: usize) -> Option<u32> {
    let found = rest.iter().take(count_max).map_while(|byte| char::from(*byte).to_digit(radix));
    let (count, value) = found.fold((0, 0), |(count, sum), it| (count + 1, sum * radix + it));
    (count >= count_min).then(|| {
        *rest = &rest[count..];
        value
    })
}

/// Valid UTF-8 is not escaped, because Java's parser reads each escaped byte as a character.
pub(in crate::protobuf) fn string_literal(bytes: &[u8]) -> String {
    let mut text = String::from('"');
    for chunk in bytes.utf8_chunks() {
        for c in chunk.valid().chars() {
            match c {
                '"' | '\\' | '\n' | '\t' => text.extend(c.escape_default()),
                _ if c.is_ascii_control() => text += &format!("\\{:03o}", c as u8),
                _ => text.push(c),
            }
        }
        text.extend(chunk.invalid().iter().map(|byte| format!("\\{byte:03o}")));
    }
    text + "\""
}

/// The form that the default of a `bytes` field has in a descriptor.
pub(in crate::protobuf) fn c_escape(bytes: &[u8]) -> String {
    let escaped = bytes.iter().map(|byte| match byte {
        b' '..=b'~' | b'\n' | b'\r' | b'\t' => byte.escape_ascii().to_string(),
        _ => format!("\\{byte:03o}"),
    });
    escaped.collect()
}
