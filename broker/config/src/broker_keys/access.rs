//! Keys that Kafka's authorizer plug-in defines, and Millrace's own keys for users and auditing.

use crate::key::{Key, boolean, int, long, password, string};
use crate::key_format::KeyFormat::V1;
use crate::validator::Validator::{AtLeast, Between};

#[rustfmt::skip]
pub(super) const KEYS: &[Key] = &[
    string("super.users", V1).internal()
        .applied("Principals that may do everything regardless of ACLs, separated by semicolons, such as User:admin;Role:operators."),
    boolean("allow.everyone.if.no.acl.found", V1).default("false").internal()
        .applied("Whether everyone may access a resource to which no ACL applies. If false, only super users may."),
    password("millrace.bootstrap.scram.users", V1)
        .applied("SCRAM users to create if the cluster has never had any, in the syntax of kafka-storage --add-scram and separated by semicolons: SCRAM-SHA-512=[name=admin,password=secret]."),
    string("millrace.audit.log.path", V1)
        .applied("File to which authentications, denials and administrative changes are appended as JSON lines. If unset, only denials are logged, in the node's log."),
    long("millrace.audit.log.file.bytes", V1).default("104857600").valid(AtLeast(4096)).low()
        .applied("Size at which the audit log is rotated."),
    int("millrace.audit.log.files", V1).default("10").valid(Between(2, 1000)).low()
        .applied("Number of audit log files that are kept, including the current one."),
    int("millrace.audit.events.per.second", V1).default("1000").valid(AtLeast(1)).low()
        .applied("Maximum audit events per second of each kind except committed changes; further events are counted and dropped."),
];
