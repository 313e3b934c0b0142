//! Ends a client's wait from another thread.

use std::sync::Arc;

use crate::Error;

/// Ends the [wait](crate::Client::wait) of its client, from any thread.
#[derive(Debug, Clone)]
pub struct Waker(pub(super) Arc<mio::Waker>);

impl Waker {
    /// Makes the current or the next wait return. Any poll may consume the wake-up, so check for
    /// your own work after each.
    ///
    /// # Errors
    /// [`Error::Io`] if the operating system's poller fails.
    pub fn wake(&self) -> Result<(), Error> {
        self.0.wake().map_err(|error| Error::io(&error))
    }
}
