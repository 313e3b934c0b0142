//! The registry of a node, as its port and the console use it.

use std::sync::Arc;

use http_server::{Broker, Caller, Method, Request, Response, StatusCode};
use registry_log::{Framed, Guid, Store};
use schemas::limits::ENCODE_STACK_BYTES;

use crate::call::Call;
use crate::error::ApiError;
use crate::follower::Follower;
use crate::media_type::{failure, negotiate, success};
use crate::names::qualify_request;
use crate::parsed::ParsedSchemas;
use crate::query::{Query, segments};
use crate::routes::route;
use crate::writer::Writer;

/// A handle to the node's schema registry. It works whether or not the registry's port is served.
#[derive(Clone)]
pub struct Registry(pub(crate) Arc<Shared>);

/// A key or value as JSON text, and its schema.
pub struct Decoded {
    pub id: i32,
    pub guid: Guid,
    pub json: String,
}

pub(crate) struct Shared {
    pub broker: Broker,
    pub follower: Arc<Follower>,
    pub writer: Writer,
    pub parsed: ParsedSchemas,
}

impl Registry {
    pub fn new(broker: &Broker) -> Registry {
        let follower = Follower::new(broker);
        let (writer, parsed) = (Writer::new(broker, &follower), ParsedSchemas::default());
        Registry(Arc::new(Shared { broker: broker.clone(), follower, writer, parsed }))
    }

    /// Serves a request of the REST API with the ACLs of `caller`. Blocks.
    pub fn handle(&self, caller: &Caller, request: Request) -> Response {
        self.serve_from(None, caller, &request).unwrap_or_else(|error| failure(&error))
    }

    /// Serves a schema by its id if that needs no waiting and no parsing.
    pub(crate) fn handle_cached(&self, caller: &Caller, request: &Request) -> Option<Response> {
        let uri = request.uri();
        let id = uri.path().strip_prefix("/schemas/ids/").and_then(|id| id.parse::<i32>().ok());
        let has_format = uri.query().is_some_and(|query| query.contains("format"));
        id.filter(|_| request.method() == Method::GET && !has_format)?;
        match self.serve_from(Some(self.0.follower.recent()?), caller, request) {
            Err(error) if error.status() == StatusCode::NOT_FOUND => None,
            served => Some(served.unwrap_or_else(|error| failure(&error))),
        }
    }

    fn serve_from(
        &self,
        recent: Option<Store>,
        caller: &Caller,
        request: &Request,
    ) -> Result<Response, ApiError> {
        let media_type = negotiate(request)?;
        let mut query = Query::parse(request.uri().query().unwrap_or_default())?;
        let mut segments = segments(request.uri().path())?;
        qualify_request(&mut segments, &mut query)?;
        let call = Call { query, body: request.body(), recent, ..self.call(caller) };
        let path: Vec<&str> = segments.iter().map(String::as_str).collect();
        Ok(success(media_type, route(&call, request.method(), &path)?))
    }

    /// Converts a key or value to JSON. `subject` decides the context of an id. Blocks.
    ///
    /// # Errors
    /// If it has no schema that `caller` may see, or does not match that schema.
    pub fn decode(
        &self,
        caller: &Caller,
        subject: &str,
        record: Framed<'_>,
    ) -> Result<Decoded, ApiError> {
        let call = self.call(caller);
        let find = |store: &Store| {
            let version = call.by_id(store, record.id, subject)?;
            Ok((version.id, version.guid(), self.0.parsed.get(store, version)?))
        };
        // A search decodes many records, so a recent state also decides that an id is unknown.
        let (id, guid, schema) =
            self.0.follower.recent().map_or_else(|| call.find(find), |it| find(&it))?;
        Ok(Decoded { id, guid, json: schema.decode_payload(record.header_rest, record.payload)? })
    }

    /// Converts JSON to the wire format, with the latest version of a subject. Blocks.
    ///
    /// # Errors
    /// If `caller` cannot see such a subject, or the JSON does not match its schema.
    pub fn encode(&self, caller: &Caller, subject: &str, json: &str) -> Result<Vec<u8>, ApiError> {
        let call = self.call(caller);
        let store = call.latest()?;
        let latest =
            call.in_namesakes(&store, subject, |subject| Ok(store.version(subject, None, false)?))?;
        let schema = self.0.parsed.get(&store, latest)?;
        std::thread::scope(|scope| {
            let thread = std::thread::Builder::new().stack_size(ENCODE_STACK_BYTES);
            let thread = thread.spawn_scoped(scope, || schema.encode(latest.id, None, json));
            let thread =
                thread.map_err(|error| ApiError::http(StatusCode::SERVICE_UNAVAILABLE, error))?;
            Ok(thread.join().expect("encoding does not panic")?)
        })
    }

    fn call<'a>(&'a self, caller: &'a Caller) -> Call<'a> {
        Call { registry: &self.0, caller, query: Query::default(), body: &[], recent: None }
    }
}
