//! The producers of a single node: pipelined requests for several partitions, with compression,
//! any `acks`, and epoch bumps.

use crate::plan::ProducerFeature;
use crate::run::{NodeClient, Run};
use crate::shared::TopicPartition;
use crate::wire::Lost;
use crate::workload::{
    Batch, Exchange, ProduceClient, Requester, Sender, read_results, send_request,
};
use record::Codec;
use runtime::time::sleep;
use std::collections::BTreeSet;
use std::rc::Rc;
use std::time::Duration;

/// The maximum of requests in flight: as many batches as the node remembers for deduplication.
const REQUESTS_MAX: u64 = 5;
const CODECS: [Codec; 5] = [Codec::None, Codec::Gzip, Codec::Snappy, Codec::Lz4, Codec::Zstd];

/// Writes until the run is quiet or all batches are sent, and completes every batch that it starts.
pub async fn produce(run: Rc<Run>) {
    let mut producer = draw_producer(&run).await;
    let mut sent = 0;
    while sent < run.plan.batches && !run.quiet.get() {
        let requests = draw_requests(&run, &mut producer);
        sent += requests.iter().map(|request| request.len() as u64).sum::<u64>();
        if !producer.send(requests).await {
            return;
        }
        if producer.id.is_some() && run.has(ProducerFeature::Epochs) && run.below(8) == 0 {
            producer.change_epoch().await;
        }
        if run.below(6) == 0 {
            producer.repeat_any().await;
        }
        if run.below(4) == 0 {
            sleep(Duration::from_millis(run.below(100))).await;
        }
    }
}

async fn draw_producer(run: &Rc<Run>) -> Sender<NodeClient> {
    let mut client = NodeClient::connect(run).await;
    let plain = run.has(ProducerFeature::Plain) && run.below(2) == 0;
    let id = if plain { None } else { Some(client.producer_id().await) };
    let mut producer = Sender::new(client, id);
    if plain {
        producer.acks = run.below(3) as i16 - 1;
    }
    if run.has(ProducerFeature::Compression) {
        producer.codec = CODECS[run.below(5) as usize];
    }
    producer
}

/// The next requests, each with batches for different partitions.
fn draw_requests(run: &Run, producer: &mut Sender<NodeClient>) -> Vec<Vec<Batch>> {
    let requests =
        if run.has(ProducerFeature::Pipelining) { 1 + run.below(REQUESTS_MAX) } else { 1 };
    let mut all = Vec::new();
    for _ in 0..requests {
        let partitions = run.partitions();
        let batches = if run.has(ProducerFeature::Spreading) { 1 + run.below(4) } else { 1 };
        let any = |_| partitions[run.below(partitions.len() as u64) as usize].clone();
        let targets: BTreeSet<TopicPartition> = (0..batches).map(any).collect();
        // An unknown producer may start at any sequence, so its first batch must be appended
        // before the next one is sent.
        let begins = targets.iter().any(|at| !producer.sequences.contains_key(at));
        all.push(targets.into_iter().map(|at| producer.next_batch(at)).collect());
        if begins {
            break;
        }
    }
    all
}

impl ProduceClient for NodeClient {
    async fn exchange(&mut self, acks: i16, requests: &[Vec<Batch>]) -> Exchange {
        let mut headers = Vec::new();
        for request in requests {
            match send_request(&mut self.connection, acks, request).await {
                Ok(header) => headers.push(header),
                Err(Lost) => return (Vec::new(), true),
            }
        }
        let mut responses = Vec::new();
        if acks == 0 {
            return (responses, false);
        }
        if headers.len() > 1 {
            self.run.mark("produce requests overlapped");
        }
        for (header, request) in headers.into_iter().zip(requests) {
            match self.connection.receive(&header).await {
                Ok(response) => responses.push(read_results(response, &header, request)),
                Err(Lost) => return (responses, true),
            }
        }
        (responses, false)
    }

    fn on_appended(&self, batch: &Batch, base: i64, _: i16) {
        self.run.last_copies.acknowledged(&batch.at, base, &batch.values, &batch.records);
    }
}
