package millrace;

import java.util.function.Supplier;

/** A result that the client reuses for one thread. Another thread gets a new object, and so never changes this one. */
final class Reused<T> {
    private final Supplier<T> create;
    private Thread user = Thread.currentThread();
    private T latest;

    Reused(Supplier<T> create) {
        this.create = create;
        latest = create.get();
    }

    T latest() {
        return latest;
    }

    T forThisThread() {
        if (user != Thread.currentThread()) {
            latest = create.get();
            user = Thread.currentThread();
        }
        return latest;
    }
}
