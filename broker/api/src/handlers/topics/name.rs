//! Topic name validation. Source: Kafka's `Topic.validate` and `Topic.hasCollision`.

use metadata::{Image, Topic};
use protocol::ErrorCode;

use super::ApiError;

const NAME_LENGTH_MAX: usize = 249;

/// The limit of Linux file systems.
const FILE_NAME_BYTES_MAX: usize = 255;

/// How many partitions a topic can have: each needs a directory named `<topic>-<index>`. Any valid
/// name allows 100,000, which is more than one request can create.
pub(super) fn partitions_max(name: &str) -> usize {
    let digits = FILE_NAME_BYTES_MAX.saturating_sub(name.len() + 1);
    10_usize.saturating_pow(digits as u32)
}

/// Whether a topic may have this name.
pub fn is_valid_name(name: &str) -> bool {
    check_name(name).is_ok()
}

/// The name to echo in an error message. An overlong name is replaced, because the message may be
/// repeated for many partitions.
pub fn echoed_name(name: &str) -> &str {
    if name.len() > NAME_LENGTH_MAX { "(name too long)" } else { name }
}

/// Validates a topic name.
pub(super) fn check_name(name: &str) -> Result<(), ApiError> {
    let is_legal = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'_' | b'-');
    let problem = if name.is_empty() {
        "it cannot be empty".to_owned()
    } else if name == "." || name == ".." {
        "it cannot be \".\" or \"..\"".to_owned()
    } else if name.chars().count() > NAME_LENGTH_MAX {
        format!("the length of '{name}' is longer than the max allowed length {NAME_LENGTH_MAX}")
    } else if !name.bytes().all(is_legal) {
        format!(
            "'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        )
    } else {
        return Ok(());
    };
    let message = format!("Topic name is invalid: {problem}");
    Err(ApiError::new(ErrorCode::InvalidTopicException, message))
}

/// Rejects a name that differs from an existing topic's only in `.` and `_`, because their metric
/// names would collide.
pub(super) fn check_collision(image: &Image, name: &str) -> Result<(), ApiError> {
    if image.topic(name).is_some() {
        return Ok(());
    }
    match colliding(image, "", name) {
        None => Ok(()),
        Some(other) => Err(ApiError::new(
            ErrorCode::InvalidTopicException,
            format!("Topic '{name}' collides with existing topic: {}", other.name),
        )),
    }
}

/// Finds the topic named `begin` followed by `rest`, treating `.` and `_` in `rest` as equal.
/// Follows existing prefixes instead of scanning all topics: a request may have thousands of names,
/// and thousands of topics may share a first word.
fn colliding<'a>(image: &'a Image, begin: &str, rest: &str) -> Option<&'a Topic> {
    let Some((word, rest)) = rest.split_once(['.', '_']) else {
        return image.visible_topic(&format!("{begin}{rest}")).map(|topic| &**topic);
    };
    ['.', '_'].into_iter().find_map(|separator| {
        let begin = format!("{begin}{word}{separator}");
        let is_taken = image.topics_from(&begin).next()?.name.starts_with(&begin);
        is_taken.then(|| colliding(image, &begin, rest))?
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_validated_as_in_kafka() {
        let longest = "x".repeat(NAME_LENGTH_MAX);
        for good in ["a", "A.b_c-9", "...", "__x", &longest] {
            assert!(is_valid_name(good), "{good}");
        }
        let too_long = "x".repeat(NAME_LENGTH_MAX + 1);
        for bad in ["", ".", "..", "a b", "a/b", "ä", "a\0", &too_long] {
            assert!(!is_valid_name(bad), "{bad}");
        }
    }
}
