//! Removes the invalid parts of a binary request.
//!
//! An invalid field costs the innermost part around it: a log record, a span or a data point, or
//! else a metric, a scope or a resource with all its items. Every other field keeps its bytes.

use super::schema::Message;
use super::split::{Dropped, count_innermost, fields};
use super::{validate, wire};
use crate::error::Result;

/// Returns a valid request. Fails if a fault lies outside of every resource.
pub(super) fn prune(body: &[u8], request: &Message) -> Result<(Vec<u8>, Option<Dropped>)> {
    let mut out = Vec::with_capacity(body.len());
    let dropped = copy_valid(body, request, 1, &mut out)?;
    Ok((out, dropped))
}

fn copy_valid(
    content: &[u8],
    message: &Message,
    depth: usize,
    out: &mut Vec<u8>,
) -> Result<Option<Dropped>> {
    let mut dropped = None;
    for (encoded, part) in fields(content, message) {
        let Some(part) = part else {
            validate::check_message(encoded, message, message, depth)?;
            out.extend_from_slice(encoded);
            continue;
        };
        let (start, mut within) = (out.len(), None);
        let copied = wire::put_nested(out, part.field.number, |out| {
            copy_valid(part.content, part.message, depth + 1, out).map(|it| within = it)
        });
        if let Err(error) = copied {
            out.truncate(start);
            let items = count_innermost(part.content, part.message).max(1);
            within = Some(Dropped { items, error });
        }
        dropped = Dropped::sum(dropped, within);
    }
    Ok(dropped)
}

#[cfg(test)]
mod tests {
    use super::super::messages::LOGS_REQUEST;
    use super::super::wire::{delimited, nested};
    use super::*;

    #[test]
    fn a_fault_costs_the_innermost_part_and_each_item_is_counted_once() {
        let (good, bad) = (nested(&[2, 5, 1], b"good"), nested(&[2, 9], b"short"));
        let scope = delimited(2, &[&good[..], &bad, &delimited(2, b"\xff"), &good].concat());
        let broken_resource = [scope.clone(), delimited(1, b"\xff")].concat();
        let body = [delimited(1, &scope), delimited(1, &broken_resource)].concat();
        let (kept, dropped) = prune(&body, &LOGS_REQUEST).unwrap();
        assert_eq!((kept, dropped.unwrap().items), (nested(&[1, 2], &good.repeat(2)), 6));
        assert!(prune(&body[..body.len() - 1], &LOGS_REQUEST).is_err());
    }
}
