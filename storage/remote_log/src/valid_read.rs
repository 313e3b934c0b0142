//! Tells an object that is corrupt in the store from one that the network has corrupted.

use std::cell::RefCell;

use bytes::Bytes;

use crate::store::StoreError;

/// A corrupt object has lasting consequences, and two reads of a small one may get the same flipped
/// bit by chance.
const READS_MAX: usize = 3;

/// Reads until `decode` accepts the bytes. `None` if the object is missing, or if all reads return
/// the same invalid bytes.
pub async fn read_until_valid<T, F: Future<Output = Result<Bytes, StoreError>>>(
    key: &str,
    read: impl Fn() -> F,
    decode: impl Fn(Bytes) -> Option<T>,
) -> Result<Option<T>, StoreError> {
    let mut first_invalid = None;
    let mut are_all_equal = true;
    for _ in 0..READS_MAX {
        let bytes = match read().await {
            Err(StoreError::NotFound) => return Ok(None),
            read => read?,
        };
        if let Some(decoded) = decode(bytes.clone()) {
            return Ok(Some(decoded));
        }

        let first = first_invalid.get_or_insert_with(|| bytes.clone());
        are_all_equal &= *first == bytes;
    }

    match are_all_equal {
        true => Ok(None),
        false => Err(StoreError::Failed(format!("two reads of {key} returned different bytes"))),
    }
}

/// A `decode` of [`read_until_valid`] for an object without a checksum. All reads must return the
/// same bytes.
pub(crate) fn once_all_agree() -> impl Fn(Bytes) -> Option<Bytes> {
    let responses = RefCell::new(Vec::new());
    move |bytes: Bytes| {
        let mut responses = responses.borrow_mut();
        responses.push(bytes.clone());

        let agreeing = responses.iter().filter(|it| **it == bytes).count();
        (agreeing == READS_MAX).then_some(bytes)
    }
}

/// For what no checksum covers, such as the end of an upload without an index. Fails unless all
/// reads of the objects below `dir` give the same result.
pub async fn read_repeatedly<T: PartialEq>(
    dir: &str,
    read: impl AsyncFn() -> Result<T, StoreError>,
) -> Result<T, StoreError> {
    let first = read().await?;
    for _ in 1..READS_MAX {
        if read().await? != first {
            return Err(StoreError::Failed(format!("two reads of {dir} differ")));
        }
    }
    Ok(first)
}

#[cfg(test)]
mod tests {
    use std::cell::RefCell;

    use futures_util::FutureExt;

    use super::*;

    fn outcome_of(responses: &[&'static str]) -> Result<Option<()>, StoreError> {
        let responses = RefCell::new(responses.iter());
        let read = || std::future::ready(Ok(Bytes::from(*responses.borrow_mut().next().unwrap())));
        let decode = |bytes: Bytes| (bytes == "valid").then_some(());
        read_until_valid("key", read, decode).now_or_never().unwrap()
    }

    #[test]
    fn an_object_is_corrupt_only_if_three_reads_return_the_same_invalid_bytes() {
        assert!(matches!(outcome_of(&["valid"]), Ok(Some(()))));
        assert!(matches!(outcome_of(&["walid", "walid", "valid"]), Ok(Some(()))));
        assert!(matches!(outcome_of(&["walid", "walid", "walid"]), Ok(None)));
        assert!(outcome_of(&["walid", "vblid", "walid"]).is_err());
    }
}
