//! The list of targets.

use schemas::SchemaType::{Avro, Json, Protobuf};

use crate::{bodies, languages, routes, security, wire};

/// A parser under test.
pub struct Target {
    pub name: &'static str,
    /// Parses one input, and returns whether it was accepted. A panic is a finding.
    pub run: fn(&[u8]) -> bool,
    /// Valid inputs to start from.
    pub seeds: fn() -> Vec<Vec<u8>>,
}

pub const TARGETS: [Target; 16] = [
    Target { name: "guard", run: wire::guard, seeds: || wire::requests(None) },
    Target { name: "produce", run: wire::produce, seeds: || wire::requests(Some(0)) },
    Target { name: "fetch", run: wire::fetch, seeds: || wire::requests(Some(1)) },
    Target { name: "batch", run: wire::batch, seeds: wire::batches },
    Target {
        name: "peer",
        run: |input| rpc::decode_arbitrary(input) > 0,
        seeds: wire::peer_frames,
    },
    Target { name: "sasl", run: security::sasl, seeds: security::sasl_messages },
    Target { name: "jaas", run: security::jaas, seeds: security::jaas_texts },
    Target { name: "keystore", run: security::key_store, seeds: security::key_stores },
    Target { name: "avro", run: |input| languages::run(Avro, input), seeds: languages::avro_seeds },
    Target {
        name: "protobuf",
        run: |input| languages::run(Protobuf, input),
        seeds: languages::protobuf_seeds,
    },
    Target {
        name: "jsonschema",
        run: |input| languages::run(Json, input),
        seeds: languages::json_seeds,
    },
    Target { name: "registry", run: routes::registry, seeds: routes::registry_seeds },
    Target { name: "console", run: routes::console, seeds: routes::console_seeds },
    Target { name: "codings", run: http_gateway::decompress_arbitrary, seeds: bodies::compressed },
    Target { name: "events", run: http_gateway::read_arbitrary_json, seeds: bodies::json },
    Target { name: "otlp", run: http_gateway::read_arbitrary_otlp, seeds: bodies::otlp },
];

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use proptest::sample::Index;
    use proptest::test_runner::{RngSeed, TestRunner};

    use super::TARGETS;

    #[test]
    fn seeds_are_accepted_and_their_mutations_never_panic() {
        for target in TARGETS {
            let seeds = (target.seeds)();
            assert!(seeds.iter().any(|seed| (target.run)(seed)), "{}", target.name);
            let config = ProptestConfig {
                cases: 1000,
                rng_seed: RngSeed::Fixed(1),
                failure_persistence: None,
                ..Default::default()
            };
            let inputs = (
                any::<Index>(),
                prop::collection::vec(any::<(Index, u8)>(), 1..4),
                any::<Option<Index>>(),
            );
            let result = TestRunner::new(config).run(&inputs, |(seed, edits, cut)| {
                let mut input = seed.get(&seeds).clone();
                edits.into_iter().for_each(|(at, byte)| *at.get_mut(&mut input) = byte);
                input.truncate(cut.map_or(usize::MAX, |cut| cut.index(input.len())));
                (target.run)(&input);
                Ok(())
            });
            result.unwrap_or_else(|error| panic!("{}: {error}", target.name));
        }
    }
}
