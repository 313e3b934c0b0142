//! A member's acknowledgements for one partition, and their validation.

/// The outcome that a member reports for records.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Acknowledgement {
    /// The offset has no record.
    Gap,
    Accept,
    Release,
    Reject,
    /// Restarts the acquisition lock (KIP-1222).
    Renew,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AcknowledgeError {
    #[error("the acknowledgement batches are out of order or have invalid types")]
    Malformed,
    #[error("offset {offset} is past the acquired records")]
    PastAcquired { offset: i64 },
    #[error("the member does not hold the acquisition lock of offset {offset}")]
    NotHeld { offset: i64 },
    #[error("renewing acquisition locks is not enabled for the group")]
    RenewDisabled,
}

/// First offset, last offset and outcome of ascending ranges that do not overlap.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Acknowledgements(pub(super) Vec<(i64, i64, Acknowledgement)>);

impl Acknowledgements {
    /// More ranges than a window has records cannot be valid.
    const RANGES_MAX: usize = 32_768;

    /// Appends one batch of a request. `types` has one entry for the batch, or one per offset.
    pub fn push(
        &mut self,
        first_offset: i64,
        last_offset: i64,
        types: &[i8],
        may_renew: bool,
    ) -> Result<(), AcknowledgeError> {
        let previous = self.0.last().map_or(-1, |(_, last, _)| *last);
        if first_offset <= previous || last_offset < first_offset {
            return Err(AcknowledgeError::Malformed);
        }
        if types.len() != 1 && last_offset - first_offset != types.len() as i64 - 1 {
            return Err(AcknowledgeError::Malformed);
        }
        let mut first = first_offset;
        for run in types.chunk_by(|a, b| a == b) {
            let outcome = match run[0] {
                _ if self.0.len() == Self::RANGES_MAX => return Err(AcknowledgeError::Malformed),
                0 => Acknowledgement::Gap,
                1 => Acknowledgement::Accept,
                2 => Acknowledgement::Release,
                3 => Acknowledgement::Reject,
                4 if may_renew => Acknowledgement::Renew,
                _ => return Err(AcknowledgeError::Malformed),
            };
            let last = if types.len() == 1 { last_offset } else { first + (run.len() as i64 - 1) };
            self.0.push((first, last, outcome));
            first = last.saturating_add(1);
        }
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of offsets with this outcome.
    pub fn count(&self, outcome: Acknowledgement) -> u64 {
        let ranges = self.0.iter().filter(|range| range.2 == outcome);
        ranges.map(|(first, last, _)| last.abs_diff(*first) + 1).sum()
    }
}
