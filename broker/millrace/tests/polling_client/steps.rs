//! Steps that the scenarios share. They use nothing but the client, so any broker can serve them.

use std::ops::Range;
use std::time::{Duration, Instant};

use millrace_client::{Client, Event, Options, Outcome, ProducerRecord, Start, Topic};
use protocol::messages::create_topics_request::CreatableTopic;
use protocol::messages::{CreateTopicsRequest, CreateTopicsResponse, TopicName};
use protocol::{ApiKey, ApiRequest, ApiResponse, StrBytes};

pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Polls until `probe` has a value.
pub fn until<T>(client: &mut Client, mut probe: impl FnMut(&mut Client) -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        if let Some(value) = probe(client) {
            return value;
        }
        assert!(began.elapsed() < TIMEOUT, "timed out; next event: {:?}", client.next_event());
        client.wait(Duration::from_millis(10)).unwrap();
    }
}

/// The next event that is not about a connection.
pub fn event(client: &mut Client) -> Event {
    until(client, |client| {
        let mut events = std::iter::from_fn(|| client.next_event());
        events.find(|event| !matches!(event, Event::ConnectionFailed { .. }))
    })
}

pub fn open(options: &Options, topic: &str) -> (Client, Topic) {
    let mut client = Client::new(options.clone()).unwrap();
    let topic = client.open_topic(topic, TIMEOUT).unwrap();
    (client, topic)
}

/// Creates a topic with a replica on each of up to three brokers, by a request of the test's own.
pub fn create(options: &Options, name: &str, partitions: i32, replicas: i16) -> (Client, Topic) {
    const VERSION: i16 = 7;
    let topic = CreatableTopic::default()
        .with_name(TopicName(StrBytes::from_string(name.to_owned())))
        .with_num_partitions(partitions)
        .with_replication_factor(replicas);
    let mut body = Default::default();
    let request = CreateTopicsRequest::default().with_topics(vec![topic]).with_timeout_ms(9_000);
    request.encode_body(&mut body, VERSION).unwrap();
    let mut client = Client::new(options.clone()).unwrap();
    let sent = client.request(None, ApiKey::CreateTopics as i16, VERSION, &body).unwrap();
    let Event::Response { id, result, .. } = event(&mut client) else { panic!("no response") };
    let response = CreateTopicsResponse::decode_body(result.unwrap().into(), VERSION).unwrap();
    assert_eq!((id, response.topics[0].error_code), (sent, 0));
    open(options, name)
}

/// Sends each number as key, value and token.
pub fn send(client: &mut Client, topic: Topic, numbers: Range<u64>) {
    for number in numbers {
        let bytes = number.to_be_bytes();
        let record = ProducerRecord::to(topic).key(&bytes).value(&bytes).token(number);
        client.producer().send(record).unwrap();
    }
}

pub fn write(client: &mut Client, topic: Topic, numbers: Range<u64>) {
    send(client, topic, numbers.clone());
    for _ in numbers {
        let delivery = until(client, |client| client.producer().next_delivery());
        assert!(matches!(delivery.outcome, Outcome::Written { .. }), "{delivery:?}");
    }
}

pub fn assign_all(client: &mut Client, topic: Topic, start: Start) {
    for partition in 0..client.cluster().partition_count(topic).unwrap() {
        client.consumer().assign(topic.partition(partition), start).unwrap();
    }
}

pub fn next_number(client: &mut Client) -> Option<u64> {
    let mut consumer = client.consumer();
    let value = consumer.next_record().unwrap()?.value.unwrap();
    Some(u64::from_be_bytes(value.try_into().unwrap()))
}

/// The numbers of the next records, ascending.
pub fn read(client: &mut Client, count: usize) -> Vec<u64> {
    let mut numbers: Vec<u64> = (0..count).map(|_| until(client, next_number)).collect();
    numbers.sort_unstable();
    numbers
}
