//! Whatever ends an embedded node ends all its shards and nothing else. A regression aborts or
//! exits the test binary.

use std::future::{pending, poll_fn};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};

use runtime::embedding::Embedding;
use runtime::shards::{self, Context, Options, ShardId};
use runtime::task::{self, Class};

/// Runs `main` on shard 0, beside a shard that never returns. Returns the node's failure.
fn run<F: Future<Output = ()> + 'static>(
    main: impl Fn(Embedding) -> F + Clone + Send + 'static,
) -> Option<String> {
    let embedding = Embedding::default();
    let own = embedding.clone();
    let on_shard = move |context: Context<()>| {
        let main = (context.id == ShardId(0)).then(|| main(own.clone()));
        async move {
            match main {
                Some(main) => main.await,
                None => pending().await,
            }
        }
    };
    let options = Options { count: 2, ..Options::default() };
    let node = embedding.spawn("node".into(), move || shards::run(options, on_shard).unwrap());
    node.unwrap().join().unwrap();
    embedding.failure().map(str::to_owned)
}

#[test]
fn a_panic_on_a_shard_halts_the_other_shards() {
    let failure = run(|_| async { panic!("broken invariant") });
    assert_eq!(failure.unwrap(), "thread shard-0 panicked: broken invariant");
}

#[test]
fn a_fail_stop_keeps_its_reason() {
    let failure = run(|_| async { shards::fail_stop("the WAL failed") });
    assert_eq!(failure.unwrap(), "the WAL failed");
}

#[test]
fn a_panic_on_a_helper_thread_halts_the_shard_that_waits_for_it() {
    let failure = run(|_| task::blocking(|| panic!("job {}", std::hint::black_box(7))));
    assert_eq!(failure.unwrap(), "thread helper panicked: job 7");
}

#[test]
fn tasks_may_panic_again_while_a_failed_shard_drops_them() {
    struct PanicOnDrop;
    impl Drop for PanicOnDrop {
        fn drop(&mut self) {
            panic!("inconsistent state");
        }
    }
    let failure = run(|_| async {
        for guard in [PanicOnDrop, PanicOnDrop] {
            let hold = async move {
                let _guard = guard;
                pending::<()>().await;
            };
            task::spawn(Class::Latency, hold).detach();
        }
        shards::fail_stop("first")
    });
    assert_eq!(failure.unwrap(), "first");
}

#[test]
fn a_stop_request_replaces_the_signals_and_a_halt_is_no_failure() {
    let failure = run(|embedding| async move {
        let requested = runtime::signal::stop_requested();
        embedding.request_stop();
        requested.await.unwrap();
        assert_eq!(runtime::memory::resident_bytes(), None, "that memory is the program's");
        embedding.halt();
    });
    assert_eq!(failure, None);
}

#[test]
fn a_wake_up_after_the_end_of_a_shard_leaves_no_descriptor_open() {
    // Other tests open descriptors meanwhile, but far fewer than this.
    const RUNS: usize = 400;
    let eventfds = || {
        let entries = std::fs::read_dir("/proc/self/fd").unwrap().flatten();
        let targets = entries.filter_map(|entry| std::fs::read_link(entry.path()).ok());
        targets.filter(|target| target.as_os_str() == "anon_inode:[eventfd]").count()
    };
    for _ in 0..RUNS {
        let kept: Arc<Mutex<Option<Waker>>> = Arc::default();
        let slot = kept.clone();
        run(move |embedding| {
            let slot = slot.clone();
            // A task of its own, which the halt does not wake.
            let waiting = poll_fn(move |cx| {
                *slot.lock().unwrap() = Some(cx.waker().clone());
                embedding.halt();
                Poll::<()>::Pending
            });
            task::spawn(Class::Latency, waiting)
        });
        kept.lock().unwrap().take().unwrap().wake();
    }
    assert!(eventfds() < RUNS, "{} are open", eventfds());
}
