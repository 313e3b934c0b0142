//! Members of a consumer group.

use millrace_client::{Client, Event, OffsetReset, Options};

use super::steps::{TIMEOUT, create, next_number, open, until, write};

/// Reads, and commits only when partitions are revoked.
fn serve(member: &mut Client, seen: &mut Vec<u64>) -> usize {
    member.poll().unwrap();
    seen.extend(std::iter::from_fn(|| next_number(member)));
    while let Some(event) = member.next_event() {
        match event {
            Event::Revoked { .. } => drop(member.consumer().commit().unwrap()),
            Event::OffsetsCommitted { result, .. } => result.unwrap(),
            Event::Assigned { .. } | Event::ConnectionFailed { .. } => {}
            event => panic!("{event:?}"),
        }
    }
    member.consumer().assignment().count()
}

pub fn members_share_a_topic_and_read_each_record_once(options: &Options) {
    let (mut writer, topic) = create(options, "shared", 4, 1);
    let mut options = options.clone();
    options.group_id = Some("members".into());
    options.offset_reset = OffsetReset::Earliest;
    let join = || {
        let (mut member, topic) = open(&options, "shared");
        member.consumer().subscribe(&[topic]).unwrap();
        member
    };
    let mut seen = Vec::new();

    write(&mut writer, topic, 0..100);
    let mut first = join();
    until(&mut first, |first| (serve(first, &mut seen) == 4 && seen.len() >= 100).then_some(()));

    let mut second = join();
    write(&mut writer, topic, 100..200);
    until(&mut first, |first| {
        let counts = (serve(first, &mut seen), serve(&mut second, &mut seen));
        (counts == (2, 2) && seen.len() >= 200).then_some(())
    });

    first.consumer().commit().unwrap();
    first.consumer().unsubscribe();
    first.flush(TIMEOUT).unwrap();
    write(&mut writer, topic, 200..300);
    until(&mut second, |second| (serve(second, &mut seen) == 4 && seen.len() >= 300).then_some(()));
    seen.sort_unstable();
    assert_eq!(seen, Vec::from_iter(0..300));
}
