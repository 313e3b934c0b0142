//! The part of the history that reverses a link, and copies access rules through it.

use security::{
    Acl, EntityName, Operation, PatternType, Permission, Principal, QuotaEntity, QuotaKind,
    ResourceType, SecurityRecord,
};

use crate::{
    AccessEntry, BatchSummary, FormatVersion, Link, LinkRecord, MetadataRecord, Mirror,
    MirrorState, OriginRecord, PartitionPoint, PromotionPoint, RecordChecksum, TopicId,
};

#[rustfmt::skip]
pub(super) fn link_history() -> Vec<(MetadataRecord, Vec<u8>)> {
    let (topic, source_id) = (TopicId([b'L'; 16]), TopicId([b'S'; 16]));
    let link = Link {
        name: "r".into(),
        source_cluster_id: "c".into(),
        settings: Default::default(),
        is_promoted: false,
        promoted_topics: Default::default(),
    };
    let state = MirrorState::Reversing { id: 9 };
    let mirror = Mirror { link: "r".into(), source_name: "t".into(), source_id, state };
    let partitions = vec![PartitionPoint { end: 3, stable: 2 }];
    let point = PromotionPoint { source_cluster_id: "c".into(), source_id, promoted_at_ms: 1, partitions };
    let outer_records = Some([RecordChecksum { before_last: 1, checksum: 8 }, RecordChecksum { before_last: 0, checksum: 9 }]);
    let last = BatchSummary { base: 0, last: 1, fingerprint: 7, is_visible: true, is_transactional: false, is_compacted: true, outer_records };
    let (role, member) = (Principal::role("r"), Principal::user("u"));
    let acl = Acl {
        resource_type: ResourceType::Topic,
        pattern_type: PatternType::Literal,
        resource_name: "t".into(),
        principal: member.clone(),
        host: "*".into(),
        operation: Operation::Read,
        permission: Permission::Allow,
    };
    let entity = QuotaEntity { user: EntityName::Default, ..QuotaEntity::default() };
    let own = |entry| MetadataRecord::Link(LinkRecord::OwnAccess { link: "r".into(), entry });
    let history: Vec<(MetadataRecord, &[u8])> = vec![
        (MetadataRecord::FinalizeFormat { version: FormatVersion::V9 }, b"\x09\x01\x13\x09"),
        (MetadataRecord::CreateTopic { topic, name: "linked".into(), partitions: vec![], configs: vec![] }, b"\x01\x01\x02LLLLLLLLLLLLLLLL\x06linked\x00\x00"),
        (MetadataRecord::Link(LinkRecord::SetPromotionPoint { topic, point }), b"\x09\x01\x19\x03LLLLLLLLLLLLLLLL\x01cSSSSSSSSSSSSSSSS\x02\x01\x06\x04"),
        (MetadataRecord::Link(LinkRecord::SetLastBatches { topic, batches: vec![Some(last), None] }), b"\x09\x01\x19\x05LLLLLLLLLLLLLLLL\x02\x01\x00\x02\x07\x01\x00\x01\x01\x01\x08\x00\x09\x00"),
        (MetadataRecord::Link(LinkRecord::SetLink(link)), b"\x05\x01\x19\x00\x01r\x01c\x00\x00\x00"),
        (MetadataRecord::Origin(OriginRecord::Demote { topic, source: "s".into() }), b"\x09\x01\x16\x02LLLLLLLLLLLLLLLL\x01s"),
        (MetadataRecord::Link(LinkRecord::SetMirror { topic, mirror }), b"\x09\x01\x19\x02LLLLLLLLLLLLLLLL\x01r\x01tSSSSSSSSSSSSSSSS\x03\x09"),
        (MetadataRecord::Security(SecurityRecord::CreateAcl(acl.clone())), b"\x03\x01\x15\x00\x00\x00\x01t\x06User:u\x01*\x01\x01"),
        (own(AccessEntry::Acl(acl)), b"\x09\x01\x19\x04\x01r\x00\x00\x00\x01t\x06User:u\x01*\x01\x01"),
        (own(AccessEntry::Member { role, member }), b"\x09\x01\x19\x04\x01r\x01\x06Role:r\x06User:u"),
        (own(AccessEntry::Quota { entity, kind: QuotaKind::ProducerByteRate }), b"\x09\x01\x19\x04\x01r\x02\x01\x00\x00\x00"),
        (MetadataRecord::Link(LinkRecord::RemoveLink { name: "r".into() }), b"\x05\x01\x19\x01\x01r"),
        (MetadataRecord::DeleteTopic { topic }, b"\x01\x01\x04LLLLLLLLLLLLLLLL"),
    ];
    history.into_iter().map(|(record, bytes)| (record, bytes.to_vec())).collect()
}
