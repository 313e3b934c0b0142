//! The produce routes of Confluent's REST Proxy, versions 2 and 3, and the metadata routes that
//! their clients call first.
//!
//! `produce_v2` and `produce_v3` read a body into a `sink`, which encodes the records with their
//! `writer_schemas`. A body is never parsed into a tree, so numbers keep their digits.

mod cluster;
mod decoder;
mod formats;
mod object_ends;
mod produce_v2;
mod produce_v3;
mod records_v3;
mod routes;
mod sink;
mod stream_body;
mod stream_v3;
mod topics;
mod writer_schemas;

pub(crate) use decoder::Decoder;
pub(crate) use object_ends::ObjectEnds;
pub(crate) use routes::{route_root, route_v2, route_v3};
