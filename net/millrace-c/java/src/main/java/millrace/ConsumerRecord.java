package millrace;

import java.util.Objects;

/**
 * A record in the client's receive buffer. It is valid until the next call on the client, except that you may send,
 * begin a transaction and look up a topic's name. The client reuses this object and its {@link Bytes}.
 */
public final class ConsumerRecord {
    private final Loan loan;
    private final Bytes key;
    private final Bytes value;
    private final Bytes headerKey;
    private final Bytes headerValue;
    private long address;

    ConsumerRecord(Loan loan) {
        this.loan = loan;
        key = new Bytes(loan);
        value = new Bytes(loan);
        headerKey = new Bytes(loan);
        headerValue = new Bytes(loan);
    }

    /** The caller has entered the client. */
    ConsumerRecord lend(long record) {
        address = record;
        loan.isValid = true;
        // A view that the caller has kept must not point into an earlier record.
        view(key, loan, Layout.RECORD_KEY, Layout.RECORD_KEY_LEN);
        view(value, loan, Layout.RECORD_VALUE, Layout.RECORD_VALUE_LEN);
        headerKey.wrap(0, 0);
        headerValue.wrap(0, 0);
        return this;
    }

    void takeBack() {
        loan.isValid = false;
    }

    public int topic() {
        try (Loan it = loan.enter()) {
            return Native.intAt(it.check(address) + Layout.RECORD_PARTITION + Layout.PARTITION_TOPIC);
        }
    }

    public int partition() {
        try (Loan it = loan.enter()) {
            return Native.intAt(it.check(address) + Layout.RECORD_PARTITION + Layout.PARTITION_PARTITION);
        }
    }

    public long offset() {
        try (Loan it = loan.enter()) {
            return field(it, Layout.RECORD_OFFSET);
        }
    }

    public long timestampMs() {
        try (Loan it = loan.enter()) {
            return field(it, Layout.RECORD_TIMESTAMP_MS);
        }
    }

    /** The key, or null. */
    public Bytes key() {
        try (Loan it = loan.enter()) {
            return view(key, it, Layout.RECORD_KEY, Layout.RECORD_KEY_LEN);
        }
    }

    /** The value, or null. */
    public Bytes value() {
        try (Loan it = loan.enter()) {
            return view(value, it, Layout.RECORD_VALUE, Layout.RECORD_VALUE_LEN);
        }
    }

    public int headerCount() {
        try (Loan it = loan.enter()) {
            return (int) field(it, Layout.RECORD_HEADER_COUNT);
        }
    }

    /** All headers share one view of their keys. */
    public Bytes headerKey(int index) {
        return viewHeader(headerKey, index, Layout.HEADER_KEY, Layout.HEADER_KEY_LEN);
    }

    /** The value, or null. All headers share one view of their values. */
    public Bytes headerValue(int index) {
        return viewHeader(headerValue, index, Layout.HEADER_VALUE, Layout.HEADER_VALUE_LEN);
    }

    private Bytes viewHeader(Bytes bytes, int index, long startOffset, long lengthOffset) {
        try (Handle _ = loan.enterAlone()) {
            return bytes.wrap(header(loan, index, startOffset), header(loan, index, lengthOffset));
        }
    }

    private Bytes view(Bytes bytes, Loan entered, long startOffset, long lengthOffset) {
        return bytes.wrap(field(entered, startOffset), field(entered, lengthOffset));
    }

    private long header(Loan entered, int index, long offset) {
        Objects.checkIndex(index, field(entered, Layout.RECORD_HEADER_COUNT));
        return Native.longAt(field(entered, Layout.RECORD_HEADERS) + index * Layout.HEADER + offset);
    }

    private long field(Loan entered, long offset) {
        return Native.longAt(entered.check(address) + offset);
    }
}
