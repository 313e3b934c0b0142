//! The bad records that a request has left out, and why.

use crate::error::GatewayError;

/// Further records share one short message, which bounds the memory and the response.
const ERRORS_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Skipped {
    /// Among all records of the request, ascending.
    positions: Vec<u32>,
    errors: Vec<GatewayError>,
}

impl Skipped {
    pub(super) fn add(&mut self, position: usize, error: &GatewayError) {
        self.positions.push(position as u32);
        match self.errors.len() {
            0..ERRORS_MAX => {
                let message = error.to_string();
                self.errors.push(GatewayError::coded(error.code(), context::excerpt(&message)));
            }
            ERRORS_MAX => self.errors.push(GatewayError::invalid("skipped")),
            _ => {}
        }
    }

    pub fn count(&self) -> usize {
        self.positions.len()
    }

    pub fn first_errors(&self) -> &[GatewayError] {
        &self.errors[..self.errors.len().min(ERRORS_MAX)]
    }

    /// The error of the record at `position`, or else how many records before it were kept.
    pub(super) fn kept_before(&self, position: usize) -> Result<usize, &GatewayError> {
        match self.positions.binary_search(&(position as u32)) {
            Ok(index) => Err(&self.errors[index.min(ERRORS_MAX)]),
            Err(skipped) => Ok(position - skipped),
        }
    }
}
