//! The stored form of security records, and snapshots.

use security::{
    DelegationToken, Principal, ScramCredential, ScramMechanism, SecurityImage, SecurityRecord,
};

use crate::authorization::acl;
use crate::quotas::set;

fn credential(credential: Option<ScramCredential>) -> SecurityRecord {
    let mechanism = ScramMechanism::Sha512;
    SecurityRecord::SetScramCredential { user: "a".into(), mechanism, credential }
}

/// A record of each kind with its bytes, which must never change.
fn golden() -> Vec<(SecurityRecord, &'static [u8])> {
    let (role, member) = (Principal::role("r"), Principal::user("a"));
    let keys = ScramCredential {
        salt: vec![1],
        stored_key: vec![2],
        server_key: vec![3],
        iterations: 4096,
    };
    const TOKEN: &[u8] = b"\x05\x01i\x06User:a\x06User:b\x01\x06User:c\x02\x04\x06\
        0123456789abcdef0123456789abcdef\x01\x00\x01\x01\x01\x02\x01\x03\x80\x20";
    let token: DelegationToken = postcard::from_bytes(&TOKEN[1..]).unwrap();
    assert_eq!((token.issued_ms, token.expiry_ms, token.expiry_ms_max), (1, 2, 3));
    assert_eq!((token.owner.name(), token.requester.name()), ("a", "b"));
    vec![
        (
            SecurityRecord::CreateAcl(acl("Allow User:a * Write Prefixed t")),
            b"\x00\x00\x01\x01t\x06User:a\x01*\x02\x01",
        ),
        (
            SecurityRecord::DeleteAcl(acl("Deny User:a * All Literal t")),
            b"\x01\x00\x00\x01t\x06User:a\x01*\x00\x00",
        ),
        (
            SecurityRecord::RemoveRoleMember { role: role.clone(), member: member.clone() },
            b"\x03\x06Role:r\x06User:a",
        ),
        (SecurityRecord::AddRoleMember { role, member }, b"\x02\x06Role:r\x06User:a"),
        (credential(Some(keys)), b"\x04\x01a\x01\x01\x01\x01\x01\x02\x01\x03\x80\x20"),
        (SecurityRecord::RemoveToken { id: "i".into() }, b"\x06\x01i"),
        (SecurityRecord::SetToken(Box::new(token)), TOKEN),
        (
            SecurityRecord::SetTokenRoles { id: "i".into(), roles: vec![Principal::role("r")] },
            b"\x09\x01i\x01\x06Role:r",
        ),
        (
            set("user=u client-id", "consumer_byte_rate", 2.0),
            b"\x07\x02\x01u\x01\x00\x01\x01\x00\x00\x00\x00\x00\x00\x00\x40",
        ),
        (SecurityRecord::HadScramCredentials, b"\x08"),
    ]
}

fn replay<'a>(records: impl IntoIterator<Item = &'a SecurityRecord>) -> SecurityImage {
    let mut image = SecurityImage::default();
    records.into_iter().for_each(|record| image.apply(record));
    image
}

#[test]
fn every_record_keeps_its_bytes() {
    for (record, bytes) in golden() {
        assert_eq!(postcard::to_vec(&record).unwrap(), bytes, "{record}");
        assert_eq!(postcard::from_bytes::<SecurityRecord>(bytes).unwrap(), record);
    }
}

#[test]
fn a_snapshot_recreates_the_image_and_remembers_deleted_credentials() {
    assert_eq!(SecurityImage::default().to_records(), []);
    let mut image = replay(golden().iter().map(|(record, _)| record));
    assert_eq!(image.to_records().len(), 7);
    assert_eq!(replay(&image.to_records()), image);
    image.apply(&credential(None));
    let restored = replay(&image.to_records());
    assert!(restored.had_scram_credentials() && restored.scram_users().len() == 0);
}

#[test]
fn each_entry_counts_once_with_its_names_until_it_is_removed() {
    let records: Vec<_> = golden().into_iter().map(|(record, _)| record).collect();
    let mut image = replay(records.iter().chain(&records));
    assert_eq!(image.bytes(), 4 * 512 + 8 + 12 + 2 + 1);
    assert_eq!(replay(&image.to_records()).bytes(), image.bytes());
    let SecurityRecord::SetQuota { entity, kind, .. } =
        set("user=u client-id", "consumer_byte_rate", 2.0)
    else {
        panic!("not a quota");
    };
    for removal in [
        SecurityRecord::DeleteAcl(acl("Allow User:a * Write Prefixed t")),
        SecurityRecord::RemoveRoleMember {
            role: Principal::role("r"),
            member: Principal::user("a"),
        },
        credential(None),
        SecurityRecord::SetQuota { entity, kind, value: None },
    ] {
        assert!(image.growth(&removal) < -512, "{removal}");
        image.apply(&removal);
    }
    assert_eq!(image.bytes(), 0);
}
