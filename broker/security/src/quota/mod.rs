//! Client quotas (KIP-13, KIP-55, KIP-124, KIP-546, KIP-599, KIP-612): the configured limits, which
//! of them applies to a request, and the buckets that measure usage against them.

mod buckets;
mod entity;
mod table;

pub use buckets::{Balance, QuotaBuckets};
pub use entity::{EntityName, InvalidQuota, QuotaEntity, QuotaKind, QuotaValue};
pub use table::{Quota, Quotas};
