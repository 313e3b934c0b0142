//! Seeds for the HTTP gateway's readers of request bodies.

use record::{Codec, Compressor};

pub fn compressed() -> Vec<Vec<u8>> {
    let compress = |codec| {
        let mut out = Vec::new();
        Compressor::default()
            .compress(codec, &b"{}\n".repeat(50), &mut out)
            .expect("a known codec");
        out
    };
    // Deflate with and without zlib's header, and a block of Snappy, each of one byte.
    let small: [&[u8]; 3] = [b"\x78\x9c\x33\x04\0\0\x32\0\x32", b"\x33\x04\0", b"\x01\x001"];
    let all = [Codec::Gzip, Codec::Zstd, Codec::Lz4].map(compress);
    all.into_iter().chain(small.map(Vec::from)).collect()
}

pub fn json() -> Vec<Vec<u8>> {
    let texts = ["{\"a\":{\"b\":1}}\r\n\n{\"a.b\":\"\\\"}\"}", "[{\"a\":[1.5e3,null]}, 2] {}{}"];
    texts.map(Vec::from).into()
}

pub fn otlp() -> Vec<Vec<u8>> {
    let points = [r#"{"asInt":"1","timeUnixNano":2}"#; 8].join(",");
    let sum = format!(r#"{{"sum":{{"aggregationTemporality":1,"dataPoints":[{points}]}}}}"#);
    let span = r#"{"spanId":"0102030405060708","kind":"SPAN_KIND_SERVER","name":"s"}"#;
    let log_record = b"\x0a\x09\x12\x07\x12\x05\x2a\x03\x0a\x01x";
    vec![
        format!(r#"{{"resourceMetrics":[{{"scopeMetrics":[{{"metrics":[{sum}]}}]}}]}}"#).into(),
        format!(r#"{{"resourceSpans":[{{"scopeSpans":[{{"spans":[{span}]}}]}}]}}"#).into(),
        log_record.repeat(12),
        [&b"\0\0\0\0\x0b"[..], log_record].concat(),
    ]
}
