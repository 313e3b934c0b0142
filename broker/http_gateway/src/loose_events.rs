//! Cuts a body of JSON events into items, even if some of them are not JSON.
//!
//! Valid JSON is cut as a parser would. A broken event ends where its brackets close, or else with
//! its line and the indented lines after it. The work is linear in the size of the body.

use serde::de::IgnoredAny;
use serde_json::Deserializer;

/// The values of a body and the elements of its outermost arrays. The caller validates each.
#[derive(Default)]
pub(crate) struct LooseEvents<'a> {
    body: &'a [u8],
    at: usize,
    /// Of the current line.
    indent: usize,
    is_in_array: bool,
    expects_element: bool,
    /// The parser has read this far in vain, and is not started before it again.
    failed_to: usize,
    /// The end of the last line that has proved to hold only values.
    valid_to: usize,
}

impl<'a> LooseEvents<'a> {
    pub fn of(body: &'a [u8]) -> LooseEvents<'a> {
        LooseEvents { body, indent: indent_of(body), ..LooseEvents::default() }
    }

    /// Moves to the next item, and returns the body from there.
    fn skip_separators(&mut self) -> Option<&'a [u8]> {
        loop {
            let rest = &self.body[self.at..];
            match *rest.first()? {
                b'\n' => self.indent = indent_of(&rest[1..]),
                b',' if self.is_in_array => self.expects_element = true,
                b']' if self.is_in_array => {
                    (self.is_in_array, self.expects_element) = (false, false);
                }
                b'[' if !self.expects_element => {
                    let has_objects = rest[1..].trim_ascii_start().starts_with(b"{");
                    if !has_objects && self.parse_unless_prose().is_none() {
                        return Some(rest);
                    }
                    (self.is_in_array, self.expects_element) = (true, true);
                }
                byte if byte.is_ascii_whitespace() => {}
                _ => return Some(rest),
            }
            self.at += 1;
        }
    }

    /// The length of the value that starts here.
    fn parse(&mut self) -> Option<usize> {
        if self.at < self.failed_to {
            return None;
        }

        let rest = &self.body[self.at..];
        let mut values = Deserializer::from_slice(rest).into_iter::<IgnoredAny>();
        let Err(error) = values.next()? else { return Some(values.byte_offset()) };
        let read = rest.split_inclusive(|it| *it == b'\n').take(error.line().saturating_sub(1));
        self.failed_to = self.at + read.map(<[u8]>::len).sum::<usize>();
        None
    }

    /// Like [`LooseEvents::parse`], but not for the start of a line such as `404 not found`.
    fn parse_unless_prose(&mut self) -> Option<usize> {
        let length = self.parse()?;
        let end = self.at + length;
        if end > self.valid_to {
            let line = self.body[end..].split(|it| *it == b'\n').next()?;
            let mut values = Deserializer::from_slice(line).into_iter::<IgnoredAny>();
            if values.find_map(Result::err).is_some_and(|error| !error.is_eof()) {
                self.failed_to = end;
                return None;
            }
            self.valid_to = end + line.len();
        }
        Some(length)
    }

    /// The length of an object or an element. The error is where its lines end, if that is earlier.
    fn balance(&self, rest: &[u8]) -> Result<usize, usize> {
        let (mut depth, mut is_in_string, mut is_escaped) = (0usize, false, false);
        for (at, byte) in rest.iter().enumerate() {
            match byte {
                b'\n' if self.ends_lines(rest, at) => return Err(at),
                b'\n' => (is_in_string, is_escaped) = (false, false),
                _ if is_escaped => is_escaped = false,
                b'"' => is_in_string = !is_in_string,
                _ if is_in_string => is_escaped = *byte == b'\\',
                b',' | b']' if depth == 0 => return Ok(at),
                b'}' | b']' if depth <= 1 => return Ok(at + 1),
                b'}' | b']' => depth -= 1,
                b'{' | b'[' => depth += 1,
                _ => {}
            }
        }
        Err(rest.len())
    }

    /// Whether there is a line break `at`, and the next line does not continue the current item.
    fn ends_lines(&self, rest: &[u8], at: usize) -> bool {
        let Some(line) = rest[at..].strip_prefix(b"\n") else { return false };
        let indent = indent_of(line);
        indent <= self.indent && line.get(indent) != Some(&b'}')
    }
}

impl<'a> Iterator for LooseEvents<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let rest = self.skip_separators()?;
        let length = if std::mem::take(&mut self.expects_element) || rest[0] == b'{' {
            // A shorter value is a fragment, and its rest would be scanned again.
            self.balance(rest).unwrap_or_else(|lines_end| self.parse().unwrap_or(0).max(lines_end))
        } else {
            let value = self.parse_unless_prose();
            let lines_end = || (0..rest.len()).find(|at| self.ends_lines(rest, *at));
            value.or_else(lines_end).unwrap_or(rest.len())
        };
        assert!(length > 0, "the item at byte {} is empty", self.at);
        self.at += length;
        Some(rest[..length].trim_ascii_end())
    }
}

fn indent_of(line: &[u8]) -> usize {
    line.iter().take_while(|it| matches!(it, b' ' | b'\t')).count()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn items(body: &str) -> Vec<&str> {
        LooseEvents::of(body.as_bytes()).map(|it| std::str::from_utf8(it).unwrap()).collect()
    }

    #[test]
    fn valid_json_is_cut_as_by_a_parser() {
        let body = "1 \"a\" {\"a\":\n{\"b\":\"}\\\"\"}\n}{}[]\n[2 ,[3],\"],\"\n,{}][{},4\n]null";
        let object = "{\"a\":\n{\"b\":\"}\\\"\"}\n}";
        let expected = ["1", "\"a\"", object, "{}", "2", "[3]", "\"],\"", "{}", "{}", "4", "null"];
        assert_eq!(items(body), expected);
    }

    #[test]
    fn a_bad_line_takes_no_neighbour_with_it_and_leaves_no_fragment() {
        for bad in [
            "{\"a\":\"cut",
            "{\"a\":",
            "{\"a\":[{},",
            "404 not found",
            "[12] started",
            "[INFO] {}",
            "Traceback:\n  1\n  {}",
            "{\n  \"a\": \"cut,\n  \"b\": {}\n}",
        ] {
            assert_eq!(items(&format!("{{}}\n{bad}\r\n{{}}\n{bad}")), ["{}", bad, "{}", bad]);
        }
    }

    #[test]
    fn a_bad_event_within_a_line_ends_with_its_brackets() {
        for body in ["[{},{\"a\":NaN},{}]", "{}{\"a\":NaN}{}", "[\n {},\n {\"a\":NaN},\n {}"] {
            assert_eq!(items(body), ["{}", "{\"a\":NaN}", "{}"]);
        }
    }

    #[test]
    fn an_element_that_never_closes_is_one_item_even_if_it_starts_with_a_value() {
        let bad = "1[{},".repeat(1000);
        assert_eq!(items(&format!("[{{}},{bad}\n{{}}")), ["{}", &bad, "{}"]);
    }

    #[test]
    fn lines_that_never_close_are_parsed_once() {
        let body = "{\"a\":\n".repeat(1000);
        let mut events = LooseEvents::of(body.as_bytes());
        events.next();
        assert_eq!((events.failed_to, events.count()), (body.len(), 999));
    }
}
