// Writes keyed records with librdkafka's defaults, as fast as it can, until it is killed.
//
//     rdkafka_keyed BOOTSTRAP TOPIC BYTES

#include <librdkafka/rdkafka.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

static _Noreturn void fail(const char *why) {
    fprintf(stderr, "rdkafka_keyed: %s\n", why);
    exit(1);
}

static void delivered(rd_kafka_t *producer, const rd_kafka_message_t *message, void *unused) {
    (void)producer, (void)unused;
    if (message->err) fail(rd_kafka_err2str(message->err));
}

int main(int count, char **words) {
    static char error[512], value[1 << 16];
    size_t bytes = count == 4 ? strtoul(words[3], NULL, 10) : 0;
    if (bytes == 0 || bytes > sizeof value) fail("expected BOOTSTRAP TOPIC BYTES");
    for (size_t at = 0; at < bytes; at++) value[at] = (char)rand();
    rd_kafka_conf_t *config = rd_kafka_conf_new();
    if (rd_kafka_conf_set(config, "bootstrap.servers", words[1], error, sizeof error)) fail(error);
    rd_kafka_conf_set_dr_msg_cb(config, delivered);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, config, error, sizeof error);
    if (!producer) fail(error);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, words[2], NULL);
    for (uint64_t key = 0;; key++) {
        while (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, 0, value, bytes, &key, sizeof key, NULL)) {
            rd_kafka_resp_err_t code = rd_kafka_last_error();
            if (code != RD_KAFKA_RESP_ERR__QUEUE_FULL) fail(rd_kafka_err2str(code));
            rd_kafka_poll(producer, 1);
        }
        rd_kafka_poll(producer, 0);
    }
}
