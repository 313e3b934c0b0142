package millrace;

import java.io.Serializable;
import java.util.List;
import java.util.stream.LongStream;

/** A partition of a topic that a client has opened. */
public record Partition(int topic, int partition) implements Serializable {
    static Partition at(long address) {
        return new Partition(
                Native.intAt(address + Layout.PARTITION_TOPIC), Native.intAt(address + Layout.PARTITION_PARTITION));
    }

    static List<Partition> listAt(long address, long count) {
        return LongStream.range(0, count).mapToObj(index -> at(address + index * Layout.PARTITION)).toList();
    }
}
