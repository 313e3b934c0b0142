// Writes records at a fixed rate over TLS and reads them back, until it is killed. Both clients
// have a recent librdkafka's defaults. The consumer has no group, so it commits no offsets.
//
//     rdkafka_paced keys|no-keys BOOTSTRAP CA_FILE TOPIC PARTITIONS PER_SECOND BYTES

#define _POSIX_C_SOURCE 200809L

#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#define SECOND_NS 1000000000ULL

static _Noreturn void fail(const char *why) {
    fprintf(stderr, "rdkafka_paced: %s\n", why);
    _Exit(1);
}

static void check_delivery(rd_kafka_t *producer, const rd_kafka_message_t *record, void *unused) {
    (void)producer, (void)unused;
    if (record->err) fail(rd_kafka_err2str(record->err));
}

static rd_kafka_t *open_client(rd_kafka_type_t type, const char *bootstrap, const char *ca_file) {
    char error[512];
    const char *const settings[][2] = {
        {"bootstrap.servers", bootstrap},
        {"security.protocol", "SSL"},
        {"ssl.ca.location", ca_file},
        // Recent versions have this default. Without it, requests leave in bursts that share a sync.
        {"socket.nagle.disable", "true"},
    };

    rd_kafka_conf_t *config = rd_kafka_conf_new();
    for (size_t at = 0; at < sizeof settings / sizeof settings[0]; at++) {
        if (rd_kafka_conf_set(config, settings[at][0], settings[at][1], error, sizeof error)) fail(error);
    }
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(config, check_delivery);

    rd_kafka_t *client = rd_kafka_new(type, config, error, sizeof error);
    if (!client) fail(error);
    return client;
}

static void *run_consumer_loop(void *queue) {
    for (;;) {
        rd_kafka_message_t *record = rd_kafka_consume_queue(queue, 1000);
        if (!record) continue;
        if (record->err) fail(rd_kafka_message_errstr(record));
        rd_kafka_message_destroy(record);
    }
    return NULL;
}

static void start_consumer(rd_kafka_t *consumer, const char *name, int partitions) {
    rd_kafka_topic_t *topic = rd_kafka_topic_new(consumer, name, NULL);
    rd_kafka_queue_t *queue = rd_kafka_queue_new(consumer);
    for (int partition = 0; partition < partitions; partition++) {
        if (rd_kafka_consume_start_queue(topic, partition, 0, queue)) fail("cannot start the consumer");
    }

    pthread_t thread;
    if (pthread_create(&thread, NULL, run_consumer_loop, queue)) fail("cannot start a thread");
}

static void sleep_until(struct timespec begin, uint64_t elapsed_ns) {
    uint64_t ns = (uint64_t)begin.tv_nsec + elapsed_ns;
    struct timespec due = {.tv_sec = begin.tv_sec + ns / SECOND_NS, .tv_nsec = ns % SECOND_NS};
    clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &due, NULL);
}

int main(int count, char **words) {
    static char value[1 << 16];
    if (count != 8) fail("expected keys|no-keys BOOTSTRAP CA_FILE TOPIC PARTITIONS PER_SECOND BYTES");

    int has_keys = strcmp(words[1], "keys") == 0;
    uint64_t per_second = strtoull(words[6], NULL, 10);
    size_t bytes = strtoul(words[7], NULL, 10);
    if (per_second == 0 || bytes > sizeof value) fail("PER_SECOND or BYTES is out of range");
    for (size_t at = 0; at < bytes; at++) value[at] = (char)rand();

    start_consumer(open_client(RD_KAFKA_CONSUMER, words[2], words[3]), words[4], atoi(words[5]));
    rd_kafka_t *producer = open_client(RD_KAFKA_PRODUCER, words[2], words[3]);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, words[4], NULL);

    struct timespec begin;
    clock_gettime(CLOCK_MONOTONIC, &begin);
    for (uint64_t number = 0;; number++) {
        sleep_until(begin, number * SECOND_NS / per_second);

        const void *key = has_keys ? &number : NULL;
        size_t key_bytes = has_keys ? sizeof number : 0;
        if (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, 0, value, bytes, key, key_bytes, NULL)) {
            fail(rd_kafka_err2str(rd_kafka_last_error()));
        }
        rd_kafka_poll(producer, 0);
    }
}
