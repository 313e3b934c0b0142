//! Splits a request that exceeds a record's size into several valid requests.
//!
//! A message that does not fit is cut between its parts: resources, scopes, items, and a metric's
//! data points. Its other fields, unknown ones too, are repeated in each piece. Parts keep their
//! order and their bytes.

use telemetry::protobuf::{Value, take_field};

use super::schema::{Field, Kind, Message};
use super::wire;
use crate::error::{GatewayError, Result};

/// How many times its own size a request may take as records. Without a limit, a resource that
/// almost fills a record would be repeated for every item. One that fills half stays below it.
const GROWTH_MAX: usize = 4;

type Emit<'a> = &'a mut dyn FnMut(&[u8]) -> Result<()>;

/// What is invalid, or fits in no record.
#[derive(Debug)]
pub(crate) struct Dropped {
    /// Log records, spans or data points.
    pub items: usize,
    /// About the first of them.
    pub error: GatewayError,
}

impl Dropped {
    pub fn sum(earlier: Option<Dropped>, later: Option<Dropped>) -> Option<Dropped> {
        let add = |sum: Dropped, next: Dropped| Dropped { items: sum.items + next.items, ..sum };
        earlier.into_iter().chain(later).reduce(add)
    }
}

/// Passes `body`, a valid `request`, to `emit` in pieces of at most `bytes_max`, and leaves out what
/// does not fit. Fails if nothing does.
pub(super) fn split(
    body: &[u8],
    request: &Message,
    bytes_max: usize,
    emit: Emit<'_>,
) -> Result<Option<Dropped>> {
    if body.len() <= bytes_max {
        return emit(body).map(|()| None);
    }
    let (mut emitted_bytes, mut dropped) = (0, None);
    split_message(body, request, bytes_max, &mut dropped, &mut |piece| {
        emitted_bytes += piece.len();
        if emitted_bytes > body.len() * GROWTH_MAX {
            return Err(too_large("a resource or scope leaves too little room for its items"));
        }
        emit(piece)
    })?;
    match dropped {
        Some(Dropped { error, .. }) if emitted_bytes == 0 => Err(error),
        dropped => Ok(dropped),
    }
}

fn leave_out(content: &[u8], message: &Message, dropped: &mut Option<Dropped>) {
    let first = || {
        let reason = format!("{} of {} bytes does not fit", message.name, content.len());
        Dropped { items: 0, error: too_large(&reason) }
    };
    dropped.get_or_insert_with(first).items += count_innermost(content, message);
}

pub(super) fn count_innermost(content: &[u8], message: &Message) -> usize {
    if !message.fields.iter().any(|field| field.is_part) {
        return 1;
    }
    let parts = fields(content, message).filter_map(|it| it.1);
    parts.map(|part| count_innermost(part.content, part.message)).sum()
}

fn split_message(
    content: &[u8],
    message: &Message,
    bytes_max: usize,
    dropped: &mut Option<Dropped>,
    emit: Emit<'_>,
) -> Result<()> {
    let (mut bytes, mut parts, mut has_variant) = (Vec::new(), 0, false);
    for (encoded, part) in fields(content, message) {
        match part {
            Some(part) => {
                (parts, has_variant) = (parts + 1, has_variant || !part.field.is_repeated)
            }
            None if bytes.len() + encoded.len() > bytes_max => {
                parts = 0;
                break;
            }
            None => bytes.extend_from_slice(encoded),
        }
    }
    // A later member of a `oneof` replaces an earlier one, but only within one piece.
    if parts == 0 || has_variant && parts > 1 {
        leave_out(content, message, dropped);
        return Ok(());
    }
    let room = bytes_max - bytes.len();
    let mut piece = Piece { repeated_bytes: bytes.len(), bytes, emit };
    for (encoded, part) in fields(content, message) {
        let Some(part) = part else { continue };
        if encoded.len() <= room {
            if piece.bytes.len() + encoded.len() > bytes_max {
                piece.flush()?;
            }
            piece.bytes.extend_from_slice(encoded);
            continue;
        }
        let number = part.field.number;
        let inner_max = room.saturating_sub(wire::header_bytes(number, room));
        split_message(part.content, part.message, inner_max, dropped, &mut |inner| {
            piece.flush()?;
            wire::put_delimited(&mut piece.bytes, number, inner);
            Ok(())
        })?;
    }
    piece.flush()
}

fn too_large(reason: &str) -> GatewayError {
    GatewayError::TooLarge(format!("{reason} in a record; raise max.message.bytes of the topic"))
}

/// The copy of a message that is being filled with parts.
struct Piece<'a> {
    bytes: Vec<u8>,
    /// The start of `bytes`, which every piece has.
    repeated_bytes: usize,
    emit: Emit<'a>,
}

impl Piece<'_> {
    fn flush(&mut self) -> Result<()> {
        if self.bytes.len() > self.repeated_bytes {
            (self.emit)(&self.bytes)?;
            self.bytes.truncate(self.repeated_bytes);
        }
        Ok(())
    }
}

pub(super) struct Part<'a> {
    pub field: &'static Field,
    pub message: &'static Message,
    pub content: &'a [u8],
}

/// The fields of a message, each with its key and length. A malformed rest counts as one.
pub(super) fn fields<'a>(
    mut rest: &'a [u8],
    message: &'a Message,
) -> impl Iterator<Item = (&'a [u8], Option<Part<'a>>)> {
    std::iter::from_fn(move || {
        let before = Some(rest).filter(|it| !it.is_empty())?;
        let Ok((number, value)) = take_field(&mut rest) else {
            rest = &[];
            return Some((before, None));
        };
        let part = match (message.field(number), value) {
            (
                Some(field @ &Field { kind: Kind::Nested(message), is_part: true, .. }),
                Value::Bytes(content),
            ) => Some(Part { field, message, content }),
            _ => None,
        };
        Some((&before[..before.len() - rest.len()], part))
    })
}

#[cfg(test)]
mod tests {
    use super::super::messages::{LOGS_REQUEST, METRIC, METRICS_REQUEST};
    use super::super::validate::count_items;
    use super::super::wire::{delimited, nested};
    use super::*;

    fn pieces(body: &[u8], request: &Message, bytes_max: usize) -> Result<Vec<Vec<u8>>> {
        let mut pieces = Vec::new();
        split(body, request, bytes_max, &mut |piece| {
            pieces.push(piece.to_vec());
            Ok(())
        })?;
        Ok(pieces)
    }

    /// Each innermost part, preceded by the other fields of all messages around it.
    fn leaves(content: &[u8], message: &Message, around: &[u8]) -> Vec<Vec<u8>> {
        let mut own = around.to_vec();
        own.extend(fields(content, message).filter(|it| it.1.is_none()).flat_map(|it| it.0));
        let mut parts: Vec<_> = fields(content, message).filter_map(|it| it.1).collect();
        if parts.is_empty() {
            return vec![own];
        }
        if !parts[0].field.is_repeated {
            parts.drain(..parts.len() - 1);
        }
        parts.iter().flat_map(|part| leaves(part.content, part.message, &own)).collect()
    }

    /// Two resources with two scopes with three sums, whose other fields surround their parts.
    fn metrics() -> Vec<u8> {
        let point = |index: u8| nested(&[1, 7, 1], &vec![index; usize::from(index) * 7 % 23]);
        let metric = |points: u8| {
            let sum: Vec<u8> = (0..points).flat_map(point).chain(*b"\x10\x02\x18\x01").collect();
            delimited(
                2,
                &[delimited(1, &[points]), delimited(7, &sum), delimited(3, b"s")].concat(),
            )
        };
        let scope = |name: &[u8]| {
            delimited(2, &[nested(&[1, 1], name), metric(1), metric(30), metric(4)].concat())
        };
        let resource = |name: &[u8]| {
            let fields =
                [scope(b"a"), nested(&[1, 1, 1], name), scope(b"b"), delimited(77, b"new")];
            delimited(1, &fields.concat())
        };
        [resource(b"x"), resource(b"y")].concat()
    }

    #[test]
    fn at_every_limit_each_data_point_keeps_its_order_metric_scope_and_resource() {
        let body = metrics();
        let expected = leaves(&body, &METRICS_REQUEST, b"");
        assert_eq!(expected.len(), 140);
        for bytes_max in 90..body.len() {
            let pieces = pieces(&body, &METRICS_REQUEST, bytes_max).unwrap();
            let mut found = Vec::new();
            for piece in &pieces {
                assert!(piece.len() <= bytes_max, "{} > {bytes_max}", piece.len());
                assert!(count_items(piece, &METRICS_REQUEST, &METRIC).unwrap() > 0);
                found.extend(leaves(piece, &METRICS_REQUEST, b""));
            }
            assert!(found == expected, "with a limit of {bytes_max}");
        }
        assert_eq!(pieces(&body, &METRICS_REQUEST, body.len()).unwrap(), [body]);
    }

    #[test]
    fn at_lower_limits_each_data_point_is_kept_or_counted_and_keeping_none_is_an_error() {
        let (body, mut partial_successes) = (metrics(), 0);
        for bytes_max in 0..90 {
            let mut kept = 0;
            let result = split(&body, &METRICS_REQUEST, bytes_max, &mut |piece| {
                assert!(piece.len() <= bytes_max);
                kept += leaves(piece, &METRICS_REQUEST, b"").len();
                Ok(())
            });
            match result.map(|dropped| dropped.map_or(0, |it| it.items)) {
                Ok(dropped) => {
                    assert!(kept > 0 && kept + dropped == 140, "{bytes_max}: {kept} + {dropped}");
                    partial_successes += usize::from(dropped > 0);
                }
                Err(error) => assert_eq!((error.code(), kept), (413, 0), "{bytes_max}"),
            }
        }
        assert!(partial_successes > 10, "{partial_successes}");
    }

    #[test]
    fn an_item_that_does_not_fit_is_named() {
        let body = nested(&[1, 2, 2, 3], &[b'a'; 1000]);
        let error = pieces(&body, &LOGS_REQUEST, 1000).unwrap_err().to_string();
        assert!(error.contains("LogRecord of 1003 bytes does not fit"), "{error}");
    }

    #[test]
    fn a_metric_with_two_kinds_of_data_is_not_split() {
        let points = nested(&[1, 7, 1], b"key").repeat(10);
        let body = nested(&[1, 2, 2], &[delimited(5, &points), delimited(7, &points)].concat());
        assert_eq!(pieces(&body, &METRICS_REQUEST, body.len() - 1).unwrap_err().code(), 413);
    }

    #[test]
    fn a_repeated_resource_cannot_multiply_the_request() {
        let with_resource = |bytes: usize| {
            let scope = delimited(2, &delimited(2, b"").repeat(50_000));
            let body = delimited(1, &[nested(&[1, 1, 1], &vec![b'a'; bytes]), scope].concat());
            pieces(&body, &LOGS_REQUEST, 10_000).map(|it| it.len()).map_err(|it| it.to_string())
        };
        assert_eq!(with_resource(5_000), Ok(21));
        assert!(with_resource(9_900).unwrap_err().contains("too little room"));
    }
}
