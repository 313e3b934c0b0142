package millrace;

import java.util.Objects;

/**
 * A record in the client's receive buffer. It is valid until the next call on the client, except that you may send,
 * begin a transaction and look up a topic's name. The client reuses this object and its {@link Bytes}.
 */
public final class ConsumerRecord {
    private final Loan loan = new Loan();
    private final Bytes key = new Bytes(loan);
    private final Bytes value = new Bytes(loan);
    private final Bytes headerKey = new Bytes(loan);
    private final Bytes headerValue = new Bytes(loan);
    private long address;

    ConsumerRecord() {}

    ConsumerRecord lend(long record) {
        address = record;
        loan.isValid = true;
        // A view that the caller has kept must not point into an earlier record.
        key();
        value();
        headerKey.wrap(0, 0);
        headerValue.wrap(0, 0);
        return this;
    }

    void takeBack() {
        loan.isValid = false;
    }

    public int topic() {
        return Native.intAt(loan.check(address) + Layout.RECORD_PARTITION + Layout.PARTITION_TOPIC);
    }

    public int partition() {
        return Native.intAt(loan.check(address) + Layout.RECORD_PARTITION + Layout.PARTITION_PARTITION);
    }

    public long offset() {
        return field(Layout.RECORD_OFFSET);
    }

    public long timestampMs() {
        return field(Layout.RECORD_TIMESTAMP_MS);
    }

    /** The key, or null. */
    public Bytes key() {
        return key.wrap(field(Layout.RECORD_KEY), field(Layout.RECORD_KEY_LEN));
    }

    /** The value, or null. */
    public Bytes value() {
        return value.wrap(field(Layout.RECORD_VALUE), field(Layout.RECORD_VALUE_LEN));
    }

    public int headerCount() {
        return (int) field(Layout.RECORD_HEADER_COUNT);
    }

    /** All headers share one view of their keys. */
    public Bytes headerKey(int index) {
        return headerKey.wrap(header(index, Layout.HEADER_KEY), header(index, Layout.HEADER_KEY_LEN));
    }

    /** The value, or null. All headers share one view of their values. */
    public Bytes headerValue(int index) {
        return headerValue.wrap(header(index, Layout.HEADER_VALUE), header(index, Layout.HEADER_VALUE_LEN));
    }

    private long header(int index, long offset) {
        Objects.checkIndex(index, headerCount());
        return Native.longAt(field(Layout.RECORD_HEADERS) + index * Layout.HEADER + offset);
    }

    private long field(long offset) {
        return Native.longAt(loan.check(address) + offset);
    }
}
