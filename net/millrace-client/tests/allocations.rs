//! The steady state allocates nothing.

use allocation_counter::measure;
use millrace_client::{Outcome, Start};

use crate::consuming::reader;
use crate::mock::{World, options};

fn round_trips(world: &mut World) {
    for round in 0..100 {
        let count = 1 + round % 10 * 20;
        (0..count).for_each(|number| world.try_send(number as i32 % 2, number).unwrap());
        // Long enough for the timers of suspicion, and for fetches that end empty.
        world.run_ms(round % 4 * 50);
        for _ in 0..count {
            let delivery = world.session.producer(0).next_delivery().unwrap();
            assert!(matches!(delivery.outcome, Outcome::Written { .. }));
            assert!(world.next_number().unwrap().is_some());
        }
    }
}

#[test]
fn producing_and_consuming_allocate_nothing_once_the_buffers_have_grown() {
    let mut world = reader(options());
    world.session.consumer().assign(world.topic.partition(1), Start::Earliest).unwrap();
    let first = measure(|| (0..2).for_each(|_| round_trips(&mut world)));
    assert!(first.count_total > 0, "the counter sees the session");
    assert_eq!(measure(|| round_trips(&mut world)).count_total, 0);
}
