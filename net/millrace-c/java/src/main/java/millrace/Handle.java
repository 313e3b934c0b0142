package millrace;

import java.util.concurrent.atomic.AtomicBoolean;

/**
 * A native client, which one thread enters at a time. The library's own check does not cover the memory that Java uses
 * around a call: arguments, results and lent bytes.
 */
final class Handle implements AutoCloseable {
    private final AtomicBoolean isEntered = new AtomicBoolean();
    private long address;

    /** Never waits. Use it in a try statement, which leaves the handle again. */
    Handle enter() {
        if (!isEntered.compareAndSet(false, true)) throw MillraceException.inUse();
        return this;
    }

    @Override
    public void close() {
        isEntered.setRelease(false);
    }

    long address() {
        if (address == 0) throw new IllegalStateException("the client is closed");
        return address;
    }

    /** Returns the previous address. Both are 0 for a closed client. */
    long replace(long client) {
        long previous = address;
        address = client;
        return previous;
    }
}
