//! Builds the client for a store's URL. Sends no request and touches no file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{BackoffConfig, ObjectStore, RetryConfig};

/// The callers retry too, and report what is wrong meanwhile.
const RETRIES_MAX: usize = 3;
/// The library's limit on a whole request ignores progress, and cannot be turned off by its key.
/// `timeouts.rs` ends requests long before this.
const CLIENT_TIMEOUT: &str = "7days";

/// Where a store is and how to log in. It has secrets, so it is not `Debug`.
#[derive(Clone, Default)]
pub struct StoreOptions {
    /// `s3://bucket/prefix`, `gs://bucket/prefix`, `az://container/prefix` or `file:///path`.
    pub url: String,
    /// The server, if it is not the cloud's own.
    pub endpoint: Option<String>,
    /// The region of an S3 bucket.
    pub region: Option<String>,
    /// The access key id for S3, or the account name for Azure.
    pub access_key: Option<String>,
    /// The secret key for S3, the account key for Azure, or the service account key for Google.
    pub secret_key: Option<String>,
    /// Further `key=value` pairs of the `object_store` crate, separated by commas.
    pub options: Option<String>,
    /// How long a request may go without progress, including its retries.
    pub timeout: Duration,
}

/// Why a store cannot be used as configured. No message contains a secret.
#[derive(Debug, thiserror::Error)]
pub enum OpenError {
    /// The URL is not of a supported form.
    #[error(
        "millrace.remote.url must be s3://BUCKET[/PREFIX], gs://BUCKET[/PREFIX], \
         az://CONTAINER[/PREFIX] or file:///DIRECTORY, without credentials or a query"
    )]
    Url,
    /// The endpoint is not an HTTP URL.
    #[error("millrace.remote.endpoint must be an http:// or https:// URL without credentials")]
    Endpoint,
    /// Only one half of a key pair is set.
    #[error("set both millrace.remote.access.key and millrace.remote.secret.key, or neither")]
    HalfOfCredentials,
    /// An entry of the options is not a known `key=value` pair.
    #[error("entry {0} of millrace.remote.options is not a KEY=VALUE pair that this store knows")]
    Option(usize),
    /// The client library rejected the settings.
    #[error("cannot use the object store: {0}")]
    Client(String),
    /// No thread could be started.
    #[error("failed to start a thread for the object store: {0}")]
    Thread(#[from] std::io::Error),
}

/// A client, and the place in its bucket.
pub(crate) struct Backend {
    pub store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// The directory of a `file://` store.
    pub directory: Option<PathBuf>,
}

/// Applies the settings to a builder of `object_store`, which have no common trait.
macro_rules! build {
    ($builder:ty, $url:expr, $options:expr, $settings:expr) => {{
        let mut builder = <$builder>::from_env().with_url($url).with_retry(retry($options));
        for (nth, key, value) in $options.pairs($settings)? {
            builder = builder.with_config(key.parse().map_err(|_| OpenError::Option(nth))?, value);
        }
        Arc::new(builder.build().map_err(|error| $options.rejected(&error))?)
    }};
}

impl Backend {
    /// Credentials that the options lack come from the cloud's usual environment variables, or
    /// else from the host's identity at the first request.
    pub fn open(options: &StoreOptions) -> Result<Backend, OpenError> {
        let (scheme, rest) = options.url.split_once("://").ok_or(OpenError::Url)?;
        let (bucket, prefix) = rest.split_once('/').unwrap_or((rest, ""));
        if scheme == "file" {
            return Backend::in_directory(bucket, prefix);
        }
        let is_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
        if bucket.is_empty() || !bucket.chars().all(is_name) || prefix.contains(['?', '#']) {
            return Err(OpenError::Url);
        }
        let prefix = Path::parse(prefix).map_err(|_| OpenError::Url)?;
        // Fails if another part of the process has installed the same provider.
        #[allow(deprecated, reason = "ring is the one cryptography provider")]
        let _ = rustls::crypto::ring::default_provider().install_default();
        let url = format!("{scheme}://{bucket}");
        let StoreOptions { endpoint, region, access_key, secret_key, .. } = options;
        let store: Arc<dyn ObjectStore> = match scheme {
            "s3" if access_key.is_some() != secret_key.is_some() => {
                return Err(OpenError::HalfOfCredentials);
            }
            "s3" => {
                let settings = [
                    ("endpoint", endpoint),
                    // The variable for this key would otherwise take precedence.
                    ("aws_endpoint_url_s3", endpoint),
                    ("region", region),
                    ("access_key_id", access_key),
                    ("secret_access_key", secret_key),
                ];
                build!(AmazonS3Builder, url, options, &settings)
            }
            "gs" => {
                let settings = [("base_url", endpoint), ("service_account_key", secret_key)];
                build!(GoogleCloudStorageBuilder, url, options, &settings)
            }
            "az" => {
                let settings = [
                    ("endpoint", endpoint),
                    ("account_name", access_key),
                    ("access_key", secret_key),
                ];
                build!(MicrosoftAzureBuilder, url, options, &settings)
            }
            _ => return Err(OpenError::Url),
        };
        Ok(Backend { store, prefix, directory: None })
    }

    /// The directory is created with the first object.
    fn in_directory(host: &str, path: &str) -> Result<Backend, OpenError> {
        let prefix = Path::from_url_path(path).map_err(|_| OpenError::Url)?;
        if !matches!(host, "" | "localhost") || prefix.as_ref().is_empty() {
            return Err(OpenError::Url);
        }
        let directory = Some(PathBuf::from(format!("/{prefix}")));
        Ok(Backend { store: Arc::new(LocalFileSystem::new().with_fsync(true)), prefix, directory })
    }

    /// The place of a key in the bucket.
    pub fn path(&self, key: &str) -> Path {
        let parts = key.split('/').filter(|part| !part.is_empty());
        parts.fold(self.prefix.clone(), |path, part| path.join(part))
    }
}

fn retry(options: &StoreOptions) -> RetryConfig {
    let (backoff, retry_timeout) = (BackoffConfig::default(), options.timeout);
    RetryConfig { backoff, max_retries: RETRIES_MAX, retry_timeout }
}

impl StoreOptions {
    /// The settings for a builder, each with its position in `options`, or 0.
    fn pairs<'a>(
        &'a self,
        settings: &[(&'a str, &Option<String>)],
    ) -> Result<Vec<(usize, &'a str, String)>, OpenError> {
        let mut pairs = vec![(0, "timeout", CLIENT_TIMEOUT.to_owned())];
        match self.endpoint.as_deref().map(|endpoint| endpoint.split_once("://")) {
            None => {}
            Some(Some((scheme @ ("http" | "https"), rest)))
                if !rest.contains(['@', '?', ' '])
                    && reqwest::Url::parse(&format!("{scheme}://{rest}")).is_ok() =>
            {
                pairs.push((0, "allow_http", (scheme == "http").to_string()));
            }
            Some(_) => return Err(OpenError::Endpoint),
        }
        pairs.extend(settings.iter().filter_map(|(key, value)| Some((0, *key, (*value).clone()?))));
        for (nth, entry) in (1..).zip(self.entries()) {
            let (key, value) = entry.split_once('=').ok_or(OpenError::Option(nth))?;
            pairs.push((nth, key.trim(), value.trim().to_owned()));
        }
        Ok(pairs)
    }

    fn entries(&self) -> impl Iterator<Item = &str> {
        self.options.iter().flat_map(|text| text.split(',')).filter(|it| !it.trim().is_empty())
    }

    fn rejected(&self, error: &object_store::Error) -> OpenError {
        OpenError::Client(self.describe(error))
    }

    /// An error with its causes as one line, without secrets. Servers echo parts of requests.
    pub(crate) fn describe(&self, error: &dyn std::error::Error) -> String {
        const SECRET_BYTES_MIN: usize = 8;
        const CHARS_MAX: usize = 1000;
        let mut text = error.to_string();
        for cause in std::iter::successors(error.source(), |cause| cause.source()) {
            let cause = cause.to_string();
            if !text.contains(&cause) {
                text = format!("{text}: {cause}");
            }
        }
        let values = self.entries().filter_map(|entry| Some(entry.split_once('=')?.1.trim()));
        let secrets = values.chain(self.secret_key.as_deref());
        for secret in secrets.filter(|secret| secret.len() >= SECRET_BYTES_MIN) {
            text = text.replace(secret, "[hidden]");
        }
        text.chars().take(CHARS_MAX).map(|c| if c.is_control() { ' ' } else { c }).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// No test sends a request, and every one names a loopback endpoint and credentials.
    fn options(url: &str) -> StoreOptions {
        StoreOptions {
            url: url.to_owned(),
            endpoint: Some("http://127.0.0.1:1".to_owned()),
            access_key: Some("account".to_owned()),
            secret_key: Some("c2VjcmV0LXNlY3JldA==".to_owned()),
            timeout: Duration::from_secs(1),
            ..StoreOptions::default()
        }
    }

    #[test]
    fn keys_are_placed_below_the_prefix_of_the_url() {
        let path = |url| Backend::open(&options(url)).unwrap().path("a/b").to_string();
        assert_eq!(path("s3://bucket"), "a/b");
        assert_eq!(path("s3://bucket/x/y/"), "x/y/a/b");
        assert_eq!(path("az://container/x"), "x/a/b");
        assert_eq!(path("file:///srv/cold%20data"), "srv/cold data/a/b");
    }

    #[test]
    fn a_google_store_takes_a_service_account_key() {
        let key =
            r#"{"private_key":"","private_key_id":"","client_email":"","disable_oauth":true}"#;
        let options = StoreOptions { secret_key: Some(key.to_owned()), ..options("gs://bucket/x") };
        assert_eq!(Backend::open(&options).unwrap().path("a").as_ref(), "x/a");
    }

    #[test]
    fn invalid_settings_are_rejected_without_being_repeated() {
        let urls =
            ["", "/srv", "ftp://b", "s3://", "s3://u:hunter22@b", "s3://b/../x", "file://x/y"];
        for url in urls.into_iter().chain(["file:///", "file:///a/../b", "az://c/x?sig=hunter22"]) {
            assert!(matches!(Backend::open(&options(url)), Err(OpenError::Url)), "{url}");
        }
        for text in ["hunter22", "unknown=hunter22", "checksum_algorithm=hunter22"] {
            let options = StoreOptions { options: Some(text.to_owned()), ..options("s3://b") };
            let error = Backend::open(&options).err().unwrap().to_string();
            assert!(!error.contains("hunter22"), "{error}");
        }
    }
}
