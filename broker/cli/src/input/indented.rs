//! Joins the lines of an indented JSON object, as `rpk topic consume` and `jq` print it.

use anyhow::{Result, bail, ensure};

use super::lines::LINE_BYTES_MAX;

/// An object begins with a line that is only `{`, and ends with the next line that begins with `}`.
#[derive(Default)]
pub struct IndentedObjects {
    /// The number of the open object's first line, and its text so far.
    open: Option<(u64, Vec<u8>)>,
}

impl IndentedObjects {
    /// Takes the line with this number. Returns a complete object with the number of its first
    /// line, or the line itself if it is outside an indented object.
    pub fn push(&mut self, number: u64, line: Vec<u8>) -> Result<Option<(u64, Vec<u8>)>> {
        let Some((first, text)) = &mut self.open else {
            if line.trim_ascii() != b"{" {
                return Ok(Some((number, line)));
            }
            self.open = Some((number, line));
            return Ok(None);
        };
        ensure!(
            text.len() + line.len() < LINE_BYTES_MAX,
            "line {first} begins an object of more than {LINE_BYTES_MAX} bytes"
        );
        text.push(b' ');
        text.extend_from_slice(&line);
        Ok(self.open.take_if(|_| line.starts_with(b"}")))
    }

    /// Checks that the input did not end within an object.
    pub fn finish(&self) -> Result<()> {
        let Some((first, _)) = &self.open else { return Ok(()) };
        bail!(
            "line {first} begins an object that no line `}}` ends; write one object on each line, \
             as `jq -c` does"
        )
    }
}
