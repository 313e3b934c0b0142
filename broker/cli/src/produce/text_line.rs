//! Removes what editors add to the lines of a text file: a byte order mark and carriage returns.

const UTF8_BOM: &[u8] = b"\xef\xbb\xbf";
const UTF16_BOMS: [&[u8]; 2] = [b"\xff\xfe", b"\xfe\xff"];

/// The text of line `number`, counted from 1 and without its line feed, or why it would be misread.
pub fn text_of(mut line: &[u8], number: u64) -> Result<&[u8], String> {
    if number == 1 {
        if UTF16_BOMS.iter().any(|bom| line.starts_with(bom)) {
            return Err(misread("starts with a UTF-16 byte order mark", "save the input as UTF-8"));
        }
        line = line.strip_prefix(UTF8_BOM).unwrap_or(line);
    }
    let Some(text) = line.strip_suffix(b"\r") else { return Ok(line) };
    // A file whose lines end in carriage returns alone arrives as a single line.
    let is_several_lines =
        number == 1 && text.split(|byte| *byte == b'\r').skip(1).any(|rest| !rest.is_empty());
    if is_several_lines {
        return Err(misread("is divided by carriage returns", "end the lines with line feeds"));
    }
    Ok(text)
}

fn misread(fault: &str, remedy: &str) -> String {
    format!("{fault}: {remedy}, or pass --raw to send the bytes unchanged")
}

#[cfg(test)]
mod tests {
    use super::text_of;

    #[test]
    fn a_byte_order_mark_is_removed_from_the_first_line_only() {
        assert_eq!(text_of(b"\xef\xbb\xbfa:b\r", 1).unwrap(), b"a:b");
        assert_eq!(text_of(b"\xef\xbb\xbfa", 2).unwrap(), b"\xef\xbb\xbfa");
    }

    #[test]
    fn only_the_carriage_return_of_the_line_end_is_removed() {
        assert_eq!(text_of(b"a\rb", 1).unwrap(), b"a\rb");
        assert_eq!(text_of(b"a\rb\r", 2).unwrap(), b"a\rb");
        assert_eq!(text_of(b"\r", 1).unwrap(), b"");
    }

    #[test]
    fn input_that_would_be_misread_names_the_remedy() {
        assert!(text_of(b"\xff\xfea\0", 1).unwrap_err().contains("UTF-8"));
        assert!(text_of(b"a\rb\r", 1).unwrap_err().contains("line feeds"));
    }
}
