//! The commit that a binary is built from.
//!
//! A macro makes only the target that calls it depend on git's files. A build script would rebuild
//! its whole package after every commit, with the library and the tests.
#![forbid(unsafe_code)]
#![allow(clippy::disallowed_methods, reason = "runs in the compiler")]

mod source;

/// Expands to a `&'static str`: `MILLRACE_COMMIT` if set, else the checkout's commit, or `unknown`.
#[proc_macro]
pub fn commit_id(_: proc_macro::TokenStream) -> proc_macro::TokenStream {
    source::expression().parse().expect("all text in the expression is quoted")
}
