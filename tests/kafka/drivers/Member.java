// A member of a group with Kafka's Java client. ../group_members.py describes the command line and the output.

import java.time.Duration;
import java.util.Collection;
import java.util.List;
import java.util.Properties;
import java.util.concurrent.atomic.AtomicBoolean;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.SubscriptionPattern;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringDeserializer;

public record Member(String name) implements ConsumerRebalanceListener {
    public static void main(String[] arguments) {
        var member = new Member(arguments[0]);
        String assignor = arguments[4], subscription = arguments[5], instance = arguments[6];
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[1]);
        settings.put("group.id", arguments[2]);
        settings.put("group.protocol", arguments[3]);
        settings.put("auto.offset.reset", "earliest");
        if (!assignor.isEmpty()) {
            settings.put("group.remote.assignor", assignor);
        }
        if (!instance.isEmpty()) {
            settings.put("group.instance.id", instance);
        }
        var stopped = new AtomicBoolean();
        // A shutdown hook could not choose the exit code.
        sun.misc.Signal.handle(new sun.misc.Signal("TERM"), signal -> stopped.set(true));
        try (var consumer = new KafkaConsumer<>(settings, new StringDeserializer(), new StringDeserializer())) {
            if (subscription.startsWith("^")) {
                consumer.subscribe(new SubscriptionPattern(subscription), member);
            } else {
                consumer.subscribe(List.of(subscription), member);
            }
            while (!stopped.get()) {
                for (var record : consumer.poll(Duration.ofMillis(200))) {
                    member.show("read", record.topic(), record.partition(), record.value());
                }
            }
        }
    }

    public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
        partitions.forEach(each -> show("assigned", each.topic(), each.partition(), ""));
    }

    public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
        partitions.forEach(each -> show("revoked", each.topic(), each.partition(), ""));
    }

    void show(String event, String topic, int partition, String value) {
        System.out.print(name + " " + event + " " + topic + " " + partition + " " + value + "\n");
    }
}
