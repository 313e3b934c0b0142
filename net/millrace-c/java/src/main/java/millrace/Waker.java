package millrace;

/** Ends a client's wait from any thread. It may outlive its client. */
public final class Waker implements AutoCloseable {
    private long handle;

    Waker(long handle) {
        this.handle = handle;
    }

    public synchronized void wake() {
        if (handle == 0) throw new IllegalStateException("the waker is closed");
        Native.call(Native.WAKE, handle);
    }

    @Override
    public synchronized void close() {
        Native.call(Native.WAKER_FREE, handle);
        handle = 0;
    }
}
