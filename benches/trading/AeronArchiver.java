// Aeron's media driver and archive on one spinning thread, since they have one CPU.
//
//     AeronArchiver DRIVER_DIRECTORY ARCHIVE_DIRECTORY SYNC_LEVEL

import io.aeron.archive.Archive;
import io.aeron.archive.ArchiveThreadingMode;
import io.aeron.archive.ArchivingMediaDriver;
import io.aeron.archive.client.AeronArchive;
import io.aeron.driver.MediaDriver;
import io.aeron.driver.ThreadingMode;
import org.agrona.concurrent.AgentInvoker;
import org.agrona.concurrent.BusySpinIdleStrategy;

public final class AeronArchiver {
    public static void main(String[] arguments) {
        int syncLevel = Integer.parseInt(arguments[2]);
        MediaDriver.Context driver = new MediaDriver.Context()
            .aeronDirectoryName(arguments[0])
            .threadingMode(ThreadingMode.INVOKER)
            .termBufferSparseFile(false)
            .ipcTermBufferLength(16 << 20);
        Archive.Context archive = new Archive.Context()
            .archiveDirectoryName(arguments[1])
            .threadingMode(ArchiveThreadingMode.INVOKER)
            .idleStrategySupplier(BusySpinIdleStrategy::new)
            .fileSyncLevel(syncLevel)
            .catalogFileSyncLevel(syncLevel)
            .controlChannelEnabled(false)
            .archiveClientContext(new AeronArchive.Context().controlResponseChannel("aeron:ipc"))
            // Required, but never used.
            .replicationChannel("aeron:udp?endpoint=127.0.0.1:0");
        // The archive's conductor invokes the driver.
        AgentInvoker invoker = ArchivingMediaDriver.launch(driver, archive).archive().invoker();
        System.out.println("ready");
        while (invoker.isRunning()) {
            invoker.invoke();
        }
    }
}
