import java.io.IOException;
import java.nio.ByteBuffer;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Instant;
import java.time.temporal.ChronoUnit;
import java.util.ArrayList;
import java.util.List;
import java.util.Map;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** Four producers with default settings, for the stock load: BROKER TOPIC RATE VALUES. Runs until its standard input ends. */
public final class StockProducers {
    private static final int PRODUCER_COUNT = 4;
    private static volatile boolean stopping;

    public static void main(String[] args) throws IOException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> check(error));
        var values = readValues(Path.of(args[3]));
        for (int i = 0; i < PRODUCER_COUNT; i++) {
            int first = i;
            new Thread(() -> produce(args[0], args[1], Long.parseLong(args[2]), values, first)).start();
        }
        System.in.readAllBytes();
        stopping = true;
    }

    private static List<byte[]> readValues(Path file) throws IOException {
        var values = new ArrayList<byte[]>();
        for (var bytes = ByteBuffer.wrap(Files.readAllBytes(file)); bytes.hasRemaining(); ) {
            values.add(new byte[bytes.getChar()]);
            bytes.get(values.getLast());
        }
        return values;
    }

    private static void produce(String broker, String topic, long rate, List<byte[]> values, int first) {
        var random = ThreadLocalRandom.current();
        Map<String, Object> settings = Map.of("bootstrap.servers", broker);
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            for (long due = micros(), index = first; !stopping; index += PRODUCER_COUNT) {
                due = rate == 0 ? micros() : due + PRODUCER_COUNT * 1_000_000L / rate;
                LockSupport.parkNanos((due - micros()) * 1000);
                byte[] key = ByteBuffer.allocate(16).putLong(due).putLong(random.nextLong()).array();
                byte[] value = values.get((int) (index % values.size()));
                producer.send(new ProducerRecord<>(topic, key, value), (metadata, error) -> check(error));
            }
        }
    }

    private static long micros() {
        return ChronoUnit.MICROS.between(Instant.EPOCH, Instant.now());
    }

    private static void check(Throwable error) {
        if (error != null) {
            error.printStackTrace();
            Runtime.getRuntime().halt(1);
        }
    }
}
