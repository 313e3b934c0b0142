//! The data side of share groups (KIP-932): fetching, acknowledging, and the group's offsets.
//!
//! Source: Kafka's `KafkaApis` and `GroupCoordinatorService`.

pub mod acknowledge;
pub mod alter_offsets;
pub mod delete_offsets;
pub mod describe_offsets;
pub mod fetch;
mod member_request;
