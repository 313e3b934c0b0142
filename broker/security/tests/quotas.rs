//! Quota precedence and validation.

use security::QuotaKind::{ConsumerByteRate, ProducerByteRate};
use security::{InvalidQuota, QuotaEntity, SecurityImage, SecurityRecord};

/// Parses `user=a client-id`, where a type without a name is the default.
fn entity(text: &str) -> Result<QuotaEntity, InvalidQuota> {
    QuotaEntity::from_components(text.split_whitespace().map(|part| match part.split_once('=') {
        Some((kind, name)) => (kind, Some(name)),
        None => (part, None),
    }))
}

pub fn set(text: &str, key: &str, value: f64) -> SecurityRecord {
    let entity = entity(text).unwrap();
    let (kind, value) = entity.setting(key, value).unwrap();
    SecurityRecord::SetQuota { entity, kind, value: Some(value) }
}

#[test]
fn the_most_specific_quota_applies_and_decides_who_shares_it() {
    let (user, client) = (Some("u"), Some("c"));
    let by_precedence = [
        ("user=u client-id=c", user, client),
        ("user=u client-id", user, client),
        ("user=u", user, None),
        ("user client-id=c", user, client),
        ("user client-id", user, client),
        ("user", user, None),
        ("client-id=c", None, client),
        ("client-id", None, client),
    ];
    let mut image = SecurityImage::default();
    for (limit, (text, ..)) in (1..).zip(by_precedence) {
        image.apply(&set(text, "producer_byte_rate", f64::from(limit)));
    }
    assert_eq!(image.quotas().for_client(ConsumerByteRate, "u", "c"), None);
    for (limit, (text, user, client)) in (1..).zip(by_precedence) {
        let quota = image.quotas().for_client(ProducerByteRate, "u", "c").unwrap();
        assert_eq!((quota.limit, quota.user, quota.client_id), (f64::from(limit), user, client));
        let entity = entity(text).unwrap();
        image.apply(&SecurityRecord::SetQuota { entity, kind: ProducerByteRate, value: None });
    }
    assert_eq!(image, SecurityImage::default());
}

#[test]
fn an_address_has_its_own_quota_in_any_notation_or_the_default() {
    let mut image = SecurityImage::default();
    image.apply(&set("ip=0:0:0:0:0:0:0:1", "connection_creation_rate", 1.0));
    image.apply(&set("ip=10.0.0.1", "connection_creation_rate", 2.0));
    image.apply(&set("ip", "connection_creation_rate", 3.0));
    let limit = |address: &str| image.quotas().for_address(address.parse().unwrap()).unwrap().limit;
    assert_eq!(["::1", "::ffff:10.0.0.1", "10.0.0.2"].map(limit), [1.0, 2.0, 3.0]);
}

#[test]
fn invalid_entities_and_values_are_rejected() {
    assert_eq!(entity(""), Err(InvalidQuota::EmptyEntity));
    assert_eq!(entity("group=g"), Err(InvalidQuota::EntityType));
    assert_eq!(entity("user="), Err(InvalidQuota::Name));
    assert_eq!(entity("user ip"), Err(InvalidQuota::Combination));
    assert_eq!(entity("ip=nowhere"), Err(InvalidQuota::Address));
    let user = entity("user").unwrap();
    for value in [0.0, -1.0, 1.5, f64::NAN, f64::INFINITY] {
        assert!(user.setting("producer_byte_rate", value).is_err(), "{value}");
    }
    assert!(user.setting("request_percentage", 1.5).is_ok());
    assert!(user.setting("connection_creation_rate", 1.0).is_err());
}
