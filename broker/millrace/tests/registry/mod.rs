//! The schema registry: its REST API, its commands, and topics that validate schema ids.

mod api;
mod capacity;
mod clustered;
mod commands;
mod confluent_clients;
mod contexts;
mod headers;
mod message_indexes;
mod rest;
mod secured;
mod worker;
