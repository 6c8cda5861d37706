// The Java client for tests/chaos/parts/key_order/workers.py, which describes the arguments and the output.

import java.time.*;
import java.time.temporal.ChronoUnit;
import java.util.*;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.common.serialization.StringDeserializer;

public record Worker(int number, String mode, long workMs) {
    static final Duration POLL = Duration.ofSeconds(1);

    public static void main(String[] arguments) {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        });

        for (int number = 0; number < Integer.parseInt(arguments[4]); number++) {
            var config = new HashMap<String, Object>(Map.of("bootstrap.servers", arguments[0], "group.id", arguments[2]));
            var worker = new Worker(number, arguments[3], Long.parseLong(arguments[5]));
            new Thread(() -> worker.run(config, List.of(arguments[1]))).start();
        }
    }

    void run(Map<String, Object> config, List<String> topics) {
        var text = new StringDeserializer();
        if (mode.equals("consumer")) {
            config.put("auto.offset.reset", "earliest");
            var consumer = new KafkaConsumer<>(config, text, text);
            consumer.subscribe(topics);
            while (true) received(consumer.poll(POLL)).forEach(this::work);
        }

        boolean isExplicit = mode.equals("explicit");
        if (isExplicit) config.put("share.acknowledgement.mode", "explicit");
        var consumer = new KafkaShareConsumer<>(config, text, text);
        consumer.subscribe(topics);
        while (true) {
            var records = received(consumer.poll(POLL));
            for (var record : records) {
                var outcome = work(record);
                if (isExplicit) consumer.acknowledge(record, outcome);
            }
            if (isExplicit && !records.isEmpty()) {
                consumer.commitSync();
                System.out.print(nowUs() + " " + number + " committed\n");
            }
        }
    }

    ConsumerRecords<String, String> received(ConsumerRecords<String, String> records) {
        long atUs = nowUs();
        var lines = new StringBuilder();
        records.forEach(record -> lines.append(line(atUs, "got", record)));
        System.out.print(lines);
        return records;
    }

    AcknowledgeType work(ConsumerRecord<String, String> record) {
        try {
            Thread.sleep(workMs);
        } catch (InterruptedException error) {
            throw new IllegalStateException(error);
        }

        var outcome = AcknowledgeType.ACCEPT;
        if (mode.equals("explicit")) {
            char plan = record.value().charAt(0);
            if (plan == 'r') outcome = AcknowledgeType.REJECT;
            else if (record.deliveryCount().get() <= plan - '0') outcome = AcknowledgeType.RELEASE;
        }
        System.out.print(line(nowUs(), outcome.toString(), record));
        return outcome;
    }

    String line(long atUs, String event, ConsumerRecord<String, String> record) {
        var key = Objects.requireNonNullElse(record.key(), "-");
        return atUs + " " + number + " " + event + " " + record.partition() + " " + record.offset() + " " + key + " " + record.value() + "\n";
    }

    static long nowUs() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }
}
