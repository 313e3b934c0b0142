//! The constructor of a shard's parts.

/// Builds a part from clones of the variables that have the names of its fields. The fields after
/// the semicolon are its own state.
#[macro_export]
macro_rules! part {
    ($part:ident: $($used:ident),+ $(; $($field:ident: $value:expr),+)?) => {
        $part { $($used: $used.clone(),)+ $($($field: $value,)+)? }
    };
}
