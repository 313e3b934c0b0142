//! The recovery from lost nodes. Only Millrace serves it.

use crate::client::Client;
use crate::error::ClientError;
use protocol::messages::ElectLeadersRequest;
use protocol::recovery::RestoredOffsets;
pub use protocol::recovery::{Recovery, RecoveryFlags};

impl Client {
    /// Plans or executes a recovery. Returns the error code and the report as JSON, whose fields
    /// `docs/reference/recovery.md` lists, or `None` if the broker does not know the request.
    pub fn recover(&mut self, recovery: &Recovery) -> Result<Option<(i16, Vec<u8>)>, ClientError> {
        self.ask_for_report(&recovery.request())
    }

    /// Like [`Client::recover`], with further flags.
    pub fn recover_with(
        &mut self,
        recovery: &Recovery,
        flags: RecoveryFlags,
    ) -> Result<Option<(i16, Vec<u8>)>, ClientError> {
        self.ask_for_report(&recovery.request_with(flags))
    }

    /// Ends the pending restore of the `restored` partitions of `__consumer_offsets`. Without any, it
    /// gets the offsets that a recovery has lost. Returns what [`Client::recover`] does.
    pub fn lost_offsets(
        &mut self,
        restored: &[i32],
    ) -> Result<Option<(i16, Vec<u8>)>, ClientError> {
        self.ask_for_report(&RestoredOffsets(restored.to_vec()).request())
    }

    fn ask_for_report(
        &mut self,
        request: &ElectLeadersRequest,
    ) -> Result<Option<(i16, Vec<u8>)>, ClientError> {
        let response = self.ask(request)?;
        let report = protocol::recovery::report(&response);
        if report.is_none() {
            ClientError::check(|| "recover from lost nodes".to_owned(), response.error_code, None)?;
        }
        Ok(report.map(|json| (response.error_code, json.to_vec())))
    }
}
