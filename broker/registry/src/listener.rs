//! The registry's port: login, and the step from the listener's thread to a worker.

use std::time::Duration;

use http_server::{Handler, Limits, LoginError, Port, Request, Response, StatusCode, blocking};

use crate::error::ApiError;
use crate::media_type::failure;
use crate::registry::Registry;

impl Registry {
    /// Serves the REST API on a thread of its own, until the process exits.
    ///
    /// # Errors
    /// If the operating system refuses the thread.
    pub fn serve(&self, port: Port) -> Result<(), String> {
        let limits = Limits {
            connections_max: 256,
            // The largest schema, as a JSON string.
            body_bytes_max: 2 << 20,
            connection_timeout: Duration::from_secs(60),
            workers_max: 32,
            ..Limits::default()
        };
        port.serve(limits, self.clone())
    }
}

impl Handler for Registry {
    async fn respond(&self, request: Request) -> Response {
        let caller = match self.0.broker.authenticate(&request).await {
            Ok(caller) => caller,
            Err(error @ LoginError::NotReady) => {
                return failure(&ApiError::http(StatusCode::SERVICE_UNAVAILABLE, error));
            }
            Err(error) => return failure(&ApiError::http(StatusCode::UNAUTHORIZED, error)),
        };
        if let Some(response) = self.handle_cached(&caller, &request) {
            return response;
        }
        let registry = self.clone();
        blocking(move || registry.handle(&caller, request)).await
    }

    fn reject(&self, status: StatusCode, message: &str) -> Response {
        failure(&ApiError::http(status, message))
    }
}
