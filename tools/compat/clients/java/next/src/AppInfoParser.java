package org.apache.kafka.common.utils;

/** The file connector of Kafka 4.3 asks this class for its version, and Kafka 4.4 no longer has it. */
public final class AppInfoParser {
    private AppInfoParser() {}

    public static String getVersion() {
        return "4.3.1";
    }
}
