//! Serves GetTelemetrySubscriptions and PushTelemetry: paces each client instance and exports what
//! it pushes.
//!
//! Invariants: each instance counts in [`Limits::instances`], has one entry in the expiry queue,
//! and holds its series in [`Limits::series`].
//!
//! Source: Kafka's `ClientMetricsManager`.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use limiter::{Holding, Pool};
use record::{Codec, CodecError, Decompressor};

use crate::export::{Series, Snapshot};
use crate::{Client, ExportedSeries, Subscription, Subscriptions, otlp};

/// An instance expires after three intervals without a request, but not sooner than this.
const EXPIRY_MS_MIN: i64 = 60_000;
/// Further data points of one push are dropped.
const POINTS_MAX: usize = 10_000;

#[derive(Clone, Debug)]
pub struct Limits {
    /// Applies before and after decompression.
    pub payload_bytes_max: usize,
    pub series: Pool,
    pub instances: Pool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TelemetryError {
    #[error("the request arrived before the push interval had passed")]
    Throttled,
    #[error("the node has no room for another instance of this client")]
    TooManyInstances,
    #[error("the subscription has changed")]
    UnknownSubscription,
    #[error("the compression type is unknown")]
    UnsupportedCompression,
    #[error("the payload is larger than telemetry.max.bytes")]
    TooLarge,
    #[error("the payload is not valid OpenTelemetry metrics data")]
    InvalidPayload,
    #[error("the client has already sent its terminating push")]
    Terminated,
}

/// The fields of a PushTelemetry request.
#[derive(Clone, Copy, Debug)]
pub struct Push<'a> {
    pub subscription_id: i32,
    pub is_terminating: bool,
    pub compression_type: i8,
    pub payload: &'a [u8],
}

#[derive(Debug, Default)]
struct Instance {
    subscription_id: i32,
    /// The earliest times of the next requests. A push may directly follow a subscription request.
    next_get_ms: i64,
    next_push_ms: i64,
    expires_ms: i64,
    is_terminated: bool,
    series: Option<Holding>,
    slot: Option<Holding>,
}

#[derive(Debug)]
pub struct Receiver {
    pub subscriptions: Subscriptions,
    limits: Limits,
    instances: BTreeMap<String, Instance>,
    expiry: BTreeSet<(i64, String)>,
    exported: Arc<ExportedSeries>,
}

impl Receiver {
    pub fn new(limits: Limits, exported: Arc<ExportedSeries>) -> Receiver {
        let (subscriptions, instances, expiry) = Default::default();
        Receiver { subscriptions, limits, instances, expiry, exported }
    }

    /// `now_ms` is wall-clock time, here and in [`Self::push`].
    pub fn subscription(
        &mut self,
        client: &Client,
        now_ms: i64,
    ) -> Result<Subscription, TelemetryError> {
        let subscription = self.subscriptions.of(client);
        let instance = self.instance(client, &subscription, now_ms)?;
        if now_ms < instance.next_get_ms {
            return Err(TelemetryError::Throttled);
        }
        instance.next_get_ms = now_ms + i64::from(subscription.interval_ms);
        instance.next_push_ms = now_ms;
        Ok(subscription)
    }

    /// Replaces the client's series. Returns the number of data points that exceeded a limit.
    pub fn push(
        &mut self,
        client: &Client,
        push: Push<'_>,
        now_ms: i64,
    ) -> Result<u64, TelemetryError> {
        let (subscription, limits) = (self.subscriptions.of(client), self.limits.clone());
        let instance = self.instance(client, &subscription, now_ms)?;
        if instance.is_terminated {
            return Err(TelemetryError::Terminated);
        }
        instance.is_terminated = push.is_terminating;
        if now_ms < instance.next_push_ms && !push.is_terminating {
            return Err(TelemetryError::Throttled);
        }
        instance.next_push_ms = now_ms + i64::from(subscription.interval_ms);
        // After the next two errors, the client requests its subscription again at once.
        instance.next_get_ms = now_ms;
        if push.subscription_id != subscription.id {
            return Err(TelemetryError::UnknownSubscription);
        }
        let codec = Codec::from_id(push.compression_type.cast_unsigned());
        let codec = codec.ok_or(TelemetryError::UnsupportedCompression)?;
        instance.next_get_ms = instance.next_push_ms;
        let expires_ms = instance.expires_ms;
        let mut decompressor = Decompressor::new(limits.payload_bytes_max);
        let payload = match codec {
            _ if push.payload.len() > limits.payload_bytes_max => Err(TelemetryError::TooLarge),
            _ if codec == Codec::None || push.payload.is_empty() => Ok(push.payload),
            _ => decompressor.decompress(codec, push.payload).map_err(|error| match error {
                CodecError::TooLarge { .. } => TelemetryError::TooLarge,
                _ => TelemetryError::InvalidPayload,
            }),
        };
        self.export(client, &subscription, payload?, expires_ms)
    }

    fn export(
        &mut self,
        client: &Client,
        subscription: &Subscription,
        payload: &[u8],
        expires_ms: i64,
    ) -> Result<u64, TelemetryError> {
        let previous = self.exported.snapshots().get(&client.instance_id).cloned();
        let previous = previous.unwrap_or_default();
        let room = previous.values.len() + self.limits.series.room(client.holder());
        let (mut values, mut points, mut dropped) = (BTreeMap::new(), 0, 0);
        let decoded = otlp::decode(payload, |point| {
            points += 1;
            if points <= POINTS_MAX && !subscription.includes(point.name) {
                return;
            }
            let fits = points <= POINTS_MAX && values.len() < room;
            let Some(series) = fits.then(|| Series::of(&point, client)).flatten() else {
                return dropped += 1;
            };
            let total = previous.values.get(&series).filter(|_| point.is_delta).unwrap_or(&0.0);
            // Java's clients report NaN for an average without samples.
            if (total + point.value).is_finite() {
                values.insert(series, total + point.value);
            }
        });
        decoded.map_err(|_| TelemetryError::InvalidPayload)?;
        if let Some(instance) = self.instances.get_mut(&client.instance_id) {
            self.limits.series.track(&mut instance.series, values.len(), || client.holder());
        }
        let snapshot = Arc::new(Snapshot { values, expires_ms });
        self.exported.snapshots().insert(client.instance_id.clone(), snapshot);
        Ok(dropped)
    }

    /// Removes the instances that have expired, with their series.
    pub fn expire(&mut self, now_ms: i64) {
        while self.expiry.first().is_some_and(|(expires_ms, _)| *expires_ms <= now_ms)
            && let Some((_, oldest)) = self.expiry.pop_first()
        {
            self.instances.remove(&oldest);
            self.exported.snapshots().remove(&oldest);
        }
    }

    /// Finds or creates the client's instance, and postpones its expiry.
    fn instance(
        &mut self,
        client: &Client,
        current: &Subscription,
        now_ms: i64,
    ) -> Result<&mut Instance, TelemetryError> {
        let id = &client.instance_id;
        self.expire(now_ms);
        let pool = &self.limits.instances;
        if !self.instances.contains_key(id) && !pool.admits(1, || client.holder()) {
            return Err(TelemetryError::TooManyInstances);
        }
        let instance = self.instances.entry(id.clone()).or_default();
        self.expiry.remove(&(instance.expires_ms, id.clone()));
        if instance.subscription_id != current.id {
            let series = instance.series.take();
            *instance = Instance { subscription_id: current.id, series, ..Instance::default() };
        }
        pool.track(&mut instance.slot, 1, || client.holder());
        instance.expires_ms = now_ms + EXPIRY_MS_MIN.max(3 * i64::from(current.interval_ms));
        self.expiry.insert((instance.expires_ms, id.clone()));
        Ok(instance)
    }
}
