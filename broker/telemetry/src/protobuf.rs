//! Reads the fields of a protobuf message in place. Generated decoders would allocate a tree many
//! times the size of a hostile payload.

use encoding::varint;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Malformed;

#[derive(Clone, Copy, Debug)]
pub(crate) enum Value<'a> {
    Varint(u64),
    Fixed64([u8; 8]),
    Bytes(&'a [u8]),
    Fixed32,
}

/// Calls `visit` with the number and value of each field.
pub(crate) fn fields<'a>(
    mut message: &'a [u8],
    mut visit: impl FnMut(u64, Value<'a>) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    while !message.is_empty() {
        let key = varint(&mut message)?;
        let value = match key & 7 {
            0 => Value::Varint(varint(&mut message)?),
            1 => Value::Fixed64(take(&mut message, 8)?.try_into().map_err(|_| Malformed)?),
            2 => {
                let length = varint(&mut message)?;
                Value::Bytes(take(&mut message, length)?)
            }
            5 => take(&mut message, 4).map(|_| Value::Fixed32)?,
            _ => return Err(Malformed),
        };
        visit(key >> 3, value)?;
    }
    Ok(())
}

/// Calls `visit` with each embedded message or string that has this field number.
pub(crate) fn each<'a>(
    message: &'a [u8],
    number: u64,
    mut visit: impl FnMut(&'a [u8]) -> Result<(), Malformed>,
) -> Result<(), Malformed> {
    fields(message, |field, value| match value {
        Value::Bytes(bytes) if field == number => visit(bytes),
        _ => Ok(()),
    })
}

/// The embedded message or string with this field number; empty if it is absent.
pub(crate) fn one(message: &[u8], number: u64) -> Result<&[u8], Malformed> {
    let mut last = &[][..];
    each(message, number, |bytes| {
        last = bytes;
        Ok(())
    })?;
    Ok(last)
}

fn take<'a>(message: &mut &'a [u8], length: u64) -> Result<&'a [u8], Malformed> {
    message.split_off(..usize::try_from(length).map_err(|_| Malformed)?).ok_or(Malformed)
}

fn varint(message: &mut &[u8]) -> Result<u64, Malformed> {
    varint::take(message, varint::read_u64).map_err(|_| Malformed)
}
