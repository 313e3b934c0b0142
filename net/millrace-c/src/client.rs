//! Creating a client, naming its topics, and reading its counters.

use std::ffi::c_char;
use std::mem::MaybeUninit;
use std::ptr::{null, null_mut};

use ::millrace_client::{Client, Transport};

use crate::boundary::{Text, call, cleared, required, timeout};
use crate::error::Failure;
use crate::millrace_status::{self, *};
use crate::state::{act, query};
use crate::{Handle, millrace_client, millrace_options, millrace_topic};

/// The version of this header: 10000 * major + 100 * minor + patch. Headers before 0.5 lack it.
pub const MILLRACE_VERSION: u32 = 600;

/// The bits of millrace_transports.
#[derive(Debug, Clone, Copy)]
#[repr(u32)]
pub enum millrace_transport {
    /// TCP without encryption.
    MILLRACE_TRANSPORT_TCP = 1,
    /// TLS over TCP.
    MILLRACE_TRANSPORT_TLS = 2,
    /// A Unix socket, also if the broker has declined shared memory.
    MILLRACE_TRANSPORT_UNIX_SOCKET = 4,
    /// Memory that is shared with a broker on this host.
    MILLRACE_TRANSPORT_SHARED_MEMORY = 8,
}

/// The library's version, such as "1.2.3".
#[unsafe(no_mangle)]
pub extern "C" fn millrace_version() -> *const c_char {
    concat!(env!("CARGO_PKG_VERSION"), "\0").as_ptr().cast()
}

/// Creates a client, which connects during its first polls.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_client_new(
    options: Option<&millrace_options>,
    client: Option<&mut MaybeUninit<*mut millrace_client>>,
) -> millrace_status {
    call(|| {
        let out = cleared(client, "client", null_mut())?;
        if cfg!(panic = "abort") {
            let problem = "this build aborts at a panic; build with the profile c-library";
            return Err(Failure::new(MILLRACE_ERROR_INTERNAL, problem));
        }
        let options = required(options, "options")?.build()?;
        let has_group = options.group_id.is_some();
        *out = Box::into_raw(Box::new(millrace_client::new(Client::new(options)?, has_group)));
        Ok(MILLRACE_OK)
    })
}

/// Closes the connections at once, so records without a delivery may or may not be written. For an
/// orderly end, call millrace_unsubscribe and millrace_flush first. Null is allowed.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn millrace_client_free(client: *mut millrace_client) -> millrace_status {
    call(|| {
        // SAFETY: a handle is null, or the box of `millrace_client_new` that was not freed yet.
        if let Some(handle) = unsafe { client.as_ref() } {
            handle.check_unused()?;
            // SAFETY: as above, and no call is using it.
            drop(unsafe { Box::from_raw(client) });
        }
        Ok(MILLRACE_OK)
    })
}

/// Replaces the credentials for later logins with the sasl_* options, as before a token expires.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_set_login(
    client: Handle,
    options: Option<&millrace_options>,
) -> millrace_status {
    act(client, |state| {
        let missing = || Failure::invalid("sasl_mechanism", "it is not set");
        Ok(state.client.set_sasl(required(options, "options")?.sasl()?.ok_or_else(missing)?)?)
    })
}

/// Names a topic without waiting. The client keeps its metadata up to date from now on.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_add_topic(
    client: Handle,
    name: Text,
    topic: Option<&mut MaybeUninit<millrace_topic>>,
) -> millrace_status {
    query(client, (topic, "topic", 0), |state| {
        let name = name.read("name")?;
        Ok(Some(state.topics.add(state.client.topic(name)?, name)))
    })
}

/// Like millrace_add_topic, and polls until a broker has listed the topic's partitions.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_open_topic(
    client: Handle,
    name: Text,
    timeout_ms: i32,
    topic: Option<&mut MaybeUninit<millrace_topic>>,
) -> millrace_status {
    query(client, (topic, "topic", 0), |state| {
        let (name, timeout) = (name.read("name")?, timeout(timeout_ms)?);
        // Events can name the topic even if the wait fails.
        let number = state.topics.add(state.client.topic(name)?, name);
        state.client.open_topic(name, timeout)?;
        Ok(Some(number))
    })
}

/// The topic's name, valid until the client is freed.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_topic_name(
    client: Handle,
    topic: millrace_topic,
    name: Option<&mut MaybeUninit<*const c_char>>,
) -> millrace_status {
    query(client, (name, "name", null()), |state| Ok(Some(state.topics.name(topic)?.as_ptr())))
}

/// The number of the topic's partitions.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_partition_count(
    client: Handle,
    topic: millrace_topic,
    count: Option<&mut MaybeUninit<i32>>,
) -> millrace_status {
    query(client, (count, "count", 0), |state| {
        Ok(Some(state.client.cluster().partition_count(state.topics.get(topic)?)?))
    })
}

/// The id of the broker that leads the partition, or MILLRACE_NONE.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_leader(
    client: Handle,
    topic: millrace_topic,
    partition: i32,
    broker: Option<&mut MaybeUninit<i32>>,
) -> millrace_status {
    query(client, (broker, "broker", -1), |state| {
        Ok(state.client.cluster().leader(state.topics.get(topic)?.partition(partition)))
    })
}

/// A total since the client was created: records_written, records_failed, records_read, requests,
/// bytes_sent, bytes_received, connects or connections_replaced.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_counter(
    client: Handle,
    name: Text,
    value: Option<&mut MaybeUninit<u64>>,
) -> millrace_status {
    query(client, (value, "value", 0), |state| {
        let all = state.client.statistics();
        Ok(Some(match name.read("name")? {
            "records_written" => all.records_written,
            "records_failed" => all.records_failed,
            "records_read" => all.records_read,
            "requests" => all.requests,
            "bytes_sent" => all.bytes_sent,
            "bytes_received" => all.bytes_received,
            "connects" => all.connects,
            "connections_replaced" => all.connections_replaced,
            name => return Err(Failure::invalid("name", format!("{name:?} is no counter"))),
        }))
    })
}

/// The transports of the open connections, as millrace_transport bits.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_transports(
    client: Handle,
    transports: Option<&mut MaybeUninit<u32>>,
) -> millrace_status {
    use millrace_transport::*;
    query(client, (transports, "transports", 0), |state| {
        let bits = state.client.transports().filter_map(|(_, transport)| match transport {
            Transport::Tcp => Some(MILLRACE_TRANSPORT_TCP),
            Transport::Tls => Some(MILLRACE_TRANSPORT_TLS),
            Transport::UnixSocket => Some(MILLRACE_TRANSPORT_UNIX_SOCKET),
            Transport::SharedMemory => Some(MILLRACE_TRANSPORT_SHARED_MEMORY),
            _ => None,
        });
        Ok(Some(bits.fold(0, |all, bit| all | bit as u32)))
    })
}
