//! What crosses the boundary: the caller's pointers on the way in, and no panic on the way out.

use std::any::Any;
use std::ffi::{CStr, c_char, c_void};
use std::marker::PhantomData;
use std::mem::MaybeUninit;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::error::Failure;
use crate::millrace_status::{self, *};

pub(crate) type Reply = Result<millrace_status, Failure>;

/// A pointer to the place for a result. Exported functions spell it out, because cbindgen would
/// give each instance a name of its own.
pub type Out<'a, T> = Option<&'a mut MaybeUninit<T>>;

/// Runs the body of an exported function.
#[inline]
pub(crate) fn call(body: impl FnOnce() -> Reply) -> millrace_status {
    // A panic poisons the lock of the client that it has interrupted.
    let reply = catch_unwind(AssertUnwindSafe(body)).unwrap_or_else(|panic| Err(panicked(&*panic)));
    reply.unwrap_or_else(|failure| failure.report())
}

#[cold]
fn panicked(panic: &(dyn Any + Send)) -> Failure {
    let text = panic.downcast_ref::<String>().map(String::as_str);
    let text = text.or(panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
    Failure::new(MILLRACE_ERROR_INTERNAL, format!("a bug in the library: {text}"))
}

#[inline]
pub(crate) fn required<T>(pointer: Option<T>, name: &str) -> Result<T, Failure> {
    pointer.ok_or_else(|| Failure::invalid(name, "it is a null pointer"))
}

/// Sets a result to `initial`, so that the caller reads nothing undefined after a failure.
#[inline]
pub(crate) fn cleared<'a, T>(
    out: Out<'a, T>,
    name: &str,
    initial: T,
) -> Result<&'a mut T, Failure> {
    Ok(required(out, name)?.write(initial))
}

pub(crate) fn timeout(timeout_ms: i32) -> Result<Duration, Failure> {
    let ms = timeout_ms.try_into().map_err(|_| Failure::invalid("timeout_ms", "it is negative"));
    ms.map(Duration::from_millis)
}

/// A `const char *`.
#[derive(Clone, Copy)]
#[repr(transparent)]
pub struct Text<'a>(*const c_char, PhantomData<&'a CStr>);

impl<'a> From<Option<&'a CStr>> for Text<'a> {
    fn from(text: Option<&'a CStr>) -> Self {
        Text(text.map_or(std::ptr::null(), CStr::as_ptr), PhantomData)
    }
}

impl<'a> Text<'a> {
    pub(crate) fn read(self, name: &str) -> Result<&'a str, Failure> {
        required((!self.0.is_null()).then_some(()), name)?;
        // SAFETY: Rust makes a `Text` only from a `CStr`, and C promises the same.
        let text = unsafe { CStr::from_ptr(self.0) };
        text.to_str().map_err(|_| Failure::invalid(name, "it is not UTF-8"))
    }
}

/// The caller's array, or `None` for a null pointer with the length 0.
///
/// # Safety
/// Any other pointer has `len` elements that stay unchanged while the result is used.
#[inline]
pub(crate) unsafe fn array<'a, T>(
    data: *const T,
    len: usize,
    name: &str,
) -> Result<Option<&'a [T]>, Failure> {
    match (data.is_null(), len) {
        (true, 0) => Ok(None),
        (true, _) => Err(Failure::invalid(name, "it is a null pointer with a length")),
        // Such as the -1 of a failed `read`.
        _ if len > i32::MAX as usize => Err(Failure::invalid(name, "its length is 2^31 or more")),
        // SAFETY: the caller's promise.
        _ => Ok(Some(unsafe { std::slice::from_raw_parts(data, len) })),
    }
}

/// The reverse of `array`.
#[inline]
pub(crate) fn raw_parts(bytes: Option<&[u8]>) -> (*const c_void, usize) {
    bytes.map_or((std::ptr::null(), 0), |bytes| (bytes.as_ptr().cast(), bytes.len()))
}
