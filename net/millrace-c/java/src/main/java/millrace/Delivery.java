package millrace;

/** The end of one record. The client reuses this object for its next delivery. */
public final class Delivery {
    private long token;
    private int topic;
    private int partition;
    private long offset;
    private int outcome;
    private MillraceException error;

    Delivery() {}

    Delivery read(long delivery) {
        token = Native.longAt(delivery + Layout.DELIVERY_TOKEN);
        topic = Native.intAt(delivery + Layout.DELIVERY_PARTITION + Layout.PARTITION_TOPIC);
        partition = Native.intAt(delivery + Layout.DELIVERY_PARTITION + Layout.PARTITION_PARTITION);
        offset = Native.longAt(delivery + Layout.DELIVERY_OFFSET);
        outcome = Native.intAt(delivery + Layout.DELIVERY_OUTCOME);
        error = MillraceException.at(Native.longAt(delivery + Layout.DELIVERY_ERROR));
        return this;
    }

    /** The number that was passed with the record. */
    public long token() {
        return token;
    }

    /** The record's topic. */
    public int topic() {
        return topic;
    }

    /** The record's partition. */
    public int partition() {
        return partition;
    }

    /** The record's offset, or -1. */
    public long offset() {
        return offset;
    }

    /** WRITTEN, NOT_WRITTEN or UNKNOWN. */
    public int outcome() {
        return outcome;
    }

    /** Null if the record is written. */
    public MillraceException error() {
        return error;
    }
}
