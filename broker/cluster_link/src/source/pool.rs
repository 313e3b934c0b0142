//! Keeps one connection per source broker for requests other than Fetch.
//!
//! A caller takes a connection and puts it back after a complete exchange, so an error or a
//! cancellation closes it.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};

use super::{Connection, Source, SourceTopics};
use crate::error::SourceError;

pub(crate) struct Pool {
    pub(crate) source: Source,
    idle: RefCell<BTreeMap<i32, Connection>>,
}

impl Pool {
    pub(crate) fn new(source: Source) -> Pool {
        Pool { source, idle: RefCell::default() }
    }

    pub(crate) async fn take(&self, broker: i32) -> Result<Connection, SourceError> {
        let idle = self.idle.borrow_mut().remove(&broker);
        match idle.filter(|connection| !connection.is_expiring()) {
            Some(connection) => Ok(connection),
            None => self.source.connect_to(broker).await,
        }
    }

    pub(crate) fn put(&self, broker: i32, connection: Connection) {
        self.idle.borrow_mut().insert(broker, connection);
    }

    /// Runs `exchange` with a random broker. It may run twice, since an idle connection may have
    /// been closed.
    pub(crate) async fn with_any<T>(
        &self,
        exchange: impl AsyncFn(&mut Connection) -> Result<T, SourceError>,
    ) -> Result<T, SourceError> {
        let brokers = self.source.broker_ids();
        self.idle.borrow_mut().retain(|broker, _| brokers.binary_search(broker).is_ok());
        let chosen = brokers.get(runtime::random::below(brokers.len().max(1) as u64) as usize);
        if let Some(broker) = chosen.copied()
            && let Ok(mut connection) = self.take(broker).await
            && let Ok(result) = exchange(&mut connection).await
        {
            self.put(broker, connection);
            return Ok(result);
        }
        exchange(&mut self.source.connect_to_any().await?).await
    }

    /// Runs `exchange` with every broker in turn, also with those that only a later one lists.
    pub(crate) async fn with_each(
        &self,
        mut exchange: impl AsyncFnMut(&mut Connection) -> Result<(), SourceError>,
    ) -> Result<(), SourceError> {
        // Renews the list of brokers.
        self.topics(Some(&[])).await?;
        let (mut listed, mut asked) = (BTreeSet::new(), BTreeSet::new());
        loop {
            listed.extend(self.source.broker_ids());
            let Some(&broker) = listed.difference(&asked).next() else { return Ok(()) };
            let mut connection = self.take(broker).await?;
            exchange(&mut connection).await?;
            self.put(broker, connection);
            asked.insert(broker);
        }
    }

    /// Like [`Pool::topics`], with every topic and partition that any broker knows. One broker's
    /// metadata may lag, but a leader knows each partition for which it has acknowledged a record.
    pub(crate) async fn topics_of_all_brokers(
        &self,
        names: Option<&[&str]>,
    ) -> Result<SourceTopics, SourceError> {
        let mut all = SourceTopics::default();
        self.with_each(async |it| {
            all.merge(SourceTopics::read(&self.source, it, names).await?).await
        })
        .await?;
        Ok(all)
    }

    /// The metadata of the named topics, or of all, as one broker has it.
    pub(crate) async fn topics(&self, names: Option<&[&str]>) -> Result<SourceTopics, SourceError> {
        self.with_any(async |it| SourceTopics::read(&self.source, it, names).await).await
    }
}
