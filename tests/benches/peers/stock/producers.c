// Four librdkafka producers with default settings, for the stock load: BROKER TOPIC RATE VALUES. Runs until its standard input ends.
#include <endian.h>
#include <err.h>
#include <librdkafka/rdkafka.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

enum { PRODUCER_COUNT = 4 };
static atomic_bool stopping;
static atomic_size_t started_count;
static struct value {
    uint16_t size;
    char *bytes;
} *values;
static size_t value_count;

static void read_values(const char *path) {
    FILE *file = fopen(path, "rb");
    if (!file) err(1, "%s", path);
    for (uint16_t size; fread(&size, sizeof size, 1, file); value_count++) {
        struct value value = {be16toh(size), malloc(be16toh(size))};
        values = reallocarray(values, value_count + 1, sizeof value);
        if (!values || !value.bytes || !fread(value.bytes, value.size, 1, file)) errx(1, "cannot read %s", path);
        values[value_count] = value;
    }
    fclose(file);
}

static int64_t micros(void) {
    struct timespec now;
    clock_gettime(CLOCK_REALTIME, &now);
    return now.tv_sec * 1000000 + now.tv_nsec / 1000;
}

static void check(rd_kafka_resp_err_t error) {
    if (error) errx(1, "%s", rd_kafka_err2str(error));
}

static void delivered(rd_kafka_t *producer, const rd_kafka_message_t *message, void *opaque) {
    (void)producer, (void)opaque;
    check(message->err);
}

static void *produce(void *arguments) {
    char **argv = arguments, reason[256];
    long rate = atol(argv[3]);
    rd_kafka_conf_t *settings = rd_kafka_conf_new();
    if (rd_kafka_conf_set(settings, "bootstrap.servers", argv[1], reason, sizeof reason)) errx(1, "%s", reason);
    rd_kafka_conf_set_dr_msg_cb(settings, delivered);
    rd_kafka_t *producer = rd_kafka_new(RD_KAFKA_PRODUCER, settings, reason, sizeof reason);
    if (!producer) errx(1, "%s", reason);
    rd_kafka_topic_t *topic = rd_kafka_topic_new(producer, argv[2], NULL);
    size_t index = started_count++;
    for (int64_t due = micros(); !stopping; rd_kafka_poll(producer, 0)) {
        int64_t now = micros();
        due = rate ? due + PRODUCER_COUNT * 1000000L / rate : now;
        if (due > now) usleep(due - now);
        uint64_t key[2] = {htobe64(due), random()};
        struct value value = values[index % value_count];
        index += PRODUCER_COUNT;
        while (rd_kafka_produce(topic, RD_KAFKA_PARTITION_UA, 0, value.bytes, value.size, key, sizeof key, NULL)) {
            if (rd_kafka_last_error() != RD_KAFKA_RESP_ERR__QUEUE_FULL) check(rd_kafka_last_error());
            rd_kafka_poll(producer, 10);
        }
    }
    check(rd_kafka_flush(producer, 120000));
    return NULL;
}

int main(int argc, char **argv) {
    if (argc != 5) errx(2, "usage: BROKER TOPIC RATE VALUES");
    read_values(argv[4]);
    pthread_t threads[PRODUCER_COUNT];
    for (int i = 0; i < PRODUCER_COUNT; i++) {
        if (pthread_create(&threads[i], NULL, produce, argv)) errx(1, "cannot start a thread");
    }
    while (getchar() != EOF) {}
    stopping = 1;
    for (int i = 0; i < PRODUCER_COUNT; i++) pthread_join(threads[i], NULL);
    return 0;
}
