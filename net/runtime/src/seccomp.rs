//! The system calls that a node avoids if a seccomp filter would end the process for them.

/// A system call that the node can do without.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum OptionalCall {
    /// Whether a file's pages are cached.
    Cachestat,
    /// Hints for the page cache.
    Fadvise,
    /// Whether the heap's pages are resident.
    Mincore,
    /// A read that does not block.
    Preadv2,
    /// A write that includes its sync.
    Pwritev2,
    /// Pins a thread.
    SetAffinity,
    /// Changes a thread's niceness.
    SetPriority,
    /// Gives a thread a real-time class.
    SetScheduler,
    /// Syncs a whole file system.
    Syncfs,
}

impl OptionalCall {
    /// Every variant.
    pub const ALL: [OptionalCall; 9] = [
        OptionalCall::Cachestat,
        OptionalCall::Fadvise,
        OptionalCall::Mincore,
        OptionalCall::Preadv2,
        OptionalCall::Pwritev2,
        OptionalCall::SetAffinity,
        OptionalCall::SetPriority,
        OptionalCall::SetScheduler,
        OptionalCall::Syncfs,
    ];

    /// Whether the process survives the call, which may still fail.
    pub fn is_allowed(self) -> bool {
        #[cfg(not(simulation))]
        let fatal = crate::world::seccomp::probe();
        #[cfg(simulation)]
        let fatal: [OptionalCall; 0] = [];
        !fatal.contains(&self)
    }
}
