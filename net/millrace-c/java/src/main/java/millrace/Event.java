package millrace;

import java.util.List;

/** Something that happened during a poll. Its kind is an EVENT constant; the error and the address may be null. */
public record Event(int kind, MillraceException error, List<Partition> partitions, String address, long commitId) {
    static Event at(long event) {
        long count = Native.longAt(event + Layout.EVENT_PARTITION_COUNT);
        return new Event(
                Native.intAt(event + Layout.EVENT_KIND),
                MillraceException.at(Native.longAt(event + Layout.EVENT_ERROR)),
                Partition.listAt(Native.longAt(event + Layout.EVENT_PARTITIONS), count),
                Native.text(Native.longAt(event + Layout.EVENT_ADDRESS)),
                Native.longAt(event + Layout.EVENT_COMMIT_ID));
    }
}
