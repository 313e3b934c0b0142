//! What a C program does around the calls.

use std::ffi::{CStr, CString, c_char, c_void};
use std::mem::MaybeUninit;
use std::ptr::null;
use std::time::{Duration, Instant};

use millrace::embedded::Cluster;
use millrace_c::millrace_status::*;
use millrace_c::*;

pub const TIMEOUT_MS: i32 = 60_000;
/// No broker has this socket.
pub const NOWHERE: (&str, &str) = ("bootstrap", "/nonexistent/millrace.sock");

pub fn text(text: &CStr) -> Text<'_> {
    Some(text).into()
}

pub fn string(text: *const c_char) -> String {
    unsafe { CStr::from_ptr(text) }.to_str().unwrap().to_owned()
}

pub fn bytes<'a>(data: *const c_void, len: usize) -> Option<&'a [u8]> {
    (!data.is_null()).then(|| unsafe { std::slice::from_raw_parts(data.cast(), len) })
}

pub fn last_error<'a>() -> &'a millrace_error {
    unsafe { &*millrace_last_error() }
}

#[track_caller]
pub fn ok(status: millrace_status) {
    assert_eq!(status, MILLRACE_OK, "{}", string(last_error().message));
}

#[track_caller]
pub fn fails(status: millrace_status, expected: millrace_status, words: &str) {
    let message = string(last_error().message);
    assert_eq!((status, last_error().status), (expected, expected), "{message}");
    assert!(message.contains(words), "{message}");
}

/// The result of a call that must not fail.
#[track_caller]
pub fn get<T>(call: impl FnOnce(Out<T>) -> millrace_status) -> Option<T> {
    let mut out = MaybeUninit::uninit();
    match call(Some(&mut out)) {
        MILLRACE_NONE => return None,
        status => ok(status),
    }
    Some(unsafe { out.assume_init() })
}

/// The status of a call whose result does not matter.
pub fn status<T>(call: impl FnOnce(Out<T>) -> millrace_status) -> millrace_status {
    call(Some(&mut MaybeUninit::uninit()))
}

pub fn set(options: &mut millrace_options, name: &str, value: &str) -> millrace_status {
    let (name, value) = (CString::new(name).unwrap(), CString::new(value).unwrap());
    millrace_options_set(Some(options), text(&name), text(&value))
}

pub fn options(settings: &[(&str, &str)]) -> Box<millrace_options> {
    let mut options = unsafe { Box::from_raw(get(|out| millrace_options_new(out)).unwrap()) };
    settings.iter().for_each(|(name, value)| ok(set(&mut options, name, value)));
    options
}

pub fn cluster() -> Cluster {
    let builder = Cluster::builder().config("num.partitions", "2");
    let builder = builder.config("group.consumer.min.heartbeat.interval.ms", "100");
    let builder = builder.config("group.consumer.heartbeat.interval.ms", "100");
    builder.config("group.initial.rebalance.delay.ms", "0").start().unwrap()
}

pub struct Caller(pub *mut millrace_client);

impl Caller {
    pub fn new(settings: &[(&str, &str)]) -> Caller {
        Caller(get(|out| millrace_client_new(Some(&options(settings)), out)).unwrap())
    }

    pub fn of(cluster: &Cluster, settings: &[(&str, &str)]) -> Caller {
        let bootstrap = cluster.bootstrap_servers();
        let base = [
            ("bootstrap", bootstrap),
            ("auto_create_topics", "true"),
            ("offset_reset", "earliest"),
            ("isolation", "read_committed"),
        ];
        Caller::new(&[&base, settings].concat())
    }

    pub fn handle(&self) -> Handle<'_> {
        unsafe { self.0.as_ref() }
    }

    pub fn open(&self, name: &CStr) -> millrace_topic {
        get(|out| millrace_open_topic(self.handle(), text(name), TIMEOUT_MS, out)).unwrap()
    }

    pub fn subscribe(&self, topic: millrace_topic) -> millrace_status {
        unsafe { millrace_subscribe(self.handle(), &topic, 1) }
    }

    /// To partition 0.
    pub fn send(&self, topic: millrace_topic, value: &[u8]) -> millrace_status {
        let (data, len) = (value.as_ptr().cast(), value.len());
        unsafe { millrace_send(self.handle(), topic, 0, null(), 0, data, len, 0) }
    }

    /// Polls until `next` yields something, which is valid as the header says.
    #[track_caller]
    pub fn take<T>(&self, next: extern "C" fn(Handle, Out<*const T>) -> millrace_status) -> &T {
        let began = Instant::now();
        loop {
            if let Some(taken) = get(|out| next(self.handle(), out)) {
                return unsafe { &*taken };
            }
            assert!(began.elapsed() < Duration::from_millis(TIMEOUT_MS as u64));
            ok(millrace_wait(self.handle(), 100));
        }
    }

    pub fn event(&self, kind: millrace_event_kind) -> &millrace_event {
        std::iter::repeat_with(|| self.take(millrace_next_event))
            .find(|it| it.kind == kind)
            .unwrap()
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        ok(unsafe { millrace_client_free(self.0) });
    }
}

pub fn value(record: &millrace_record) -> &[u8] {
    bytes(record.value, record.value_len).unwrap()
}
