//! Transactions and producer ids.
//! Names, types, defaults and validators are those of Kafka 4.3.1 (class `KafkaConfig`).

use super::reasons::PACED;
use crate::key::{Key, boolean, int, short};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::AtLeast;

const NO_BACKOFF: &str = "requests wait in the coordinator for the previous transaction";

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    int("transaction.state.log.min.isr", V1).default("2").valid(AtLeast(1)).high()
        .applied("Set on a new `__transaction_state`, whose records always wait for a majority."),
    int("transaction.state.log.load.buffer.size", V1).default("5242880").valid(AtLeast(1)).high()
        .no_effect("a coordinator loads its partition in reads of 1 MiB"),
    short("transaction.state.log.replication.factor", V1).default("3").valid(AtLeast(1)).high()
        .applied("Replicas of `__transaction_state`; fewer while the cluster has fewer nodes."),
    int("transaction.state.log.num.partitions", V1).default("50").valid(AtLeast(1)).high()
        .applied("Partitions of a new `__transaction_state`."),
    int("transaction.state.log.segment.bytes", V1).default("104857600").valid(AtLeast(1)).high()
        .applied("`segment.bytes` of a new `__transaction_state`."),
    boolean("transaction.partition.verification.enable", V1).default("true").low().dynamic()
        .applied("Checks that a partition was added to a transaction before the first write."),
    int("producer.id.expiration.ms", V1).default("86400000").valid(AtLeast(1)).low().dynamic()
        .applied("The state of an idle producer expires after this time."),
    int("producer.id.expiration.check.interval.ms", V1).default("600000").valid(AtLeast(1)).low().internal()
        .no_effect(PACED),
    int("transactional.id.expiration.ms", V1).default("604800000").valid(AtLeast(1)).high()
        .applied("A transactional id without an open transaction expires after this time."),
    int("transaction.max.timeout.ms", V1).default("900000").valid(AtLeast(1)).high()
        .applied("The highest `transaction.timeout.ms` that a producer may use."),
    int("transaction.abort.timed.out.transaction.cleanup.interval.ms", V1).default("10000").valid(AtLeast(1)).low()
        .applied("Interval of the check that aborts timed-out transactions."),
    int("transaction.remove.expired.transaction.cleanup.interval.ms", V1).default("3600000").valid(AtLeast(1)).low()
        .applied("Interval of the check that removes expired transactional ids."),
    boolean("transaction.two.phase.commit.enable", V1).default("false").low()
        .no_effect("two-phase commit (KIP-939) is not supported"),
    int("add.partitions.to.txn.retry.backoff.max.ms", V1).default("100").valid(AtLeast(0)).high()
        .no_effect(NO_BACKOFF),
    int("add.partitions.to.txn.retry.backoff.ms", V1).default("20").valid(AtLeast(1)).high()
        .no_effect(NO_BACKOFF),
];
