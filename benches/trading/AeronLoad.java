// The load of `client-latency` on Aeron IPC; benches/src/clients/program.rs describes its output.
//
//     AeronLoad DRIVER_DIRECTORY recorded|live WARM_UP_SECONDS PER_SECOND BYTES SKIPPED MEASURED
//
// One thread publishes and subscribes, and the archive records the stream in both modes. With
// `recorded` the subscriber reads only up to the archive's position, as a Kafka consumer reads only
// up to the high watermark.

import io.aeron.Aeron;
import io.aeron.ExclusivePublication;
import io.aeron.Image;
import io.aeron.Publication;
import io.aeron.Subscription;
import io.aeron.archive.client.AeronArchive;
import io.aeron.archive.status.RecordingPos;
import io.aeron.logbuffer.FragmentHandler;
import io.aeron.logbuffer.Header;
import java.io.PrintWriter;
import java.util.Random;
import java.util.function.BooleanSupplier;
import java.util.function.IntSupplier;
import org.agrona.DirectBuffer;
import org.agrona.concurrent.UnsafeBuffer;
import org.agrona.concurrent.status.CountersReader;

public final class AeronLoad implements FragmentHandler {
    private static final String CHANNEL = "aeron:ipc";
    private static final int STREAM = 1001;
    private static final long SECOND_NS = 1_000_000_000L;
    private static final long TIMEOUT_NS = 30 * SECOND_NS;
    private static final int WARM_UP_RATE = 100_000;
    // Several calls, so that the loop is compiled with its exit.
    private static final int WARM_UP_RUNS = 10;
    private static final int FRAGMENTS_PER_POLL = 256;

    private final ExclusivePublication publication;
    private final Image image;
    private final CountersReader counters;
    private final int recordingCounter;
    private final boolean waitsForArchive;
    private final UnsafeBuffer value;

    private long beginNs;
    private long perSecond;
    private long[] latenciesNs;
    private int received;

    private AeronLoad(AeronArchive archive, boolean waitsForArchive, int recordBytes) {
        Aeron aeron = archive.context().aeron();
        this.waitsForArchive = waitsForArchive;
        publication = archive.addRecordedExclusivePublication(CHANNEL, STREAM);
        int session = publication.sessionId();
        Subscription subscription = aeron.addSubscription(CHANNEL, STREAM);
        await(() -> subscription.imageBySessionId(session) != null);
        image = subscription.imageBySessionId(session);
        counters = aeron.countersReader();
        IntSupplier counter =
            () -> RecordingPos.findCounterIdBySession(counters, session, archive.archiveId());
        await(() -> counter.getAsInt() != CountersReader.NULL_COUNTER_ID);
        recordingCounter = counter.getAsInt();
        byte[] bytes = new byte[recordBytes];
        new Random(1).nextBytes(bytes);
        value = new UnsafeBuffer(bytes);
    }

    public static void main(String[] arguments) {
        int warmUpRecords = (int) (Double.parseDouble(arguments[2]) * WARM_UP_RATE);
        int skipped = Integer.parseInt(arguments[5]);
        AeronArchive.Context context = new AeronArchive.Context()
            .aeronDirectoryName(arguments[0])
            .controlRequestChannel(CHANNEL)
            .controlResponseChannel(CHANNEL);
        long[] latenciesNs;
        try (AeronArchive archive = AeronArchive.connect(context)) {
            AeronLoad load =
                new AeronLoad(archive, arguments[1].equals("recorded"), Integer.parseInt(arguments[4]));
            for (int run = 0; run < WARM_UP_RUNS; run++) {
                load.run(WARM_UP_RATE, warmUpRecords / WARM_UP_RUNS);
            }
            latenciesNs =
                load.run(Long.parseLong(arguments[3]), skipped + Integer.parseInt(arguments[6]));
            archive.stopRecording(load.publication);
        }
        try (PrintWriter out = new PrintWriter(System.out)) {
            for (int number = skipped; number < latenciesNs.length; number++) {
                out.println(latenciesNs[number]);
            }
        }
    }

    private static void await(BooleanSupplier condition) {
        long deadlineNs = System.nanoTime() + TIMEOUT_NS;
        while (!condition.getAsBoolean()) {
            if (System.nanoTime() > deadlineNs) {
                throw new IllegalStateException("the driver or the archive does not respond");
            }
            Thread.yield();
        }
    }

    private long dueNs(long number) {
        return beginNs + number * SECOND_NS / perSecond;
    }

    private long[] run(long perSecond, int total) {
        this.perSecond = perSecond;
        latenciesNs = new long[total];
        received = 0;
        beginNs = System.nanoTime();
        long deadlineNs = dueNs(total) + TIMEOUT_NS;
        for (int sent = 0; received < total;) {
            long nowNs = System.nanoTime();
            if (nowNs > deadlineNs) {
                throw new IllegalStateException("the rate was not sustained");
            }
            while (sent < total && dueNs(sent) <= nowNs && offer(sent)) {
                sent++;
            }
            if (waitsForArchive) {
                image.boundedPoll(this, counters.getCounterValue(recordingCounter), FRAGMENTS_PER_POLL);
            } else {
                image.poll(this, FRAGMENTS_PER_POLL);
            }
        }
        await(() -> counters.getCounterValue(recordingCounter) >= publication.position());
        return latenciesNs;
    }

    // After back pressure, the record stays due at its own time.
    private boolean offer(long number) {
        value.putLong(0, number);
        long result = publication.offer(value);
        if (result == Publication.CLOSED || result == Publication.MAX_POSITION_EXCEEDED) {
            throw new IllegalStateException(Publication.errorString(result));
        }
        return result > 0;
    }

    @Override
    public void onFragment(DirectBuffer buffer, int offset, int length, Header header) {
        if (buffer.getLong(offset) != received) {
            // Aeron would catch an exception and continue.
            System.err.println("a record is missing, doubled or out of order");
            Runtime.getRuntime().halt(1);
        }
        latenciesNs[received] = System.nanoTime() - dueNs(received);
        received++;
    }
}
