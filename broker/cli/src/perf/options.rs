//! Turns the connection settings of the command line into the options of `millrace-client`.

use crate::output::note;
use crate::produce::CodecName;
use crate::security_flags::Properties;
use anyhow::{Result, bail};
use client::Security;
use millrace_client::{Compression, Error, OffsetReset, Options, Sasl, Tls};
use std::time::Duration;

/// As in Kafka's clients, so that an overloaded broker is measured and not abandoned.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
const DELIVERY_TIMEOUT: Duration = Duration::from_secs(60);
/// Room for the largest `--record-size`.
const RECORD_BYTES_MAX: usize = 64 << 20;
/// As in `millrace consume`.
const DECOMPRESSED_BYTES_MAX: usize = 256 << 20;

/// `None`, with a note to the user, if `millrace-client` failed to connect where the blocking
/// client may succeed: to an older broker, or past a malformed address in the list.
pub fn unless_unsupported<T>(connected: Result<T>) -> Result<Option<T>> {
    let cause = connected.as_ref().err().and_then(|error| error.downcast_ref::<Error>());
    let Some(cause @ (Error::Protocol { .. } | Error::Invalid { .. })) = cause else {
        return connected.map(Some);
    };
    note(&format!("millrace: using the blocking client instead of millrace-client: {cause}"));
    Ok(None)
}

pub fn translate(bootstrap: &str, properties: &Properties) -> Result<Options> {
    let addresses = bootstrap.split(',').map(str::trim).filter(|address| !address.is_empty());
    let mut options = Options::new(addresses.collect::<Vec<_>>().join(","));
    // As in the other commands; quotas may name it.
    options.client_id = "millrace-cli".to_owned();
    options.request_timeout = REQUEST_TIMEOUT;
    options.delivery_timeout = DELIVERY_TIMEOUT;
    options.record_bytes_max = RECORD_BYTES_MAX;
    options.send_buffer_bytes = RECORD_BYTES_MAX;
    options.decompressed_bytes_max = DECOMPRESSED_BYTES_MAX;
    options.offset_reset = OffsetReset::Earliest;

    let settings = Security::self_contained(properties)?;
    let get = |key: &str| settings.get(key).map_or("", String::as_str);
    if get("security.protocol").ends_with("SSL") {
        let all = settings.iter().map(|(key, value)| (key.as_str(), value.as_str()));
        options.tls = Some(Tls::from_properties(all.filter(|(key, _)| key.starts_with("ssl.")))?);
    }
    let (user, password) = (get("sasl.username"), get("sasl.password"));
    options.sasl = match (get("sasl.mechanism"), get("sasl.tokenauth")) {
        ("", _) => None,
        ("PLAIN", _) => Some(Sasl::plain(user, password)),
        ("SCRAM-SHA-256", "") => Some(Sasl::scram_sha_256(user, password)),
        ("SCRAM-SHA-512", "") => Some(Sasl::scram_sha_512(user, password)),
        ("SCRAM-SHA-256", _) => Some(Sasl::delegation_token_sha_256(user, password)),
        ("SCRAM-SHA-512", _) => Some(Sasl::delegation_token_sha_512(user, password)),
        ("OAUTHBEARER", _) => Some(Sasl::oauth_bearer(get("sasl.oauthbearer.token").trim())),
        (mechanism, _) => bail!("perf does not support the mechanism {mechanism}"),
    };
    Ok(options)
}

pub fn compression(codec: CodecName) -> Compression {
    match codec {
        CodecName::None => Compression::None,
        CodecName::Gzip => Compression::Gzip,
        CodecName::Snappy => Compression::Snappy,
        CodecName::Lz4 => Compression::Lz4,
        CodecName::Zstd => Compression::Zstd,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_login_keeps_its_mechanism() {
        for mechanism in ["PLAIN", "SCRAM-SHA-256", "SCRAM-SHA-512", "OAUTHBEARER"] {
            for is_token in [false, true] {
                let jaas = format!("Module required tokenauth=\"{is_token}\";");
                let properties = [
                    ("security.protocol", "SASL_PLAINTEXT"),
                    ("sasl.mechanism", mechanism),
                    ("sasl.jaas.config", &jaas),
                    ("sasl.username", "a"),
                    ("sasl.password", "b"),
                    ("sasl.oauthbearer.token", "t"),
                ];
                let properties = properties.map(|(key, value)| (key.to_owned(), value.to_owned()));
                let sasl = translate("a:1", &properties.into()).unwrap().sasl.unwrap();
                assert_eq!(format!("{sasl:?}"), format!("Sasl({mechanism:?})"));
            }
        }
    }

    #[test]
    fn empty_addresses_are_skipped_as_in_the_other_commands() {
        let options = translate("a:1, b:2,", &Properties::new()).unwrap();
        assert_eq!(options.bootstrap, "a:1,b:2");
        assert!(options.tls.is_none() && options.sasl.is_none());
    }
}
