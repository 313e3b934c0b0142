//! The copies of a mirror: running an operation on all of them, and dropping those that fail.

use std::cell::{Cell, RefCell};
use std::future::{Future, poll_fn};
use std::io;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::task::Poll;

use super::equalize::UNFINISHED_FILE;
use super::marker;
use super::mount::MountedMirror;
use super::open_file::MirroredFile;
use crate::Mutant;
use crate::sync::Semaphore;
use crate::world::names;

/// Operations in progress on one mirror.
pub(super) const OPERATIONS_MAX: usize = 1024;

/// One copy.
pub(super) struct Member {
    pub dir: PathBuf,
    /// False while it is being filled, and once it was dropped.
    pub is_complete: Cell<bool>,
}

/// A directory with identical copies on several drives.
pub struct Mirror {
    /// The path under which callers know it.
    pub(super) path: PathBuf,
    pub(super) members: RefCell<Vec<Rc<Member>>>,
    pub(super) files: RefCell<Vec<Weak<MirroredFile>>>,
    /// An operation holds one permit. A step of a resync holds all.
    pub(super) gate: Semaphore,
    /// Held while markers change.
    pub(super) marking: Semaphore,
    /// Held while a copy is added.
    pub(super) attaching: Semaphore,
    pub(super) generation: Cell<u64>,
    /// The number of copies dropped so far, and how many of them the markers account for.
    drops: Cell<u64>,
    recorded_drops: Cell<u64>,
}

pub(super) fn no_copy_left() -> io::Error {
    io::Error::other("every drive with a copy of this directory has failed")
}

impl Mirror {
    /// Mounts a mirror at `path` with the copies in `dirs`, which must be equal and have this
    /// generation. If another copy may have it too, call [`Mirror::supersede_others`] before the
    /// first write.
    ///
    /// # Errors
    /// If all the copies fail.
    pub async fn mount(
        path: &Path,
        dirs: &[PathBuf],
        generation: u64,
    ) -> io::Result<MountedMirror> {
        let member = |dir: &PathBuf| Rc::new(Member { dir: dir.clone(), is_complete: true.into() });
        let mirror = Rc::new(Mirror {
            path: path.to_owned(),
            members: RefCell::new(dirs.iter().map(member).collect()),
            files: RefCell::default(),
            gate: Semaphore::new(OPERATIONS_MAX),
            marking: Semaphore::new(1),
            attaching: Semaphore::new(1),
            generation: Cell::new(generation),
            drops: Cell::new(0),
            recorded_drops: Cell::new(0),
        });
        let confirm = |it: Rc<Member>, _| async move {
            // A crash may have left it in any of the copies.
            let _ = names::remove_file(&it.dir.join(UNFINISHED_FILE)).await;
            marker::confirm(&it.dir, generation).await
        };
        mirror.on_all(confirm, drop).await?;
        Ok(MountedMirror::new(mirror))
    }

    /// Marks the copies in use as newer than all others, with at least this generation.
    pub async fn supersede_others(&self, generation: u64) -> io::Result<()> {
        self.generation.set(self.generation.get().max(generation.saturating_sub(1)));
        self.drops.set(self.drops.get() + 1);
        self.record_drops().await
    }

    /// The directories of the complete copies.
    pub fn copies(&self) -> Vec<PathBuf> {
        self.complete().iter().map(|member| member.dir.clone()).collect()
    }

    /// Stops using the copy in `dir`, if it is in use. On return the other copies supersede it.
    ///
    /// # Errors
    /// If no complete copy is left. Every later operation then fails.
    pub async fn detach(&self, dir: &Path) -> io::Result<()> {
        let drop_it = || {
            let member = self.members.borrow().iter().find(|member| member.dir == dir).cloned();
            member.inspect(|member| self.drop_member(member));
        };
        drop_it();
        // It may be about to become a member.
        let _attaching = self.attaching.acquire(1).await;
        drop_it();
        self.record_drops().await
    }

    pub(super) fn complete(&self) -> Vec<Rc<Member>> {
        self.members.borrow().iter().filter(|member| member.is_complete.get()).cloned().collect()
    }

    pub(super) fn has_member(&self, member: &Rc<Member>) -> bool {
        self.members.borrow().iter().any(|it| Rc::ptr_eq(it, member))
    }

    pub(super) fn open_files(&self) -> Vec<Rc<MirroredFile>> {
        self.files.borrow().iter().filter_map(Weak::upgrade).collect()
    }

    pub(super) fn drop_member(&self, member: &Rc<Member>) {
        if !self.has_member(member) {
            return;
        }
        self.members.borrow_mut().retain(|it| !Rc::ptr_eq(it, member));
        member.is_complete.set(false);
        self.open_files().iter().for_each(|file| file.close_on(member));
        self.drops.set(self.drops.get() + 1);
    }

    fn drop_failed(&self, member: &Rc<Member>, error: &io::Error) {
        if self.has_member(member) {
            tracing::warn!(dir = %member.dir.display(), %error, "dropping a failed copy of the WAL");
            self.drop_member(member);
        }
    }

    /// Whether a dropped copy may still pass for a current one.
    pub(super) fn has_unrecorded_drops(&self) -> bool {
        self.recorded_drops.get() < self.drops.get()
    }

    /// Gives the remaining copies a generation that no dropped copy has.
    async fn record_drops(&self) -> io::Result<()> {
        while self.has_unrecorded_drops() {
            let _marking = self.marking.acquire(1).await;
            if !self.has_unrecorded_drops() {
                break;
            }
            let drops = self.drops.get();
            let step = u64::from(!Mutant::StaleWalCopyStaysCurrent.is_on());
            self.generation.set(self.generation.get() + step);
            for member in self.complete() {
                if let Err(error) = marker::advance(&member.dir, self.generation.get()).await {
                    self.drop_failed(&member, &error);
                }
            }
            if self.complete().is_empty() {
                return Err(no_copy_left());
            }
            self.recorded_drops.set(drops);
        }
        Ok(())
    }

    /// Runs `operation` on all copies at once; it also gets the position of the copy. Returns the
    /// results of the copies that remain. `succeeded` sees them before a resync can intervene.
    pub(super) async fn on_all<T, F: Future<Output = io::Result<T>>, R>(
        &self,
        operation: impl Fn(Rc<Member>, usize) -> F,
        succeeded: impl FnOnce(Vec<(Rc<Member>, T)>) -> R,
    ) -> io::Result<R> {
        let _permit = self.gate.acquire(1).await;
        let members = self.members.borrow().clone();
        let started = members.iter().enumerate().map(|(at, it)| operation(it.clone(), at));
        let results: Vec<_> = members.iter().zip(join_all(started.collect()).await).collect();
        if !results.iter().any(|(member, result)| member.is_complete.get() && result.is_ok()) {
            let mut first = None;
            for (member, result) in results {
                match result {
                    Err(error) if member.is_complete.get() => first = first.or(Some(error)),
                    Err(_) => {}
                    // It differs from the complete copies now.
                    Ok(_) => self.drop_member(member),
                }
            }
            return Err(first.unwrap_or_else(no_copy_left));
        }
        let mut values = Vec::with_capacity(results.len());
        for (member, result) in results {
            match result {
                Ok(value) if self.has_member(member) => values.push((member.clone(), value)),
                Ok(_) => {}
                Err(error) => self.drop_failed(member, &error),
            }
        }
        let result = succeeded(values);
        self.record_drops().await?;
        Ok(result)
    }

    /// Runs `operation` on one complete copy after another until it succeeds.
    pub(super) async fn on_any<T, F: Future<Output = io::Result<T>>>(
        &self,
        operation: impl Fn(Rc<Member>) -> F,
    ) -> io::Result<T> {
        let mut first = None;
        for member in self.complete() {
            match operation(member).await {
                Ok(value) => return Ok(value),
                Err(error) => first = first.or(Some(error)),
            }
        }
        Err(first.unwrap_or_else(no_copy_left))
    }
}

/// Polls the last future first, so that the first may block while the others are under way.
async fn join_all<F: Future>(futures: Vec<F>) -> Vec<F::Output> {
    let mut slots: Vec<_> = futures.into_iter().map(|it| (Box::pin(it), None)).collect();
    poll_fn(|context| {
        for (future, output) in slots.iter_mut().rev().filter(|(_, output)| output.is_none()) {
            if let Poll::Ready(done) = future.as_mut().poll(context) {
                *output = Some(done);
            }
        }
        if slots.iter().all(|(_, it)| it.is_some()) { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
    slots.into_iter().filter_map(|(_, output)| output).collect()
}
