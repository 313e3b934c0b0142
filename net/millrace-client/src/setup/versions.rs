//! The API versions that a broker serves, from its ApiVersions response.

use std::ops::RangeInclusive;

use protocol::ApiKey;
use protocol::wire::{Reader, WireError};

use crate::Error;
use crate::wire::{Api, tagged_field};

/// Above Kafka's highest API key.
const API_KEYS_MAX: usize = 128;
const FINALIZED_FEATURES_TAG: u32 = 2;

/// What a broker serves.
#[derive(Debug, Clone, Default)]
pub struct Versions {
    /// By API key.
    ranges: Vec<Option<(i16, i16)>>,
    /// Whether transaction version 2 (KIP-890) is finalized.
    pub(crate) has_transactions_v2: bool,
}

impl Versions {
    pub fn range(&self, api_key: i16) -> Option<RangeInclusive<i16>> {
        self.ranges.get(api_key as usize)?.map(|(min, max)| min..=max)
    }

    /// The highest of the `known` versions that the broker serves.
    pub fn highest(&self, api: ApiKey, known: RangeInclusive<i16>) -> Option<i16> {
        let served = self.range(api as i16)?;
        let version = *known.end().min(served.end());
        (version >= *known.start().max(served.start())).then_some(version)
    }

    pub(crate) fn choose(&self, api: Api) -> Option<i16> {
        self.highest(api.key, api.min..=api.max)
    }

    /// Errors: `Protocol`.
    pub(crate) fn require(&self, api: Api) -> Result<(), Error> {
        let problem = || format!("it does not serve {:?} in version {}", api.key, api.min);
        self.choose(api).map(drop).ok_or_else(|| Error::protocol(problem()))
    }

    /// Reads a response from after its error code.
    pub(super) fn read(body: &mut Reader<'_>, is_flexible: bool) -> Result<Versions, WireError> {
        let mut versions = Versions { ranges: vec![None; API_KEYS_MAX], ..Versions::default() };
        for _ in 0..body.array_len(is_flexible)? {
            let (key, range) = (body.i16()?, (body.i16()?, body.i16()?));
            if let Some(known) = versions.ranges.get_mut(key as usize) {
                *known = Some(range);
            }
            if is_flexible {
                body.skip_tagged_fields()?;
            }
        }
        if is_flexible {
            let _throttle_ms = body.i32()?;
            if let Some(features) = tagged_field(body, FINALIZED_FEATURES_TAG)? {
                versions.read_finalized_features(&mut Reader::new(features))?;
            }
        }
        Ok(versions)
    }

    fn read_finalized_features(&mut self, field: &mut Reader<'_>) -> Result<(), WireError> {
        for _ in 0..field.nullable_array(true)?.unwrap_or(0) {
            let (name, level, _min_level) = (field.string(true)?, field.i16()?, field.i16()?);
            self.has_transactions_v2 |= name == b"transaction.version" && level >= 2;
            field.skip_tagged_fields()?;
        }
        Ok(())
    }
}
