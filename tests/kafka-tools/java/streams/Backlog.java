package streams;

import java.io.FileReader;
import java.nio.file.Files;
import java.nio.file.Path;
import java.time.Duration;
import java.util.Properties;
import java.util.concurrent.locks.LockSupport;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.kstream.Repartitioned;

/**
 * An application of Kafka Streams that copies jobs to results through a repartition topic. Its second half waits while a file exists,
 * so that this topic gets a backlog. The arguments are a file of client settings, the folder for the state, and that file.
 */
public class Backlog {
    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "clicks");
        settings.put(StreamsConfig.STATE_DIR_CONFIG, arguments[1]);
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        // Each half has its own thread, so the first one commits while the second one waits.
        settings.put(StreamsConfig.NUM_STREAM_THREADS_CONFIG, 2);
        StreamsBuilder builder = new StreamsBuilder();
        builder.stream("clicks.jobs")
                .repartition(Repartitioned.as("backlog"))
                .peek((key, value) -> waitWhileExists(Path.of(arguments[2])))
                .to("clicks.results");
        KafkaStreams streams = new KafkaStreams(builder.build(), settings);
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        streams.start();
        while (streams.metadataForLocalThreads().stream().filter(thread -> thread.activeTasks().size() == 1).count() < 2) {
            Thread.sleep(100);
        }
        System.out.println("each thread has a task");
    }

    private static void waitWhileExists(Path file) {
        while (Files.exists(file)) {
            LockSupport.parkNanos(Duration.ofMillis(100).toNanos());
        }
    }
}
