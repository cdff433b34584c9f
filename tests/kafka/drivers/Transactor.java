// The transactional producer of Kafka's Java client. ../transactors.py describes the command line.

import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.Map;
import java.util.Properties;
import java.util.concurrent.ExecutionException;
import org.apache.kafka.clients.consumer.ConsumerGroupMetadata;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.KafkaException;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.StringSerializer;

public class Transactor {
    public static void main(String[] arguments) throws Exception {
        String ca = arguments[2], topic = arguments[3];
        var settings = new Properties();
        settings.put("bootstrap.servers", arguments[1]);
        settings.put("transactional.id", topic);
        if (!ca.isEmpty()) {
            settings.put("security.protocol", "SSL");
            settings.put("ssl.truststore.type", "PEM");
            settings.put("ssl.truststore.location", ca);
        }
        if (System.getenv("KAFKA_TOKEN") != null) {
            settings.put("security.protocol", "SASL_SSL");
            settings.put("sasl.mechanism", "PLAIN");
            settings.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required username=\"token\" password=\""
                + System.getenv("KAFKA_TOKEN") + "\";");
        }
        if (System.getenv("KAFKA_IMPATIENT") != null) {
            settings.put("request.timeout.ms", "7000");
            settings.put("delivery.timeout.ms", "8000");
        }
        if (System.getenv("KAFKA_TRANSACTION_TIMEOUT_MS") != null) {
            settings.put("transaction.timeout.ms", System.getenv("KAFKA_TRANSACTION_TIMEOUT_MS"));
        }
        var producer = new KafkaProducer<>(settings, new StringSerializer(), new StringSerializer());
        producer.initTransactions();
        var input = new BufferedReader(new InputStreamReader(System.in));
        for (var line = input.readLine(); line != null; line = input.readLine()) {
            try {
                call(producer, topic, line.split(" "));
                System.out.println("ok");
            } catch (KafkaException | IllegalStateException | ExecutionException error) {
                System.out.println(error);
            }
        }
    }

    @SuppressWarnings("removal")
    static void call(KafkaProducer<String, String> producer, String topic, String[] words) throws Exception {
        switch (words[0]) {
            case "begin" -> producer.beginTransaction();
            case "send" -> producer.send(new ProducerRecord<>(topic, words[1], words[1])).get();
            case "queue" -> producer.send(new ProducerRecord<>(topic, words[1], words[1]));
            case "offset" -> producer.sendOffsetsToTransaction(
                Map.of(new TopicPartition(topic, 0), new OffsetAndMetadata(Long.parseLong(words[1]))), new ConsumerGroupMetadata(topic));
            case "commit" -> producer.commitTransaction();
            case "abort" -> producer.abortTransaction();
            default -> throw new IllegalArgumentException(words[0]);
        }
    }
}
