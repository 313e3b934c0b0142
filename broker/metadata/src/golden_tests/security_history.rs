//! The security records of the golden history; all but a token's roles are of format version 3.
//!
//! The lists of variants are written out. With each enum's `ALL`, a new variant would pass as
//! version 3.

use security::{
    Acl, EntityName, Operation, PatternType, Permission, Principal, QuotaEntity, QuotaKind,
    ResourceType, ScramCredential, ScramMechanism, SecurityRecord,
};

use crate::MetadataRecord;

type Golden = (SecurityRecord, Vec<u8>);

/// A token has private fields; the tests of `security` check what these bytes mean.
const TOKEN: &[u8] =
    b"\x05\x01i\x06User:a\x06User:a\x00\x02\x04\x06ABCDEFGHIJKLMNOPQRSTUVWXYZ012345\x00";

pub(super) fn security_history() -> impl Iterator<Item = (MetadataRecord, Vec<u8>)> {
    let all = [acls(), users(), quotas()].into_iter().flatten();
    all.map(|(record, bytes)| {
        (MetadataRecord::Security(record), [&[3, 1, 0x15], &bytes[..]].concat())
    })
}

/// A token with roles, once format version 7 is finalized.
pub(super) fn token_roles() -> [(MetadataRecord, Vec<u8>); 2] {
    let token = postcard::from_bytes(TOKEN).unwrap();
    let roles = SecurityRecord::SetTokenRoles { id: "i".into(), roles: vec![Principal::role("r")] };
    [
        (MetadataRecord::Security(token), [&b"\x03\x01\x15"[..], TOKEN].concat()),
        (MetadataRecord::Security(roles), b"\x07\x01\x15\x09\x01i\x01\x06Role:r".to_vec()),
    ]
}

fn acls() -> Vec<Golden> {
    use Operation::*;
    use ResourceType::*;
    #[rustfmt::skip]
    let operations = [
        All, Read, Write, Create, Delete, Alter, Describe, ClusterAction, DescribeConfigs,
        AlterConfigs, IdempotentWrite, CreateTokens, DescribeTokens, TwoPhaseCommit,
    ];
    let first = Acl {
        resource_type: Topic,
        pattern_type: PatternType::Literal,
        resource_name: "t".into(),
        principal: Principal::user("a"),
        host: "*".into(),
        operation: All,
        permission: Permission::Deny,
    };
    let bytes = |head: [u8; 3], tail: [u8; 2]| [&head[..], b"\x01t\x06User:a\x01*", &tail].concat();
    let mut out = Vec::new();
    for (operation, at) in operations.into_iter().zip(0..) {
        let acl = Acl { operation, ..first.clone() };
        out.push((SecurityRecord::CreateAcl(acl), bytes([0, 0, 0], [at, 0])));
    }
    let (pattern_type, permission) = (PatternType::Prefixed, Permission::Allow);
    let types = [Topic, Group, Cluster, TransactionalId, DelegationToken, User];
    for (resource_type, at) in types.into_iter().zip(0..) {
        let acl = Acl { resource_type, pattern_type, permission, ..first.clone() };
        out.push((SecurityRecord::CreateAcl(acl), bytes([0, at, 1], [0, 1])));
    }
    out.push((SecurityRecord::DeleteAcl(first), bytes([1, 0, 0], [0, 0])));
    out
}

fn users() -> Vec<Golden> {
    let (role, member) = (Principal::role("r"), Principal::user("a"));
    let keys =
        ScramCredential { salt: vec![1], stored_key: vec![2], server_key: vec![3], iterations: 4 };
    let set = |mechanism, credential| SecurityRecord::SetScramCredential {
        user: "a".into(),
        mechanism,
        credential,
    };
    let golden: [(SecurityRecord, &[u8]); 7] = [
        (
            SecurityRecord::AddRoleMember { role: role.clone(), member: member.clone() },
            b"\x02\x06Role:r\x06User:a",
        ),
        (SecurityRecord::RemoveRoleMember { role, member }, b"\x03\x06Role:r\x06User:a"),
        (SecurityRecord::HadScramCredentials, b"\x08"),
        (set(ScramMechanism::Sha256, Some(keys)), b"\x04\x01a\x00\x01\x01\x01\x01\x02\x01\x03\x04"),
        (set(ScramMechanism::Sha512, None), b"\x04\x01a\x01\x00"),
        (postcard::from_bytes(TOKEN).unwrap(), TOKEN),
        (SecurityRecord::RemoveToken { id: "i".into() }, b"\x06\x01i"),
    ];
    golden.map(|(record, bytes)| (record, bytes.to_vec())).into()
}

fn quotas() -> Vec<Golden> {
    let kinds = [
        QuotaKind::ProducerByteRate,
        QuotaKind::ConsumerByteRate,
        QuotaKind::RequestPercentage,
        QuotaKind::ControllerMutationRate,
        QuotaKind::ConnectionCreationRate,
    ];
    let (user, client_id) = (EntityName::Named("u".into()), EntityName::Default);
    let entity = QuotaEntity { user, client_id, ip: EntityName::Absent };
    let limit = 2f64.to_le_bytes();
    let set = |(kind, at): (QuotaKind, u8)| {
        let (entity, value) = (entity.clone(), Some(postcard::from_bytes(&limit).unwrap()));
        let bytes = [&b"\x07\x02\x01u\x01\x00"[..], &[at, 1], &limit].concat();
        (SecurityRecord::SetQuota { entity, kind, value }, bytes)
    };
    kinds.into_iter().zip(0..).map(set).collect()
}
