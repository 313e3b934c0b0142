//! Tasks on the shard's own executor.

use std::cell::RefCell;
use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};

use super::executor::Header;
use super::shard::Shard;
use crate::task::Class;

pub struct Task<T> {
    header: Option<Arc<Header>>,
    join: Rc<RefCell<Join<T>>>,
}

struct Join<T> {
    output: Option<T>,
    waker: Option<Waker>,
}

impl<T: 'static> Task<T> {
    pub fn detach(mut self) {
        self.header = None;
    }
}

impl<T> Future for Task<T> {
    type Output = T;
    fn poll(self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<T> {
        let mut join = self.join.borrow_mut();
        match join.output.take() {
            Some(output) => Poll::Ready(output),
            None => {
                join.waker = Some(cx.waker().clone());
                Poll::Pending
            }
        }
    }
}

impl<T> Drop for Task<T> {
    fn drop(&mut self) {
        if let Some(header) = &self.header {
            Shard::with(|shard| {
                if let Some(shard) = shard {
                    shard.executor.cancel(header);
                }
            });
        }
    }
}

pub fn spawn<T: 'static, F: Future<Output = T> + 'static>(class: Class, f: F) -> Task<T> {
    let join = Rc::new(RefCell::new(Join { output: None, waker: None }));
    let result = Rc::clone(&join);
    let future = Box::pin(async move {
        let output = f.await;
        let waker = {
            let mut join = result.borrow_mut();
            join.output = Some(output);
            join.waker.take()
        };
        if let Some(waker) = waker {
            waker.wake();
        }
    });
    let name = std::any::type_name::<F>();
    Task { header: Some(Shard::current().executor.spawn(class, name, future)), join }
}

pub fn running_class() -> Option<Class> {
    Shard::current().executor.running_class()
}

pub fn can_spawn_in_drop() -> bool {
    Shard::with(|shard| shard.is_some_and(|shard| shard.executor.running_class().is_some()))
}

pub fn is_slice_used() -> bool {
    Shard::with(|shard| shard.is_some_and(|shard| shard.executor.is_slice_used()))
}

pub fn defer() {
    Shard::current().executor.defer();
}

pub fn must_defer() -> bool {
    let shard = Shard::current();
    shard.executor.must_defer(&shard.reactor)
}

pub async fn yield_if_needed() {
    let shard = Shard::current();
    if shard.executor.should_yield(&shard.reactor) {
        futures_lite::future::yield_now().await;
    }
}
