// The load of `client-latency` on librdkafka; benches/src/clients/program.rs describes its output.
//
//     rdkafka_load BOOTSTRAP TOPIC polling|blocking PER_SECOND BYTES SKIPPED MEASURED
//
// With `polling`, one thread produces and consumes, and yields the CPU to the library's threads in
// between. With `blocking`, a producer sleeps until each record is due and a consumer waits in the
// library. The simple consumer API is used because it has the fewest queues.

#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <sched.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/prctl.h>
#include <time.h>

#define SECOND_NS 1000000000ULL
#define TIMEOUT_MS 30000
// The number of the record that opens the connections before the first one is due.
#define OPENER UINT64_MAX

static const char *const PRODUCER[][2] = {
    {"acks", "all"},
    {"enable.idempotence", "true"},
    {"linger.ms", "0"},
    {"compression.type", "none"},
    {"queue.buffering.max.messages", "10000000"},
    {"delivery.report.only.error", "true"},
    {NULL},
};

// A consumer whose queue has reached its limit would pause for a second.
static const char *const CONSUMER[][2] = {
    {"fetch.min.bytes", "1"},
    {"fetch.wait.max.ms", "100"},
    {"isolation.level", "read_uncommitted"},
    {"enable.auto.commit", "false"},
    {"queued.min.messages", "10000000"},
    {"queued.max.messages.kbytes", "2097151"},
    {NULL},
};

static rd_kafka_t *producer;
static rd_kafka_topic_t *to, *from;
static uint64_t per_second, record_bytes, total, begin_ns;
static char *value;

static void fail(const char *what, const char *why) {
    fprintf(stderr, "rdkafka_load: %s: %s\n", what, why);
    _Exit(1);
}

static uint64_t now_ns(void) {
    struct timespec now;
    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

static uint64_t due_ns(uint64_t number) {
    return begin_ns + number * SECOND_NS / per_second;
}

static void on_delivery(rd_kafka_t *client, const rd_kafka_message_t *message, void *opaque) {
    (void)client, (void)opaque;
    if (message->err) fail("a record failed", rd_kafka_err2str(message->err));
}

static void set(rd_kafka_conf_t *conf, const char *key, const char *setting) {
    char error[256];
    if (rd_kafka_conf_set(conf, key, setting, error, sizeof error)) fail(key, error);
}

static rd_kafka_t *open_client(rd_kafka_type_t type, const char *bootstrap,
                               const char *const settings[][2]) {
    char error[256];
    rd_kafka_conf_t *conf = rd_kafka_conf_new();
    set(conf, "bootstrap.servers", bootstrap);
    set(conf, "socket.nagle.disable", "true");
    for (; (*settings)[0]; settings++) set(conf, (*settings)[0], (*settings)[1]);
    if (type == RD_KAFKA_PRODUCER) rd_kafka_conf_set_dr_msg_cb(conf, on_delivery);
    rd_kafka_t *client = rd_kafka_new(type, conf, error, sizeof error);
    if (!client) fail("cannot create a client", error);
    return client;
}

static void produce(uint64_t number) {
    memcpy(value, &number, sizeof number);
    if (rd_kafka_produce(to, 0, RD_KAFKA_MSG_F_COPY, value, record_bytes, NULL, 0, NULL))
        fail("cannot produce", rd_kafka_err2str(rd_kafka_last_error()));
}

// Returns when the record arrived, or 0 if none did.
static uint64_t consume(uint64_t expected, int timeout_ms) {
    rd_kafka_message_t *message = rd_kafka_consume(from, 0, timeout_ms);
    if (!message) return 0;
    uint64_t arrived_ns = now_ns();
    if (message->err) fail("cannot consume", rd_kafka_message_errstr(message));
    if (message->len != record_bytes || memcmp(message->payload, &expected, sizeof expected))
        fail("cannot consume", "a record is missing, doubled or out of order");
    rd_kafka_message_destroy(message);
    return arrived_ns;
}

static void *produce_sleeping(void *unused) {
    prctl(PR_SET_TIMERSLACK, 1);
    for (uint64_t number = 0; number < total; number++) {
        uint64_t due = due_ns(number);
        struct timespec until = {due / SECOND_NS, due % SECOND_NS};
        while (now_ns() < due) clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
        produce(number);
    }
    return unused;
}

int main(int count, char **arguments) {
    if (count != 8) fail("usage", "BOOTSTRAP TOPIC WAIT PER_SECOND BYTES SKIPPED MEASURED");
    const char *bootstrap = arguments[1], *topic = arguments[2];
    int is_polling = !strcmp(arguments[3], "polling");
    per_second = strtoull(arguments[4], NULL, 10);
    record_bytes = strtoull(arguments[5], NULL, 10);
    uint64_t skipped = strtoull(arguments[6], NULL, 10);
    total = skipped + strtoull(arguments[7], NULL, 10);
    if (!per_second || record_bytes < sizeof total) fail("usage", "the rate or size is too small");
    uint64_t *latencies_ns = malloc(total * sizeof *latencies_ns);
    value = malloc(record_bytes);
    if (!latencies_ns || !value) fail("cannot start", "out of memory");
    // Page faults would count as latency.
    memset(latencies_ns, 0xff, total * sizeof *latencies_ns);
    for (uint64_t at = 0; at < record_bytes; at++) value[at] = rand();

    producer = open_client(RD_KAFKA_PRODUCER, bootstrap, PRODUCER);
    rd_kafka_t *consumer = open_client(RD_KAFKA_CONSUMER, bootstrap, CONSUMER);
    to = rd_kafka_topic_new(producer, topic, NULL);
    from = rd_kafka_topic_new(consumer, topic, NULL);
    int64_t start, end;
    int error = rd_kafka_query_watermark_offsets(consumer, topic, 0, &start, &end, TIMEOUT_MS);
    if (error) fail("cannot find the end of the log", rd_kafka_err2str(error));
    if (rd_kafka_consume_start(from, 0, end))
        fail("cannot consume", rd_kafka_err2str(rd_kafka_last_error()));
    produce(OPENER);
    if (!consume(OPENER, TIMEOUT_MS)) fail("cannot start", "the first record did not arrive");

    begin_ns = now_ns();
    pthread_t thread;
    if (!is_polling && pthread_create(&thread, NULL, produce_sleeping, NULL))
        fail("cannot start", "no thread");
    for (uint64_t sent = 0, received = 0; received < total;) {
        for (uint64_t now = now_ns(); is_polling && sent < total && due_ns(sent) <= now;)
            produce(sent++);
        uint64_t arrived_ns = consume(received, is_polling ? 0 : 100);
        if (arrived_ns) {
            latencies_ns[received] = arrived_ns - due_ns(received);
            received++;
            continue;
        }
        rd_kafka_poll(producer, 0);
        if (now_ns() > due_ns(total) + TIMEOUT_MS * 1000000ULL)
            fail("the rate was not sustained", "records are still under way long after the end");
        sched_yield();
    }
    for (uint64_t number = skipped; number < total; number++)
        printf("%llu\n", (unsigned long long)latencies_ns[number]);
    // The library's threads are still running, so its exit handlers must not.
    _Exit(fflush(stdout) != 0);
}
