//! The registries of three nodes.

use std::collections::BTreeMap;

use client::ErrorCode;
use serde_json::json;

use super::rest::{Rest, VALIDATION, avro, produce, produce_records, with_header, with_id};
use crate::node::cluster::Cluster;
use crate::node::eventually;

const REGISTRATIONS: usize = 8;

fn rest(cluster: &Cluster, node: usize) -> Rest {
    let url = cluster.running[node].as_ref().unwrap().http_url("schema.registry.url").unwrap();
    Rest::at(url.trim_start_matches("http://"))
}

/// Registers distinct schemas in one subject on these nodes at once, and runs `meanwhile`.
fn race(nodes: Vec<Rest>, round: &str, meanwhile: impl FnOnce()) -> Vec<(i32, String)> {
    let register = |(node, rest): (usize, Rest)| {
        let fields = (0..REGISTRATIONS).map(|number| format!("{round}_{node}_{number}?"));
        // A timeout is possible on a loaded machine, and a retry is harmless.
        let id =
            |field: &str| eventually("an id", || rest.register("t-value", &avro(&[field])).ok());
        fields.map(|field| (id(&field), field)).collect::<Vec<_>>()
    };
    std::thread::scope(|scope| {
        let threads: Vec<_> =
            nodes.into_iter().enumerate().map(|it| scope.spawn(move || register(it))).collect();
        meanwhile();
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    })
}

#[test]
fn concurrent_registrations_never_share_an_id_through_the_loss_of_the_leader() {
    let mut cluster = Cluster::start_with(|_| "millrace.registry.listen=127.0.0.1:0\n".to_owned());
    let mut registered = race((0..3).map(|node| rest(&cluster, node)).collect(), "first", || {});
    cluster.wait_in_sync("_schemas");
    let leader = cluster.leader("_schemas", 0);
    let others = (0..3).filter(|node| *node != leader).map(|node| rest(&cluster, node));
    registered.extend(race(others.collect(), "second", || cluster.kill(leader)));
    cluster.restart(leader);

    let by_id: BTreeMap<_, _> = registered.iter().cloned().collect();
    assert_eq!(by_id.len(), 5 * REGISTRATIONS, "{registered:?}");
    for rest in (0..3).map(|node| rest(&cluster, node)) {
        let versions = eventually("a response", || rest.get("/subjects/t-value/versions").ok());
        assert_eq!(versions, json!((1..=by_id.len()).collect::<Vec<_>>()));
        for (id, field) in &by_id {
            assert_eq!(rest.get(&format!("/schemas/ids/{id}")), Ok(avro(&[field])));
        }
    }

    // Every node leads one partition, and must accept an id that another has just assigned.
    cluster.create_configured("t", 3, 1, &[VALIDATION]);
    let mut client = cluster.client();
    for partition in 0..3 {
        let next = by_id.len() as i32 + 1 + partition;
        let rejected = produce(&mut client, "t", partition, &[with_id(next)]);
        assert_eq!(rejected, Err(Some(ErrorCode::InvalidRecord)));
        let body = avro(&[&format!("third_{partition}?")]);
        // The restarted node may be taking the leadership of `_schemas` back.
        assert_eq!(eventually("an id", || rest(&cluster, 0).register("t-value", &body).ok()), next);
        assert_eq!(produce(&mut client, "t", partition, &[with_id(next)]), Ok(()));
    }
    // A node that has just served an id does not take it for the new one of another context.
    eventually("a schema", || rest(&cluster, 1).get("/schemas/ids/1?subject=v").ok());
    assert_eq!(eventually("an id", || rest(&cluster, 0).register(":.a:v", &avro(&["v"])).ok()), 1);
    let found = eventually("a schema", || rest(&cluster, 1).get("/schemas/ids/1?subject=v").ok());
    assert_eq!(found["subject"], ":.a:v");

    // One batch with an id and a GUID, neither of which the partition's leader has seen.
    cluster.create_configured("u", 3, 1, &[VALIDATION]);
    let id = eventually("an id", || rest(&cluster, 0).register("u-value", &avro(&["u"])).ok());
    let by_guid =
        with_header(&rest(&cluster, 0).register_for_header("u-value", &avro(&["u"])), &[2]);
    let by_id = with_header(&with_id(id).unwrap(), &[2]);
    let unknown = [by_id.clone(), with_header(&[1; 17], &[2])];
    for partition in 0..3 {
        let mut produce = |records: &[_]| produce_records(&mut client, "u", partition, records);
        let valid = [by_guid.clone(), by_id.clone()];
        assert_eq!(produce(&valid), Ok(()));
        assert_eq!(produce(&unknown), Err(Some(ErrorCode::InvalidRecord)));
    }
}
