//! The readers of request bodies without a node, for `tools/fuzz`. Each returns whether it has
//! accepted its input, and panics if its results contradict each other.

use std::time::Duration;

use http_server::{Budget, Bytes, Request};

use crate::content_coding::{self, Coding};
use crate::on_invalid::OnInvalid;
use crate::otlp::{SIGNALS, grpc};
use crate::rest::{Decoder, ObjectEnds};
use crate::{bulk, json, text};

const PLAIN_BYTES_MAX: usize = 1 << 20;
const RECORD_BYTES_MAX: usize = 100;

/// Decompresses `body` in every coding, as a whole and as a stream.
pub fn decompress_arbitrary(body: &[u8]) -> bool {
    let accepts = |coding: &Coding| {
        let memory = Budget::new(0, Duration::ZERO, drop).reservation(Vec::new());
        let plain = content_coding::decompress(*coding, body, PLAIN_BYTES_MAX, &memory);
        let stream = Decoder::new(*coding, PLAIN_BYTES_MAX);
        if let (Some(Ok(streamed)), Ok(plain)) =
            (stream.map(|it| it.decode_all(body.chunks(7))), &plain)
        {
            assert!(streamed == *plain);
        }
        plain
            .inspect(|it| assert!(it.len() == memory.bytes() && it.len() <= PLAIN_BYTES_MAX))
            .is_ok()
    };
    let all = [Coding::Gzip, Coding::Deflate, Coding::Zstd, Coding::Snappy, Coding::Lz4];
    all.into_iter().filter(accepts).count() > 0
}

/// Reads `body` as JSON lines, as plain JSON, and as a stream of version 3 in two pieces.
pub fn read_arbitrary_json(body: &[u8]) -> bool {
    let mut found = ObjectEnds::default();
    found.scan(&body[..body.len() / 2]);
    found.scan(body);
    let values =
        text::of_body(body).and_then(|it| json::documents(it).collect::<Result<Vec<_>, _>>());
    if let Some(values) = values.ok().filter(|all| all.iter().all(|it| it.get().starts_with('{'))) {
        assert_eq!((found.ends.len(), found.is_malformed), (values.len(), false));
    }
    let accepts = |&(has_lines, key_path): &(bool, Option<&str>)| {
        let [strict, loose] = [OnInvalid::Reject, OnInvalid::Skip].map(|on_invalid| {
            let mut records = Vec::new();
            let read = bulk::read_records(body, has_lines, on_invalid, key_path, |record| {
                if let Ok((_, value)) = &record {
                    json::document(value).expect("only valid JSON is stored");
                }
                records.push(record.ok());
                Ok(())
            });
            read.ok().and_then(|()| records.into_iter().collect::<Option<Vec<_>>>())
        });
        assert!(strict.is_none() || strict == loose, "skipping changes no valid body");
        strict.is_some()
    };
    let ways = [(true, None), (false, None), (true, Some("a.b")), (false, Some("a.b"))];
    ways.into_iter().filter(accepts).count() > 0
}

/// Reads `body` as a request of each signal, in JSON, in Protobuf or as a gRPC message.
pub fn read_arbitrary_otlp(body: &[u8]) -> bool {
    let framed = grpc::message_of(&Request::default(), Bytes::copy_from_slice(body));
    let body = framed.as_ref().map_or(body, |it| &it.1);
    let accepted = SIGNALS.iter().filter(|signal| {
        let request = signal.to_protobuf(body).unwrap_or_else(|_| body.to_vec());
        let loose = signal.to_loose_protobuf(body).unwrap_or_else(|_| body.to_vec());
        if let Ok((valid, _)) = signal.prune(&loose) {
            signal.read(&valid, usize::MAX, &mut |_| Ok(())).expect("a pruned request is valid");
        }
        let mut check = |piece: &[u8]| {
            assert!(piece.len() <= RECORD_BYTES_MAX);
            signal.read(piece, usize::MAX, &mut |_| Ok(())).expect("each piece is a valid request");
            Ok(())
        };
        signal.read(&request, RECORD_BYTES_MAX, &mut check).is_ok()
    });
    accepted.count() > 0
}
