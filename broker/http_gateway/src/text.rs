//! The text of a request's body, for every route that reads JSON.

use std::borrow::Cow;
use std::cell::Cell;

use crate::error::{GatewayError, Result};

/// Checks that `body` is UTF-8, and drops a byte order mark.
pub(crate) fn of_body(body: &[u8]) -> Result<&str> {
    let body = http_server::without_byte_order_mark(body);
    std::str::from_utf8(body).map_err(|error| {
        let mut lines = body[..error.valid_up_to()].rsplit(|it| *it == b'\n');
        let (column, number) = (1 + lines.next().map_or(0, <[u8]>::len), 1 + lines.count());
        GatewayError::Invalid(format!("line {number}: the text is not UTF-8 at column {column}"))
    })
}

/// A body in which a question mark stands for each byte that is not UTF-8, so that a parser can find
/// its items. No item with such a byte may be stored.
pub(crate) struct LooseText<'a> {
    body: &'a [u8],
    text: Cow<'a, str>,
    /// The replaced bytes that [`LooseText::check`] has found.
    found: Cell<usize>,
}

impl<'a> LooseText<'a> {
    pub fn of(body: &'a [u8]) -> LooseText<'a> {
        let body = http_server::without_byte_order_mark(body);
        let replace = |_| {
            let mut text = String::with_capacity(body.len());
            for chunk in body.utf8_chunks() {
                text.push_str(chunk.valid());
                text.extend(chunk.invalid().iter().map(|_| '?'));
            }
            Cow::Owned(text)
        };
        let text = std::str::from_utf8(body).map_or_else(replace, Cow::Borrowed);
        LooseText { body, text, found: Cell::new(0) }
    }

    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Fails if `item`, a slice of this text, has a replaced byte.
    pub fn check(&self, item: &str) -> Result<()> {
        let replaced = self.replaced_in(item);
        self.found.set(self.found.get() + replaced);
        match replaced {
            0 => Ok(()),
            _ => Err(GatewayError::invalid("the text is not UTF-8")),
        }
    }

    /// Fails for a replaced byte outside of the items that were checked since the last call.
    pub fn check_rest(&self) -> Result<()> {
        match self.found.take() == self.replaced_in(&self.text) {
            true => Ok(()),
            false => Err(GatewayError::invalid("the text around the records is not UTF-8")),
        }
    }

    fn replaced_in(&self, item: &str) -> usize {
        let Cow::Owned(text) = &self.text else { return 0 };
        let original = &self.body[item.as_ptr().addr() - text.as_ptr().addr()..];
        item.bytes().zip(original).filter(|(byte, original)| byte != *original).count()
    }
}
