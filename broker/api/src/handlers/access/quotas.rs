//! DescribeClientQuotas and AlterClientQuotas (keys 48 and 49, KIP-546).
//!
//! Source: Kafka's `ClientQuotasImage` and `ClientQuotaControlManager`. An entity is altered
//! completely or not at all, and one that a request names twice is not altered.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use protocol::messages::alter_client_quotas_request::OpData;
use protocol::messages::describe_client_quotas_request::ComponentData;
use protocol::messages::{
    AlterClientQuotasRequest, AlterClientQuotasResponse, DescribeClientQuotasRequest,
    DescribeClientQuotasResponse, alter_client_quotas_response as altered,
    describe_client_quotas_response as described,
};
use protocol::{ApiKey, ErrorCode, StrBytes};
use runtime::task::yield_if_slice_used;
use security::{Operation, QuotaEntity, QuotaKind, SecurityImage, SecurityRecord};
use server::{MemoryPermit, Reply};

use super::listing::list;
use super::outcome::{ApiError, Outcome, fields, invalid, too_many, wire};
use crate::codec::{decode, respond};
use crate::request_context::RequestContext;

/// Maximum number of limits in a cluster.
pub(crate) const QUOTAS_MAX: usize = 200_000;

const MATCH_EXACT: i8 = 0;
const MATCH_DEFAULT: i8 = 1;
const MATCH_ANY: i8 = 2;

/// For each entity type of a filter, the wanted name (`Some(None)` is the default), or any.
type Filter<'a> = BTreeMap<&'a str, Option<Option<&'a str>>>;

/// Handles a DescribeClientQuotas request.
pub async fn describe(mut ctx: RequestContext, body: Bytes, mut permit: MemoryPermit) -> Reply {
    let request: DescribeClientQuotasRequest = match decode(&mut ctx, body, &mut permit).await {
        Ok(request) => request,
        Err(reply) => return reply,
    };
    let cluster = ctx.cluster(Operation::DescribeConfigs).map_err(ApiError::from);
    let image = cluster.map(|cluster| cluster.image());
    let listed = list(&ctx, ApiKey::DescribeClientQuotas, move |listing| {
        let image = image?;
        let filter = filter(&request.components)?;
        let quotas = image.security().quotas().iter();
        let entries = quotas.filter(|(entity, _)| matches(&filter, request.strict, entity));
        for (entity, limits) in entries {
            let components = entity.components().map(|(kind, name)| {
                let component = described::EntityData::default().with_entity_type(wire(kind));
                component.with_entity_name(name.map(wire))
            });
            let values = limits.into_iter().map(|(kind, limit)| {
                described::ValueData::default().with_key(wire(kind.key())).with_value(limit.get())
            });
            let entry = described::EntryData::default().with_entity(components.collect());
            listing.push(&entry.with_values(values.collect()))?;
        }
        Ok(())
    });
    let (code, message) = match listed.await {
        Ok(reply) => return reply,
        failed => fields(&failed),
    };
    let failed = DescribeClientQuotasResponse::default()
        .with_error_code(code)
        .with_error_message(message)
        .with_entries(None);
    respond::<DescribeClientQuotasRequest>(&ctx, "", failed, |it| Some(&mut it.throttle_time_ms))
        .await
}

fn filter(components: &[ComponentData]) -> Outcome<Filter<'_>> {
    let mut filter = Filter::new();
    for component in components {
        let kind: &str = &component.entity_type;
        if kind.is_empty() || filter.contains_key(kind) {
            return Err(invalid("An entity type in a filter must not be empty or repeated."));
        }
        if !QuotaEntity::TYPES.contains(&kind) {
            let message = "Unsupported entity type; use user, client-id or ip.";
            return Err(ApiError::new(ErrorCode::UnsupportedVersion, message));
        }
        let wanted = match (component.match_type, component._match.as_deref()) {
            (MATCH_EXACT, Some(name)) => Some(Some(name)),
            (MATCH_DEFAULT, None) => Some(None),
            (MATCH_ANY, None) => None,
            _ => return Err(invalid("Only an exact match has a name, and it must have one.")),
        };
        filter.insert(kind, wanted);
    }
    match filter.contains_key("ip") && filter.len() > 1 {
        true => Err(invalid("An ip filter cannot be combined with user or client-id.")),
        false => Ok(filter),
    }
}

fn matches(filter: &Filter<'_>, strict: bool, entity: &QuotaEntity) -> bool {
    let passes = |(kind, name): &(&str, Option<&str>)| {
        filter.get(kind).is_some_and(|wanted| wanted.is_none_or(|wanted| wanted == *name))
    };
    entity.components().filter(passes).count() == filter.len()
        && (!strict || entity.components().count() == filter.len())
}

/// An entity as a request names it, which may be invalid: names by type.
type Named = BTreeMap<StrBytes, Option<StrBytes>>;

/// Handles an AlterClientQuotas request.
pub async fn alter(
    ctx: RequestContext,
    request: AlterClientQuotasRequest,
) -> AlterClientQuotasResponse {
    let mut entries: BTreeMap<Named, Outcome<Vec<OpData>>> = BTreeMap::new();
    for entry in request.entries {
        yield_if_slice_used().await;
        let named = entry.entity.into_iter().map(|it| (it.entity_type, it.entity_name));
        let duplicate = |ops: &mut Outcome<_>| *ops = Err(invalid("Ignoring duplicate entity."));
        entries.entry(named.collect()).and_modify(duplicate).or_insert(Ok(entry.ops));
    }
    let (entities, validate_only): (Vec<Named>, _) =
        (entries.keys().cloned().collect(), request.validate_only);
    let changed = async {
        let cluster = ctx.cluster(Operation::AlterConfigs)?;
        let change = cluster.change_security(move |image| {
            let mut records = Vec::new();
            let outcomes = entries.into_iter().map(|(named, ops)| {
                let room = QUOTAS_MAX.saturating_sub(image.quotas().len() + records.len());
                records.extend(decide(image, &named, &ops?, room)?);
                Ok(())
            });
            let outcomes: Vec<Outcome> = outcomes.collect();
            (if validate_only { Vec::new() } else { records }, outcomes)
        });
        Ok(change.await?)
    };
    let outcomes = changed.await.unwrap_or_else(|error: ApiError| vec![Err(error); entities.len()]);
    let entries = entities.into_iter().zip(outcomes).map(|(named, outcome)| {
        let components = named.into_iter().map(|(kind, name)| {
            altered::EntityData::default().with_entity_type(kind).with_entity_name(name)
        });
        let (code, message) = fields(&outcome);
        altered::EntryData::default()
            .with_entity(components.collect())
            .with_error_code(code)
            .with_error_message(message)
    });
    AlterClientQuotasResponse::default().with_entries(entries.collect())
}

/// The records for one entity, which may add `room` limits.
fn decide(
    image: &SecurityImage,
    named: &Named,
    ops: &[OpData],
    mut room: usize,
) -> Outcome<Vec<SecurityRecord>> {
    let components = named.iter().map(|(kind, name)| (&**kind, name.as_deref()));
    let entity = QuotaEntity::from_components(components).map_err(invalid)?;
    let (mut records, mut seen) = (Vec::new(), BTreeSet::new());
    for op in ops {
        if !seen.insert(&op.key) {
            return Err(invalid("Duplicate quota key."));
        }
        let (kind, value) = match (op.remove, QuotaKind::from_key(&op.key)) {
            (true, None) => continue,
            (true, Some(kind)) => (kind, None),
            (false, _) => {
                let (kind, value) = entity.setting(&op.key, op.value).map_err(invalid)?;
                (kind, Some(value))
            }
        };
        let before = image.quotas().get(&entity, kind);
        if before.is_none() && value.is_some() {
            room = room.checked_sub(1).ok_or_else(|| too_many("quotas", QUOTAS_MAX))?;
        }
        // Setting the same value again takes the quota from the link that copied it.
        if before.is_some() || value.is_some() {
            records.push(SecurityRecord::SetQuota { entity: entity.clone(), kind, value });
        }
    }
    Ok(records)
}
