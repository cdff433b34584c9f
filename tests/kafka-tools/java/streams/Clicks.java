package streams;

import java.io.FileReader;
import java.time.Duration;
import java.util.Properties;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.Serdes;
import org.apache.kafka.streams.KafkaStreams;
import org.apache.kafka.streams.StreamsBuilder;
import org.apache.kafka.streams.StreamsConfig;
import org.apache.kafka.streams.Topology;
import org.apache.kafka.streams.kstream.JoinWindows;
import org.apache.kafka.streams.kstream.KGroupedStream;
import org.apache.kafka.streams.kstream.KStream;
import org.apache.kafka.streams.kstream.SessionWindows;
import org.apache.kafka.streams.kstream.TimeWindows;
import org.apache.kafka.streams.kstream.Windowed;
import org.apache.kafka.streams.processor.StateRestoreListener;

/**
 * An application of Kafka Streams. A click has its id as the key and its user as the value. A view has the user as the key, and the
 * id of its click as the value. The arguments are a file of client settings and the folder for the state.
 */
public class Clicks {
    // A repartition topic mixes the records of several partitions, so they arrive out of order.
    private static final Duration GRACE = Duration.ofDays(1);

    public static void main(String[] arguments) throws Exception {
        Properties settings = new Properties();
        settings.load(new FileReader(arguments[0]));
        settings.put(StreamsConfig.APPLICATION_ID_CONFIG, "clicks");
        settings.put(StreamsConfig.STATE_DIR_CONFIG, arguments[1]);
        settings.put(StreamsConfig.DEFAULT_KEY_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        settings.put(StreamsConfig.DEFAULT_VALUE_SERDE_CLASS_CONFIG, Serdes.StringSerde.class);
        KafkaStreams streams = new KafkaStreams(topology(), settings);
        streams.setGlobalStateRestoreListener(new PrintRestored());
        streams.setStateListener((state, before) -> {
            if (state == KafkaStreams.State.ERROR) {
                Runtime.getRuntime().halt(1);
            }
        });
        Runtime.getRuntime().addShutdownHook(new Thread(streams::close));
        streams.start();
    }

    private static Topology topology() {
        StreamsBuilder builder = new StreamsBuilder();
        KStream<String, String> clicks = builder.stream("clicks.in");
        KGroupedStream<String, String> byUser = clicks.groupBy((id, user) -> user);
        byUser.count().toStream().mapValues(count -> count.toString()).to("clicks.counts");
        byUser.windowedBy(TimeWindows.ofSizeAndGrace(Duration.ofMinutes(1), GRACE))
                .count()
                .toStream((window, count) -> name(window))
                .mapValues(count -> count.toString())
                .to("clicks.windows");
        byUser.windowedBy(SessionWindows.ofInactivityGapAndGrace(Duration.ofMinutes(5), GRACE))
                .count()
                .toStream((session, count) -> name(session))
                // A session that was merged into another one is deleted.
                .mapValues(count -> count == null ? null : count.toString())
                .to("clicks.sessions");
        builder.<String, String>stream("clicks.views")
                .selectKey((user, id) -> id)
                .join(clicks, (id, user) -> user, JoinWindows.ofTimeDifferenceAndGrace(Duration.ofMinutes(1), GRACE))
                .to("clicks.joined");
        return builder.build();
    }

    private static String name(Windowed<String> key) {
        return key.key() + " " + key.window().start() + " " + key.window().end();
    }

    private static class PrintRestored implements StateRestoreListener {
        @Override
        public void onRestoreStart(TopicPartition changelog, String store, long start, long end) {}

        @Override
        public void onBatchRestored(TopicPartition changelog, String store, long end, long records) {}

        @Override
        public void onRestoreEnd(TopicPartition changelog, String store, long records) {
            System.out.println("restored " + records + " records of " + store);
        }
    }
}
