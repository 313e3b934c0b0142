//! GetTelemetrySubscriptions (key 71) and PushTelemetry (key 72): client telemetry (KIP-714).

use config::TelemetryConfig;
use metadata::TopicId;
use protocol::messages::{
    GetTelemetrySubscriptionsRequest, GetTelemetrySubscriptionsResponse, PushTelemetryRequest,
    PushTelemetryResponse,
};
use protocol::{ErrorCode, StrBytes, Uuid};
use record::Codec;
use telemetry::Push;

use crate::error_codes::KafkaCode;
use crate::request_context::RequestContext;

/// In the order of preference.
const CODECS: [Codec; 4] = [Codec::Zstd, Codec::Lz4, Codec::Gzip, Codec::Snappy];
/// Kafka reserves the UUIDs up to this one.
const RESERVED_ID_MAX: u128 = 1;

/// Handles a GetTelemetrySubscriptions request. A client without an instance id is assigned one.
pub async fn subscriptions(
    ctx: RequestContext,
    request: GetTelemetrySubscriptionsRequest,
) -> GetTelemetrySubscriptionsResponse {
    let given = request.client_instance_id;
    let id = if given.is_nil() { TopicId::random().0 } else { given.into_bytes() };
    let found = ctx.telemetry(id, |receiver, client, now_ms| receiver.subscription(client, now_ms));
    let response = GetTelemetrySubscriptionsResponse::default();
    let subscription = match found.await {
        Ok(subscription) => subscription,
        Err(error) => return response.with_error_code(error.code().code()),
    };
    response
        .with_client_instance_id(Uuid::from_bytes(id))
        .with_subscription_id(subscription.id)
        .with_accepted_compression_types(CODECS.map(|codec| codec.id().cast_signed()).to_vec())
        .with_push_interval_ms(subscription.interval_ms)
        .with_telemetry_max_bytes(
            TelemetryConfig::of(&ctx.config().values).payload_bytes_max as i32,
        )
        .with_delta_temporality(true)
        .with_requested_metrics(
            subscription.metrics.into_iter().map(StrBytes::from_string).collect(),
        )
}

/// Handles a PushTelemetry request.
pub async fn push(ctx: RequestContext, request: PushTelemetryRequest) -> PushTelemetryResponse {
    let response = PushTelemetryResponse::default();
    if request.client_instance_id.as_u128() <= RESERVED_ID_MAX {
        return response.with_error_code(ErrorCode::InvalidRequest.code());
    }
    let pushed =
        ctx.telemetry(request.client_instance_id.into_bytes(), move |receiver, client, now_ms| {
            let push = Push {
                subscription_id: request.subscription_id,
                is_terminating: request.terminating,
                compression_type: request.compression_type,
                payload: &request.metrics,
            };
            receiver.push(client, push, now_ms)
        });
    match pushed.await {
        Ok(dropped) => {
            ctx.metrics().telemetry_points_dropped.add(dropped);
            response
        }
        Err(error) => response.with_error_code(error.code().code()),
    }
}
