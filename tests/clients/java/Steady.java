// The Java client on its defaults, for tests/chaos/disruption/applications.py, which describes the roles.

import java.time.Duration;
import java.util.*;
import java.util.concurrent.TimeUnit;
import org.apache.kafka.clients.consumer.*;
import org.apache.kafka.clients.producer.*;
import org.apache.kafka.common.serialization.*;

public class Steady {
    public static void main(String[] arguments) throws InterruptedException {
        if (arguments[2].equals("produce")) {
            produce(arguments[0], arguments[1], Integer.parseInt(arguments[3]), Integer.parseInt(arguments[4]));
        } else {
            consume(arguments[0], arguments[1]);
        }
    }

    static void produce(String brokers, String topic, int partitionCount, int rate) throws InterruptedException {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers);
        var producer = new KafkaProducer<>(config, new StringSerializer(), new StringSerializer());
        long began = System.nanoTime();
        for (int next = 0; ; next++) {
            int number = next;
            TimeUnit.NANOSECONDS.sleep(began + number * 1_000_000_000L / rate - System.nanoTime());
            report("sent", number);
            var value = String.format(Locale.ROOT, "%0100d", number);
            producer.send(new ProducerRecord<>(topic, number % partitionCount, null, value), (stored, error) -> {
                report(error == null ? "acknowledged" : "failed", number);
                if (error != null) {
                    System.err.println(error);
                }
            });
        }
    }

    static void consume(String brokers, String topic) {
        Map<String, Object> config = Map.of("bootstrap.servers", brokers, "group.id", topic);
        var consumer = new KafkaConsumer<>(config, new StringDeserializer(), new StringDeserializer());
        consumer.subscribe(List.of(topic));
        while (true) {
            for (var record : consumer.poll(Duration.ofMillis(100))) {
                report("consumed", Integer.parseInt(record.value()));
            }
        }
    }

    /** In one write, so that the library's log cannot split the line. */
    static void report(String event, int number) {
        System.out.print(event + " " + number + " " + System.nanoTime() + "\n");
    }
}
