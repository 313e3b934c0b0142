//! Who holds a part of a [`Pool`](crate::Pool).

use std::sync::Arc;

/// Longer names are told apart by their start.
const PATTERN_BYTES_MAX: usize = 64;

/// The sender of a request. The default is the node itself, as when it loads stored state.
#[derive(Clone, Debug, Default)]
pub struct Requester {
    /// The name that quotas use.
    pub user: Arc<str>,
    pub client_id: Arc<str>,
}

/// A user, with the patterns of its client id and of the name of what it holds. Each is empty if
/// it is unknown.
#[derive(Clone, Debug, Default)]
pub struct Holder {
    pub(crate) user: Arc<str>,
    pub(crate) client_id: Arc<str>,
    pub(crate) name: Arc<str>,
}

impl Requester {
    /// The requester as the holder of `name`, such as a group id.
    pub fn holder_of(&self, name: &str) -> Holder {
        let [client_id, name] = [&*self.client_id, name].map(|it| name_pattern(it).into());
        Holder { user: self.user.clone(), client_id, name }
    }
}

/// A name with `*` in place of everything from its first decimal or hexadecimal number. The ids that
/// an application generates have one pattern, which, unlike their creator, is known after a restart.
pub fn name_pattern(name: &str) -> String {
    let start = &name[..name.floor_char_boundary(PATTERN_BYTES_MAX)];
    match start.split_once(|it: char| it.is_ascii_digit()) {
        Some((text, _)) => format!("{}*", text.trim_end_matches(|it: char| it.is_ascii_hexdigit())),
        None if start.len() < name.len() => format!("{start}*"),
        None => name.to_owned(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn generated_names_have_one_pattern() {
        let names = ["billing", "job-17", "job-fe3a-77", "c0ffee00-1234", ""];
        assert_eq!(names.map(name_pattern), ["billing", "job-*", "job-*", "*", ""]);
        assert_eq!(name_pattern(&"€".repeat(99)), "€".repeat(21) + "*");
    }
}
