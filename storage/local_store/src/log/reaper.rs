//! Removes deleted files gradually ([`File::free_step`]).
//!
//! One background task per shard. After the delete delay (readers may still use it), a file is
//! truncated in steps and then removed. Files left at shutdown are found again by their suffix.
//! While the disk is full, there is no delay and files are removed at once. So is a file with
//! another name, which keeps its content.

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::rc::{Rc, Weak};
use std::time::Duration;

use runtime::fs::{self, File, OpenOptions};
use runtime::sync::Notify;
use runtime::task::{self, Class};
use runtime::time::{Instant, timeout};

/// A file up to this size is only unlinked.
const UNLINKED_BYTES_MAX: u64 = 256 << 10;

struct Deletion {
    path: PathBuf,
    is_dir: bool,
}

#[derive(Default)]
pub(crate) struct Reaper {
    /// Ordered by due time; the sequence number breaks ties.
    queue: RefCell<BTreeMap<(Instant, u64), Deletion>>,
    number: Cell<u64>,
    added: Rc<Notify>,
    is_urgent: Rc<Cell<bool>>,
    /// The background task; cancelled on drop.
    task: RefCell<Option<task::Task<()>>>,
}

impl Reaper {
    pub fn start() -> Rc<Reaper> {
        let added = Rc::new(Notify::new());
        let reaper = Rc::new(Reaper { added: Rc::clone(&added), ..Reaper::default() });
        let run = run(Rc::downgrade(&reaper), added, Rc::clone(&reaper.is_urgent));
        *reaper.task.borrow_mut() = Some(task::spawn(Class::Background, run));
        reaper
    }

    pub fn add_file(&self, path: PathBuf, delay: Duration) {
        self.add(Deletion { path, is_dir: false }, delay);
    }

    pub fn add_dir(&self, path: PathBuf, delay: Duration) {
        self.add(Deletion { path, is_dir: true }, delay);
    }

    pub fn set_urgent(&self, is_urgent: bool) {
        self.is_urgent.set(is_urgent);
        self.added.notify_one();
    }

    pub fn is_urgent(&self) -> bool {
        self.is_urgent.get()
    }

    pub fn waiting(&self) -> usize {
        self.queue.borrow().len()
    }

    /// Removes the waiting files below `dir` at once. Unlike a truncation, that disturbs no reader.
    pub async fn remove_below(&self, dir: &Path) {
        let is_below = |(_, it): &(_, Deletion)| it.path.starts_with(dir);
        let (below, others): (BTreeMap<_, _>, _) =
            self.queue.take().into_iter().partition(is_below);
        self.queue.replace(others);
        for deletion in below.into_values() {
            deletion.remove(&Cell::new(true)).await;
        }
    }

    fn add(&self, to_delete: Deletion, delay: Duration) {
        let number = self.number.replace(self.number.get() + 1);
        self.queue.borrow_mut().insert((Instant::now() + delay, number), to_delete);
        self.added.notify_one();
    }
}

async fn run(reaper: Weak<Reaper>, added: Rc<Notify>, is_urgent: Rc<Cell<bool>>) {
    loop {
        let Some(strong) = reaper.upgrade() else { return };
        let next = strong.queue.borrow().first_key_value().map(|((due, _), _)| *due);
        drop(strong);
        let Some(due) = next else {
            added.notified().await;
            continue;
        };
        let wait = due.saturating_duration_since(Instant::now());
        if !wait.is_zero() && !is_urgent.get() {
            // A newly added entry may be due earlier.
            let _ = timeout(wait, added.notified()).await;
            continue;
        }
        let Some(strong) = reaper.upgrade() else { return };
        let to_delete = strong.queue.borrow_mut().pop_first();
        drop(strong);
        if let Some((_, deletion)) = to_delete {
            deletion.remove(&is_urgent).await;
        }
    }
}

impl Deletion {
    async fn remove(self, is_urgent: &Cell<bool>) {
        let removed = match self.is_dir {
            true => remove_dir(&self.path, is_urgent).await,
            false => remove_file(&self.path, is_urgent).await,
        };
        if let Err(error) = removed {
            tracing::warn!(path = %self.path.display(), %error, "failed to remove deleted file");
        }
    }
}

async fn remove_dir(dir: &Path, is_urgent: &Cell<bool>) -> std::io::Result<()> {
    for entry in fs::read_dir(dir).await? {
        if !entry.is_dir {
            remove_file(&dir.join(&entry.name), is_urgent).await?;
        }
    }
    fs::remove_dir_all(dir).await
}

async fn remove_file(path: &Path, is_urgent: &Cell<bool>) -> std::io::Result<()> {
    let options = OpenOptions { write: true, ..OpenOptions::default() };
    let file = match File::open(path, &options).await {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
        file => file?,
    };
    let mut left = file.len().await?;
    while left > UNLINKED_BYTES_MAX && !is_urgent.get() && fs::is_only_name(path).await? {
        left = file.free_step().await?;
    }
    drop(file);
    fs::remove_file(path).await
}
