//! The streaming mode of version 3.

use std::io::Write;

use record::Codec;
use serde_json::{Value, json};

use super::proxy::Proxy;
use crate::gateway::http::values;
use crate::gateway::upload::Upload;
use crate::node::segments::{fetch_batches, headers};

fn record(number: usize) -> String {
    json!({ "value": { "type": "JSON", "data": number } }).to_string()
}

fn begin(proxy: &Proxy) -> Upload {
    Upload::begin(
        &proxy.v3(),
        &format!("POST /v3/clusters/{}/topics/t/records", proxy.cluster_id()),
    )
}

/// A stream after the result of record 0.
fn started(proxy: &Proxy) -> Upload {
    let mut stream = begin(proxy);
    stream.send(record(0));
    assert_eq!(stream.status(), 200);
    assert_eq!(stream.result().unwrap()["offset"], 0);
    stream
}

fn codes(stream: &mut Upload) -> Vec<Value> {
    std::iter::from_fn(|| stream.result()).map(|it| it["error_code"].clone()).collect()
}

#[test]
fn each_record_is_stored_and_acknowledged_before_the_next_is_sent() {
    let proxy = Proxy::start(&[]);
    let mut stream = started(&proxy);
    for number in 1..4 {
        let text = record(number) + "\r\n";
        text.as_bytes().chunks(number * 7).for_each(|piece| stream.send(piece));
        assert_eq!(stream.result().unwrap()["offset"], number);
        assert_eq!(proxy.stored("t").len(), number + 1);
    }
    stream.send(r#"{"value":{"type":"AVRO","schema":"\"int\"","data":1}}"#);
    assert_eq!(stream.result().unwrap()["value"]["schema_version"], 1);
    stream.send("");
    assert_eq!(stream.result(), None);
}

#[test]
fn a_compressed_stream_is_acknowledged_on_arrival_and_stored_compressed() {
    let proxy = Proxy::start(&[]);
    let route = format!("POST /v3/clusters/{}/topics/t/records", proxy.cluster_id());
    let mut stream = Upload::begin(&proxy.v3().with("Content-Encoding", "gzip"), &route);
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    let value = json!({ "value": { "type": "STRING", "data": "x".repeat(200_000) } });
    for offset in 0..3 {
        encoder.write_all(value.to_string().as_bytes()).and_then(|()| encoder.flush()).unwrap();
        stream.send(std::mem::take(encoder.get_mut()));
        if offset == 0 {
            assert_eq!(stream.status(), 200);
        }
        assert_eq!(stream.result().unwrap()["offset"], offset);
    }
    let batches = headers(&fetch_batches(&mut proxy.node.connect(), 0).unwrap());
    assert_eq!(batches[2].attributes.codec().unwrap(), Codec::Gzip);
    stream.send("");
    assert_eq!(codes(&mut stream), [400], "the end of the gzip member is missing");
    assert_eq!(proxy.stored("t").len(), 3);
}

#[test]
fn a_bad_record_costs_only_itself_and_malformed_text_ends_the_stream() {
    let proxy = Proxy::start(&[]);
    let mut stream = started(&proxy);
    let bad = [r#"{"values":1}"#, r#"{"partition_id":9}"#, "{1}"].map(str::to_owned);
    stream.send(
        [&record(1), &bad[0], &record(2), &bad[1], &bad[2], &record(3)].map(|it| &**it).concat(),
    );
    stream.send(format!("rubbish {}", record(4)));
    assert_eq!(codes(&mut stream), [200, 400, 200, 40402, 400, 200, 400]);
    assert_eq!(values(&proxy.stored("t")), ["0", "1", "2", "3"]);

    assert_eq!(begin(&proxy).finish(&bad[0]), 400, "the first records decide the status");
    assert_eq!(begin(&proxy).finish(" "), 422);
}

#[test]
fn a_stream_may_exceed_the_limits_of_a_request_before_its_client_reads_any_result() {
    let proxy = Proxy::start(&["millrace.memory.bytes=268435456"]);
    let (mut stream, count) = (started(&proxy), 25_000);
    stream.send((1..count).map(|it| format!("{:150}", record(it))).collect::<String>());
    stream.send("{");
    stream.send("");
    let codes = codes(&mut stream);
    assert_eq!((codes.len(), &codes[count - 1]), (count, &json!(400)));
    let expected: Vec<_> = (0..count).map(|it| it.to_string()).collect();
    assert!(values(&proxy.stored("t")) == expected);
}

#[test]
fn a_node_that_stops_ends_a_stream_with_an_error_after_its_last_result() {
    let proxy = Proxy::start(&["millrace.stop.timeout.ms=3600000"]);
    let mut stream = started(&proxy);
    proxy.node.terminate();
    assert_eq!(codes(&mut stream), [503]);
    assert!(proxy.node.wait().success());
}
