package millrace;

/** The offsets of the fields in millrace.h on 64-bit hosts, and the sizes of its array elements. */
final class Layout {
    static final long PARTITION = 8;
    static final long HEADER = 32;

    static final long PARTITION_TOPIC = 0;
    static final long PARTITION_PARTITION = 4;

    static final long HEADER_KEY = 0;
    static final long HEADER_KEY_LEN = 8;
    static final long HEADER_VALUE = 16;
    static final long HEADER_VALUE_LEN = 24;

    static final long RECORD_PARTITION = 0;
    static final long RECORD_OFFSET = 8;
    static final long RECORD_TIMESTAMP_MS = 16;
    static final long RECORD_KEY = 24;
    static final long RECORD_KEY_LEN = 32;
    static final long RECORD_VALUE = 40;
    static final long RECORD_VALUE_LEN = 48;
    static final long RECORD_HEADERS = 56;
    static final long RECORD_HEADER_COUNT = 64;

    static final long ERROR_STATUS = 0;
    static final long ERROR_BROKER_CODE = 4;
    static final long ERROR_MESSAGE = 8;
    static final long ERROR_PARTITION = 16;
    static final long ERROR_ERROR_CLASS = 24;
    static final long ERROR_END_OFFSET = 32;

    static final long EVENT_ERROR = 0;
    static final long EVENT_PARTITIONS = 8;
    static final long EVENT_PARTITION_COUNT = 16;
    static final long EVENT_ADDRESS = 24;
    static final long EVENT_COMMIT_ID = 32;
    static final long EVENT_KIND = 40;

    static final long DELIVERY_TOKEN = 0;
    static final long DELIVERY_PARTITION = 8;
    static final long DELIVERY_OFFSET = 16;
    static final long DELIVERY_ERROR = 24;
    static final long DELIVERY_OUTCOME = 32;

    private Layout() {}
}
