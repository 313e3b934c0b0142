//! One request of an authenticated user, and the state that all requests share.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use http_server::header::{CONTENT_ENCODING, CONTENT_TYPE};
use http_server::{Admission, Body, Broker, Bytes, Request, Reservation, header_text, query_pairs};
use registry::Registry;
use tokio::time::Instant;

use crate::consumers::Instances;
use crate::content_coding::{self, Coding};
use crate::error::{GatewayError, Result};
use crate::memory::{Access, Memory};
use crate::otlp::grpc;
use crate::produce::Producer;
use crate::read::{FetchPermits, Watches};
use crate::rejections::Rejections;
use crate::user::User;

/// The client id of the gateway's Kafka requests, and the API name of its audit events.
pub(crate) const NAME: &str = "millrace-gateway";
/// A larger body makes its request a large one for [`Admission`].
const SMALL_BODY_BYTES_MAX: usize = 128 << 10;
const SMALL_COMPRESSED_BYTES_MAX: usize = 8 << 10;
/// Work that has lacked memory is not started again after this long.
const RESTART_TIME_MAX: Duration = Duration::from_secs(5);

/// The state of a node's gateway.
pub(crate) struct Gateway {
    pub broker: Broker,
    pub registry: Registry,
    pub admission: Admission,
    pub producer: Producer,
    pub consumers: Instances,
    /// For batches that decompress to megabytes, which must not take the permits of producers.
    pub large_reads: Admission,
    pub fetch_permits: FetchPermits,
    pub watches: Watches,
    pub memory: Memory,
    pub rejections: Rejections,
}

/// Everything that a route's handler needs. Handlers run on a thread of the port, and pass work that
/// blocks or grows with the body to [`Call::blocking`].
pub(crate) struct Call {
    pub user: User,
    /// Only the head.
    pub request: Request,
    pub upload: Body,
    pub memory: Arc<Reservation>,
    /// The partition of all records without a key, which thus keep their order.
    pub keyless_partition: Arc<OnceLock<i32>>,
    query: Vec<(String, String)>,
    content: OnceLock<Content>,
}

/// A whole body, decompressed.
struct Content {
    bytes: Bytes,
    was_compressed: bool,
}

impl Call {
    /// Waits for the request's turn.
    pub async fn admit(
        user: User,
        request: Request,
        upload: Body,
        access: Access<'_>,
    ) -> Result<Arc<Call>> {
        Ok(Arc::new(Call {
            query: query_pairs(request.uri().query().unwrap_or_default())?,
            memory: user.gateway.memory.admit(&user.caller, access, &request, &upload).await?,
            user,
            request,
            upload,
            keyless_partition: Arc::default(),
            content: OnceLock::new(),
        }))
    }

    /// A request of its own for some `bytes` of this one's stream to `topic`.
    pub async fn part(&self, topic: &str, bytes: Bytes) -> Result<Arc<Call>> {
        let memory = self.user.reservation(Access::Write(topic));
        memory.await_input(bytes.len()).await?;
        memory.grow_input(bytes.len())?;
        Ok(Arc::new(Call {
            user: self.user.clone(),
            request: Request::default(),
            upload: self.upload.clone(),
            memory,
            keyless_partition: self.keyless_partition.clone(),
            query: Vec::new(),
            content: Content { bytes, was_compressed: self.coding()?.is_some() }.into(),
        }))
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        header_text(&self.request, name)
    }

    /// The first query parameter of this name.
    pub fn query(&self, name: &str) -> Option<&str> {
        self.query.iter().find(|(key, _)| key == name).map(|(_, value)| value.as_str())
    }

    /// Rejects other query parameters than these, so that a misspelled one is not ignored.
    pub fn allow_query(&self, names: &[&str]) -> Result<()> {
        let Some((name, _)) = self.query.iter().find(|it| !names.contains(&it.0.as_str())) else {
            return Ok(());
        };
        let known = names.join(", ");
        Err(GatewayError::Invalid(format!("unknown parameter {name:?}; this route has {known}")))
    }

    /// The Content-Type in lower case, without its parameters.
    pub fn media_type(&self) -> String {
        let text = self.header(CONTENT_TYPE.as_str()).unwrap_or_default();
        text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase()
    }

    /// The Content-Encoding.
    pub fn coding(&self) -> Result<Option<Coding>> {
        Coding::named(self.header(CONTENT_ENCODING.as_str()).unwrap_or_default())
    }

    /// Reads the whole body, and decompresses it.
    pub async fn load(self: &Arc<Self>) -> Result<()> {
        if self.content.get().is_some() {
            return Ok(());
        }
        let (mut coding, bytes_max) = (self.coding()?, self.user.gateway.memory.body_bytes_max);
        let mut bytes = self.upload.collect(&self.memory, 0, bytes_max).await?;
        if grpc::is_grpc(&self.request) {
            (coding, bytes) = grpc::message_of(&self.request, bytes)?;
        }
        if let Some(coding) = coding {
            let sent_bytes = bytes.len();
            let decompress = move |call: &Call| {
                content_coding::decompress(coding, &bytes, bytes_max, &call.memory)
            };
            bytes = self.run(sent_bytes > SMALL_COMPRESSED_BYTES_MAX, decompress).await?.into();
            self.memory.shrink(sent_bytes);
        }
        let _ = self.content.set(Content { bytes, was_compressed: coding.is_some() });
        Ok(())
    }

    /// # Panics
    /// Before [`Call::load`].
    pub fn body(&self) -> &[u8] {
        &self.content.get().expect("a body is loaded before it is parsed").bytes
    }

    pub fn was_compressed(&self) -> bool {
        self.content.get().is_some_and(|it| it.was_compressed)
    }

    /// Runs `work` on a worker. If it lacks memory, it runs again once there is more: a worker that
    /// waited would keep those from ending that have the memory.
    pub async fn blocking<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Fn(&Call) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        let is_large = self.content.get().is_some_and(|it| it.bytes.len() > SMALL_BODY_BYTES_MAX);
        self.run(is_large, work).await
    }

    async fn run<T: Send + 'static>(
        self: &Arc<Self>,
        is_large: bool,
        work: impl Fn(&Call) -> Result<T> + Send + Sync + 'static,
    ) -> Result<T> {
        let (work, held_bytes, mut first_shortage) = (Arc::new(work), self.memory.bytes(), None);
        loop {
            let (call, work, admission) =
                (self.clone(), work.clone(), &self.user.gateway.admission);
            match admission.run(self.user.name(), is_large, move || work(&call)).await {
                Err(GatewayError::NoMemory(shortage))
                    if first_shortage.get_or_insert_with(Instant::now).elapsed()
                        < RESTART_TIME_MAX =>
                {
                    let reached = self.memory.bytes() - held_bytes;
                    self.memory.shrink(reached);
                    // Doubling keeps all attempts together within twice the work.
                    self.memory.await_room(2 * reached + shortage.bytes).await?;
                }
                result => {
                    if first_shortage.is_some() {
                        self.memory.shrink(0);
                    }
                    return result;
                }
            }
        }
    }
}
