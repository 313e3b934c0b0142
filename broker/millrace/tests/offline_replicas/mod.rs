//! One partition's files fail on one node: that replica goes offline, everything else continues,
//! and the replica is rebuilt when its files work again.

mod clustered;
mod fixtures;
mod single_node;
