//! Options by name. The names are the fields of `Options`, so that its messages apply unchanged.

use std::collections::BTreeMap;
use std::mem::MaybeUninit;
use std::ptr::null_mut;
use std::time::Duration;

use millrace_client::{Compression, Isolation, OffsetReset, Options, Partitioner, Sasl, Tls};

use crate::boundary::{Text, call, cleared, required};
use crate::error::Failure;
use crate::millrace_status::{self, *};

/// The settings for a new client. One thread may use them at a time.
pub struct millrace_options {
    options: Options,
    tls: Option<bool>,
    ssl: BTreeMap<String, String>,
    mechanism: Option<Mechanism>,
    user: Option<String>,
    password: Option<String>,
    token: Option<String>,
    is_delegation_token: bool,
}

#[derive(Clone, Copy)]
enum Mechanism {
    Plain,
    ScramSha256,
    ScramSha512,
    OauthBearer,
}

/// The text of an option, which converts to its field's type or else to the reason why not.
#[derive(Clone, Copy)]
struct Value<'a>(&'a str);

impl Value<'_> {
    fn one_of<T: Copy>(self, choices: &[(&str, T)]) -> Result<T, String> {
        let found = choices.iter().find(|(name, _)| name.eq_ignore_ascii_case(self.0));
        found.map(|(_, choice)| *choice).ok_or_else(|| {
            let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
            format!("it must be one of {}, not {:?}", names.join(", "), self.0)
        })
    }

    fn flag(self) -> Result<bool, String> {
        self.one_of(&[("true", true), ("false", false)])
    }

    fn number(self) -> Result<usize, String> {
        self.0.parse().map_err(|_| format!("it must be a positive whole number, not {:?}", self.0))
    }

    fn ms(self) -> Result<Duration, String> {
        self.number().map(|ms| Duration::from_millis(ms as u64))
    }
}

const COMPRESSIONS: [(&str, Compression); 5] = [
    ("none", Compression::None),
    ("gzip", Compression::Gzip),
    ("snappy", Compression::Snappy),
    ("lz4", Compression::Lz4),
    ("zstd", Compression::Zstd),
];
const PARTITIONERS: [(&str, Partitioner); 2] =
    [("murmur2", Partitioner::Murmur2), ("crc32", Partitioner::Crc32)];
const ISOLATIONS: [(&str, Isolation); 3] = [
    ("read_uncommitted", Isolation::ReadUncommitted),
    ("read_committed", Isolation::ReadCommitted),
    ("automatic", Isolation::Automatic),
];
const RESETS: [(&str, OffsetReset); 3] = [
    ("earliest", OffsetReset::Earliest),
    ("latest", OffsetReset::Latest),
    ("fail", OffsetReset::Fail),
];
const MECHANISMS: [(&str, Mechanism); 4] = [
    ("PLAIN", Mechanism::Plain),
    ("SCRAM-SHA-256", Mechanism::ScramSha256),
    ("SCRAM-SHA-512", Mechanism::ScramSha512),
    ("OAUTHBEARER", Mechanism::OauthBearer),
];

impl millrace_options {
    fn set(&mut self, name: &str, text: &str) -> Result<(), String> {
        let (options, value) = (&mut self.options, Value(text));
        match name {
            "bootstrap" => options.bootstrap = text.into(),
            "client_id" => options.client_id = text.into(),
            "shared_memory" => options.shared_memory = value.flag()?,
            "auto_create_topics" => options.auto_create_topics = value.flag()?,
            "suspect_after_ms" => options.suspect_after = value.ms()?,
            "request_timeout_ms" => options.request_timeout = value.ms()?,
            "retry_backoff_ms" => options.retry_backoff = value.ms()?,
            "response_bytes_max" => options.response_bytes_max = value.number()?,
            "poll_bytes_max" => options.poll_bytes_max = value.number()?,
            "delivery_timeout_ms" => options.delivery_timeout = value.ms()?,
            "send_buffer_bytes" => options.send_buffer_bytes = value.number()?,
            "batch_bytes_max" => options.batch_bytes_max = value.number()?,
            "record_bytes_max" => options.record_bytes_max = value.number()?,
            "compression" => options.compression = value.one_of(&COMPRESSIONS)?,
            "partitioner" => options.partitioner = value.one_of(&PARTITIONERS)?,
            "stop_on_failure" => options.stop_on_failure = value.flag()?,
            "transactional_id" => options.transactional_id = Some(text.into()),
            "standby" => options.standby = value.flag()?,
            "transaction_timeout_ms" => options.transaction_timeout = value.ms()?,
            "group_id" => options.group_id = Some(text.into()),
            "group_instance_id" => options.group_instance_id = Some(text.into()),
            "rebalance_timeout_ms" => options.rebalance_timeout = value.ms()?,
            "session_timeout_ms" => options.session_timeout = value.ms()?,
            "isolation" => options.isolation = value.one_of(&ISOLATIONS)?,
            "offset_reset" => options.offset_reset = value.one_of(&RESETS)?,
            "fetch_wait_ms" => options.fetch_wait = value.ms()?,
            "fetch_bytes_max" => options.fetch_bytes_max = value.number()?,
            "receive_buffer_bytes" => options.receive_buffer_bytes = value.number()?,
            "decompressed_bytes_max" => options.decompressed_bytes_max = value.number()?,
            "tls" => self.tls = Some(value.flag()?),
            "sasl_mechanism" => self.mechanism = Some(value.one_of(&MECHANISMS)?),
            "sasl_user" => self.user = Some(text.into()),
            "sasl_password" => self.password = Some(text.into()),
            "sasl_token" => self.token = Some(text.into()),
            "sasl_delegation_token" => self.is_delegation_token = value.flag()?,
            _ if name.starts_with("ssl.") => drop(self.ssl.insert(name.into(), text.into())),
            _ => return Err("there is no such option; millrace.h lists the names".into()),
        }
        Ok(())
    }

    pub(crate) fn build(&self) -> Result<Options, Failure> {
        if self.options.bootstrap.is_empty() {
            return Err(Failure::invalid("bootstrap", "set this option to a broker's address"));
        }
        let mut options = self.options.clone();
        options.sasl = self.sasl()?;
        if self.tls.unwrap_or(!self.ssl.is_empty()) {
            let properties = self.ssl.iter().map(|(key, value)| (key.as_str(), value.as_str()));
            options.tls = Some(Tls::from_properties(properties)?);
        } else if !self.ssl.is_empty() {
            return Err(Failure::invalid("tls", "it is false, but ssl.* options are set"));
        }
        Ok(options)
    }

    /// Credentials that would not be used are an error: the client would connect anonymously.
    pub(crate) fn sasl(&self) -> Result<Option<Sasl>, Failure> {
        use Mechanism::*;
        let given = (&self.user, &self.password, &self.token);
        let problem = match (self.mechanism, given, self.is_delegation_token) {
            (None, (None, None, None), false) => return Ok(None),
            (Some(Plain), (Some(user), Some(password), None), false) => {
                return Ok(Some(Sasl::plain(user, password)));
            }
            (Some(ScramSha256), (Some(user), Some(password), None), is_token) => {
                let login =
                    if is_token { Sasl::delegation_token_sha_256 } else { Sasl::scram_sha_256 };
                return Ok(Some(login(user, password)));
            }
            (Some(ScramSha512), (Some(user), Some(password), None), is_token) => {
                let login =
                    if is_token { Sasl::delegation_token_sha_512 } else { Sasl::scram_sha_512 };
                return Ok(Some(login(user, password)));
            }
            (Some(OauthBearer), (None, None, Some(token)), false) => {
                return Ok(Some(Sasl::oauth_bearer(token)));
            }
            (None, ..) => "it must be set together with the credentials",
            (Some(Plain), ..) => "PLAIN needs sasl_user and sasl_password, and no token",
            (Some(ScramSha256 | ScramSha512), ..) => {
                "SCRAM needs sasl_user and sasl_password, and no sasl_token"
            }
            (Some(OauthBearer), ..) => "OAUTHBEARER needs sasl_token, and no other credentials",
        };
        Err(Failure::invalid("sasl_mechanism", problem))
    }
}

/// Creates options with the defaults.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_options_new(
    options: Option<&mut MaybeUninit<*mut millrace_options>>,
) -> millrace_status {
    call(|| {
        *cleared(options, "options", null_mut())? = Box::into_raw(Box::new(millrace_options {
            options: Options::new(""),
            tls: None,
            ssl: BTreeMap::new(),
            mechanism: None,
            user: None,
            password: None,
            token: None,
            is_delegation_token: false,
        }));
        Ok(MILLRACE_OK)
    })
}

/// Sets an option. millrace_client_new checks the ranges and the combination of all options.
///
/// Connections: bootstrap (required), client_id, shared_memory, auto_create_topics,
///   suspect_after_ms, request_timeout_ms, retry_backoff_ms, response_bytes_max, poll_bytes_max
/// Producer: delivery_timeout_ms, send_buffer_bytes, batch_bytes_max, record_bytes_max,
///   compression, partitioner, stop_on_failure, transactional_id, transaction_timeout_ms, standby
/// Consumer: group_id, group_instance_id, rebalance_timeout_ms, session_timeout_ms, isolation,
///   offset_reset, fetch_wait_ms, fetch_bytes_max, receive_buffer_bytes, decompressed_bytes_max
/// Security: tls, Kafka's ssl.* properties, sasl_mechanism, sasl_user, sasl_password, sasl_token,
///   sasl_delegation_token
#[unsafe(no_mangle)]
pub extern "C" fn millrace_options_set(
    options: Option<&mut millrace_options>,
    name: Text,
    value: Text,
) -> millrace_status {
    call(|| {
        let (options, name) = (required(options, "options")?, name.read("name")?);
        let set = options.set(name, value.read("value")?);
        set.map_err(|problem| Failure::invalid(&name.escape_debug().to_string(), problem))?;
        Ok(MILLRACE_OK)
    })
}

/// Frees options, which the clients made from them do not need. Null is allowed.
#[unsafe(no_mangle)]
pub extern "C" fn millrace_options_free(options: Option<Box<millrace_options>>) {
    drop(options);
}
