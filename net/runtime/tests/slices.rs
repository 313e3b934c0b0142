//! The work between two checks of the time slice. With a slice of zero, every check yields.

use std::future::{Future, poll_fn};
use std::pin::pin;
use std::rc::Rc;
use std::time::Duration;

use runtime::fs::{DirectFile, File, OpenOptions, WriteBackend};
use runtime::shards::{self, Context, Options};
use runtime::task::{drop_sliced, yield_now};

use crate::support::Dir;

fn without_a_slice<F: Future<Output = ()> + 'static>(test: fn() -> F) {
    let options = Options { slice: Duration::ZERO, ..Options::default() };
    shards::run(options, move |_: Context<()>| test()).unwrap();
}

#[test]
fn a_direct_write_copies_at_most_128_kib_in_a_step() {
    without_a_slice(|| async {
        let dir = Dir::new().await;
        let probe = DirectFile::open(&dir.join("probe"), 4096, WriteBackend::IoUring).await;
        if !probe.unwrap().is_direct() {
            return testkit::skip("it needs direct I/O");
        }
        let file = File::open(dir.join("log"), &OpenOptions::READ_WRITE_CREATE).await.unwrap();
        let halves = vec![vec![1; 2 << 20].into(), vec![2; 2 << 20].into()];
        let (mut write, mut polls) = (pin!(file.write_vectored_at(0, halves.clone())), 0);
        let counted = poll_fn(|cx| {
            polls += 1;
            write.as_mut().poll(cx)
        });
        counted.await.unwrap();
        assert!(polls > 32, "4 MiB were copied in {polls} polls");
        assert!(file.read_at(0, 4 << 20).await.unwrap() == halves.concat());
    });
}

#[test]
fn at_most_256_items_are_dropped_in_a_step() {
    without_a_slice(|| async {
        let item = Rc::new(());
        drop_sliced(vec![item.clone(); 256].into());
        assert_eq!(Rc::strong_count(&item), 1);
        let mut left = 1_000;
        drop_sliced(vec![item.clone(); left].into());
        while left > 0 {
            let before = std::mem::replace(&mut left, Rc::strong_count(&item) - 1);
            assert!(before - left <= 256, "from {before} to {left} in one step");
            yield_now().await;
        }
    });
}
