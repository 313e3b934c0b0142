//! The recovery from lost nodes. Only Millrace serves it.

use crate::client::Client;
use crate::error::ClientError;
pub use protocol::recovery::Recovery;

impl Client {
    /// Plans or executes a recovery. Returns the error code and the report as JSON, whose fields
    /// `docs/operate/recovery.md` lists, or `None` if the broker does not know the request.
    pub fn recover(&mut self, recovery: &Recovery) -> Result<Option<(i16, Vec<u8>)>, ClientError> {
        let response = self.ask(&recovery.request())?;
        let report = protocol::recovery::report(&response);
        if report.is_none() {
            ClientError::check(|| "recover from lost nodes".to_owned(), response.error_code, None)?;
        }
        Ok(report.map(|json| (response.error_code, json.to_vec())))
    }
}
