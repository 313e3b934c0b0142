//! The source cluster of a link: its brokers, and how to connect to them.
//!
//! Every connection checks the cluster id before it is used, because an address can pass to
//! another cluster at any time.

use std::cell::{OnceCell, RefCell};
use std::collections::BTreeMap;
use std::sync::Arc;

use context::excerpt;
use protocol::messages::{MetadataRequest, MetadataResponse};
use runtime::task::compute;
use transport::ClientConfig;

use super::Connection;
use crate::error::SourceError;
use crate::settings::{Address, Settings};

/// How many listed brokers are tried before the bootstrap addresses.
const BROKERS_TRIED_MAX: usize = 3;

pub(crate) struct Source {
    pub(crate) settings: Settings,
    /// Unset only for a new link, until its first connection.
    cluster_id: OnceCell<String>,
    tls: OnceCell<Arc<ClientConfig>>,
    /// As of the latest Metadata response.
    brokers: RefCell<BTreeMap<i32, Address>>,
}

impl Source {
    pub(crate) fn new(settings: Settings, cluster_id: Option<&str>) -> Source {
        let cluster_id = cluster_id.map_or_else(OnceCell::new, |id| id.to_owned().into());
        Source { settings, cluster_id, tls: OnceCell::new(), brokers: RefCell::default() }
    }

    pub(crate) fn cluster_id(&self) -> &str {
        self.cluster_id.get().map_or("", String::as_str)
    }

    pub(crate) fn broker_ids(&self) -> Vec<i32> {
        self.brokers.borrow().keys().copied().collect()
    }

    pub(crate) async fn connect_to(&self, broker: i32) -> Result<Connection, SourceError> {
        let address = self.brokers.borrow().get(&broker).cloned();
        self.connect(&address.ok_or(SourceError::UnknownBroker(broker))?).await
    }

    /// Connects to a random broker, so that one with stale metadata cannot mislead for long. The
    /// error is [`SourceError::OtherCluster`] only if a bootstrap address leads to another cluster
    /// and nothing leads to the source.
    pub(crate) async fn connect_to_any(&self) -> Result<Connection, SourceError> {
        let listed = rotated(self.brokers.borrow().values().cloned().collect());
        for address in listed.iter().take(BROKERS_TRIED_MAX) {
            if let Ok(connection) = self.connect(address).await {
                return Ok(connection);
            }
        }
        let mut failure = None;
        for address in rotated(self.settings.bootstrap.clone()) {
            match self.connect(&address).await {
                Ok(connection) => return Ok(connection),
                Err(_) if matches!(failure, Some(SourceError::OtherCluster { .. })) => {}
                Err(error) => failure = Some(error),
            }
        }
        Err(failure.expect("a link has a bootstrap address"))
    }

    async fn connect(&self, address: &Address) -> Result<Connection, SourceError> {
        let (tls, credentials) = (self.tls_config().await?, self.settings.credentials.clone());
        let mut connection = Connection::open(address, tls, credentials).await?;
        let response =
            connection.call(&MetadataRequest::default().with_topics(Some(Vec::new()))).await?;
        let found = excerpt(response.cluster_id.as_deref().unwrap_or_default());
        let expected = self.cluster_id.get_or_init(|| found.to_owned());
        if found != expected {
            let (address, expected) = (connection.address, expected.clone());
            return Err(SourceError::OtherCluster { address, expected, found: found.to_owned() });
        }
        if self.brokers.borrow().is_empty() {
            self.note_brokers(&response);
        }
        Ok(connection)
    }

    pub(super) fn note_brokers(&self, response: &MetadataResponse) {
        let listed = response.brokers.iter().filter_map(|broker| {
            let address = (excerpt(&broker.host).to_owned(), u16::try_from(broker.port).ok()?);
            Some((broker.node_id.0, address))
        });
        self.brokers.replace(listed.collect());
    }

    async fn tls_config(&self) -> Result<Option<Arc<ClientConfig>>, SourceError> {
        let Some(settings) = &self.settings.tls else { return Ok(None) };
        if self.tls.get().is_none() {
            let settings = settings.clone();
            let config = compute(move || settings.load()?.client()).await;
            let _ = self.tls.set(config.map_err(|e| SourceError::Settings(e.to_string()))?);
        }
        Ok(self.tls.get().cloned())
    }
}

fn rotated(mut addresses: Vec<Address>) -> Vec<Address> {
    if !addresses.is_empty() {
        let first = runtime::random::below(addresses.len() as u64);
        addresses.rotate_left(first as usize);
    }
    addresses
}
