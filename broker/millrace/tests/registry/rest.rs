//! A client of the registry, and of topics that validate schema ids.

use client::{Client, Codec, ErrorCode, HttpEndpoint, NewRecord, Security};
use serde_json::{Value, json};

use crate::node::Node;
use crate::node::records::create;

/// The body of a request that has none.
pub const NONE: Value = Value::Null;
pub const VALIDATION: (&str, &str) = ("confluent.value.schema.validation", "true");

pub struct Rest(pub HttpEndpoint);

impl Rest {
    pub fn of(node: &Node) -> Rest {
        Rest::at(node.http_url("schema.registry.url").trim_start_matches("http://"))
    }

    pub fn at(address: &str) -> Rest {
        Rest(HttpEndpoint::new(address, &Security::default()))
    }

    /// Like [`Rest::call_whole`], without the `guid` that every schema in a response has.
    pub fn call(&self, line: &str, body: &Value) -> Result<Value, i64> {
        let mut response = self.call_whole(line, body)?;
        if let Some(fields) = response.as_object_mut()
            && (fields.contains_key("id") || fields.contains_key("schema"))
        {
            assert!(fields.remove("guid").is_some(), "{line}: {fields:?}");
        }
        Ok(response)
    }

    /// The response to a line such as `GET /subjects`, or its `error_code`.
    pub fn call_whole(&self, line: &str, body: &Value) -> Result<Value, i64> {
        let (method, path) = line.split_once(' ').unwrap();
        let body = (!body.is_null()).then(|| body.to_string());
        let (status, text) = self.0.request(method, path, body.as_deref()).unwrap();
        let value: Value = serde_json::from_str(&text).unwrap_or_else(|_| panic!("{line}: {text}"));
        let Some(code) = value["error_code"].as_i64() else { return Ok(value) };
        assert!(code.to_string().starts_with(&status.to_string()), "{line}: {status} {text}");
        Err(code)
    }

    pub fn get(&self, path: &str) -> Result<Value, i64> {
        self.call(&format!("GET {path}"), &Value::Null)
    }

    /// Registers a schema, and returns the value of a header that names it by its GUID.
    pub fn register_for_header(&self, subject: &str, body: &Value) -> Vec<u8> {
        let response =
            self.call_whole(&format!("POST /subjects/{subject}/versions"), body).unwrap();
        let digits = response["guid"].as_str().unwrap().replace('-', "");
        [&[1][..], &u128::from_str_radix(&digits, 16).unwrap().to_be_bytes()].concat()
    }

    pub fn register(&self, subject: &str, body: &Value) -> Result<i32, i64> {
        let response = self.call(&format!("POST /subjects/{subject}/versions"), body)?;
        Ok(response["id"].as_i64().unwrap() as i32)
    }
}

/// Sends each line with its body, and compares the response or its `error_code`.
pub fn run(rest: &Rest, steps: Vec<(&str, Value, Result<Value, i64>)>) {
    for (line, body, expected) in steps {
        assert_eq!(rest.call(line, &body), expected, "{line} {:.200}", body.to_string());
    }
}

/// The body with more fields.
pub fn with(mut body: Value, more: Value) -> Value {
    body.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    body
}

/// The body for an Avro record, in canonical form. A field whose name ends in `?` has a default.
pub fn avro(fields: &[&str]) -> Value {
    let field = |name: &&str| match name.strip_suffix('?') {
        Some(name) => format!(r#"{{"name":"{name}","type":"int","default":0}}"#),
        None => format!(r#"{{"name":"{name}","type":"int"}}"#),
    };
    let fields = fields.iter().map(field).collect::<Vec<_>>().join(",");
    json!({"schema": format!(r#"{{"type":"record","name":"R","fields":[{fields}]}}"#)})
}

/// The body for an Avro schema that refers to version 1 of `subject` for the type `name`.
pub fn referring(schema: &str, name: &str, subject: &str) -> Value {
    json!({"schema": schema, "references": [{"name": name, "subject": subject, "version": 1}]})
}

/// Creates `_schemas` with these keys and values, as a copy of another registry's topic does.
pub fn store_records(node: &Node, records: impl IntoIterator<Item = (Vec<u8>, Option<Vec<u8>>)>) {
    create(node, "_schemas", 1, &[("cleanup.policy", "compact")]);
    let mut client = node.client();
    let mut writer = client.writer("_schemas", None, Codec::Zstd).unwrap();
    for (key, value) in records {
        writer.write(&NewRecord { key: Some(key), value, ..NewRecord::default() }).unwrap();
    }
    writer.flush().unwrap();
}

pub fn with_id(id: i32) -> Option<Vec<u8>> {
    Some([&[0][..], &id.to_be_bytes(), &[2]].concat())
}

/// Writes the values as one compressed batch.
pub fn produce(
    client: &mut Client,
    topic: &str,
    partition: i32,
    values: &[Option<Vec<u8>>],
) -> Result<(), Option<ErrorCode>> {
    let record = |value: &Option<_>| NewRecord { value: value.clone(), ..NewRecord::default() };
    produce_records(client, topic, partition, &values.iter().map(record).collect::<Vec<_>>())
}

pub fn produce_records(
    client: &mut Client,
    topic: &str,
    partition: i32,
    records: &[NewRecord],
) -> Result<(), Option<ErrorCode>> {
    let mut writer = client.writer(topic, Some(partition), Codec::Lz4).unwrap();
    for record in records {
        writer.write(record).unwrap();
    }
    writer.flush().map(drop).map_err(|error| error.code())
}

/// A record whose header names the schema of its value.
pub fn with_header(header: &[u8], value: &[u8]) -> NewRecord {
    let headers = vec![("__value_schema_id".to_owned(), header.to_vec())];
    NewRecord { value: Some(value.to_vec()), headers, ..NewRecord::default() }
}
