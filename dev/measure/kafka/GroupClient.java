// Publishers with random keys and a consumer group, with Kafka's own client. group_client.py describes the commands and the records.

import java.nio.ByteBuffer;
import java.time.Duration;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Scanner;
import java.util.concurrent.ThreadLocalRandom;
import java.util.concurrent.atomic.AtomicLong;
import java.util.concurrent.atomic.AtomicLongArray;
import java.util.concurrent.locks.LockSupport;
import java.util.function.BooleanSupplier;
import org.apache.kafka.clients.consumer.ConsumerRebalanceListener;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.serialization.ByteArrayDeserializer;
import org.apache.kafka.common.serialization.ByteArraySerializer;

/** An instance lasts from `open` to `close`. Times are nanoseconds since its start. */
public final class GroupClient {
    static final int HEADER_BYTES = 20, NOISE_OFFSETS = 1 << 16, BUCKETS = 1000;
    /** Stands for the next number of each key after a rewind. */
    static final int ANY_NUMBER = -1;
    static final long SECOND = 1_000_000_000, PAUSE = 500_000, TIMEOUT = 60 * SECOND;

    record Schedule(long rate, long begin) {}

    final String address, topic;
    final int shards, publishers, consumers, keys, payload, inFlight;
    final long began = System.nanoTime();
    final byte[] noise;
    final List<Member> members = new ArrayList<>();
    final List<Thread> publishing = new ArrayList<>();
    final AtomicLong sent = new AtomicLong(), delivered = new AtomicLong(), rewound = new AtomicLong();
    final AtomicLongArray acks = new AtomicLongArray(BUCKETS), delays = new AtomicLongArray(BUCKETS);
    volatile Schedule schedule = new Schedule(0, 0);
    volatile boolean isClosing, isDrained;

    public static void main(String[] arguments) throws InterruptedException {
        Thread.setDefaultUncaughtExceptionHandler((thread, error) -> fail(error));
        // The library logs to standard output.
        var answers = System.out;
        System.setOut(System.err);
        GroupClient session = null;
        for (var words = new Scanner(System.in); words.hasNext(); ) {
            var command = words.next();
            switch (command) {
                case "open" -> {
                    session = new GroupClient(words);
                    session.open();
                }
                case "rate" -> session.schedule = new Schedule(words.nextLong(), session.now());
                case "rewind" -> session.rewind(words.nextLong());
                case "close" -> session.close();
                case "count" -> {}
                default -> fail("there is no command " + command);
            }
            answers.println(session.counts());
        }
    }

    /** Ends the program, because no figure of a run with an error counts. */
    static void fail(Object reason) {
        System.err.println(reason);
        Runtime.getRuntime().halt(1);
    }

    static void add(AtomicLongArray histogram, long delay) {
        histogram.incrementAndGet(Math.min((int) (50 * Math.log(Math.max(delay / 1000, 1))), BUCKETS - 1));
    }

    GroupClient(Scanner words) {
        address = words.next();
        topic = words.next();
        shards = words.nextInt();
        publishers = words.nextInt();
        consumers = words.nextInt();
        keys = words.nextInt();
        payload = words.nextInt();
        inFlight = words.nextInt();
        noise = new byte[NOISE_OFFSETS + payload];
        ThreadLocalRandom.current().nextBytes(noise);
    }

    long now() {
        return System.nanoTime() - began;
    }

    long lag() {
        return sent.get() + rewound.get() - delivered.get();
    }

    String counts() {
        return "{\"seconds\": %s, \"sent\": %s, \"delivered\": %s, \"lag\": %s, \"acks\": %s, \"delays\": %s}"
                .formatted((double) now() / SECOND, sent, delivered, lag(), acks, delays);
    }

    void await(String failure, BooleanSupplier isDone) throws InterruptedException {
        for (long deadline = now() + TIMEOUT; !isDone.getAsBoolean(); Thread.sleep(20)) {
            if (now() > deadline) fail("after " + TIMEOUT / SECOND + " s, " + failure);
        }
    }

    /** The kernel lets the socket buffers grow, as it does for the other clients. */
    Map<String, Object> settings(Map<String, Object> more) {
        var settings = new HashMap<>(more);
        settings.putAll(Map.of("bootstrap.servers", address, "enable.metrics.push", false));
        settings.putAll(Map.of("send.buffer.bytes", -1, "receive.buffer.bytes", -1));
        return settings;
    }

    void open() throws InterruptedException {
        for (int i = 0; i < consumers; i++) members.add(new Member());
        members.forEach(Thread::start);
        for (int i = 0; i < publishers; i++) {
            int publisher = i;
            publishing.add(Thread.ofPlatform().start(() -> publish(publisher)));
        }
        await("the group has not formed", () -> {
            var assigned = members.stream().mapToInt(member -> member.assigned).summaryStatistics();
            return assigned.getMin() > 0 && assigned.getSum() == shards;
        });
    }

    void rewind(long records) throws InterruptedException {
        for (var member : members) member.rewind = records;
        await("a consumer does not poll", () -> members.stream().allMatch(member -> member.rewind == 0));
    }

    void close() throws InterruptedException {
        isClosing = true;
        for (var thread : publishing) thread.join();
        await("records are lost or doubled", () -> lag() == 0);
        isDrained = true;
        for (var member : members) member.join();
    }

    void publish(int publisher) {
        // Each open batch takes its full size from the buffer.
        var settings = settings(Map.of("linger.ms", 1, "batch.size", 128 << 10, "buffer.memory", (512L << 20) / publishers));
        try (var producer = new KafkaProducer<>(settings, new ByteArraySerializer(), new ByteArraySerializer())) {
            producer.partitionsFor(topic);
            var numbers = new int[keys];
            // `send` copies both.
            ByteBuffer keyBytes = ByteBuffer.allocate(Long.BYTES), value = ByteBuffer.allocate(payload);
            Schedule current = null;
            long slot = 0;
            while (!isClosing) {
                if (schedule != current) {
                    current = schedule;
                    slot = publisher;
                }
                long now = now(), due = current.rate > 0 ? current.begin + slot * SECOND / current.rate : now;
                if (due > now || current.rate == 0 || (current.rate < 0 && lag() >= inFlight)) {
                    LockSupport.parkNanos(PAUSE);
                    continue;
                }
                int key = ThreadLocalRandom.current().nextInt(keys), number = numbers[key]++;
                value.clear().putLong(due).putInt(publisher).putInt(key).putInt(number);
                value.put(noise, (key + number) % NOISE_OFFSETS, value.remaining());
                slot += publishers;
                sent.incrementAndGet();
                producer.send(new ProducerRecord<>(topic, keyBytes.putLong(0, key).array(), value.array()), (where, error) -> {
                    if (error != null) fail(error);
                    add(acks, now() - due);
                });
            }
        }
    }

    final class Member extends Thread implements ConsumerRebalanceListener {
        final KafkaConsumer<byte[], byte[]> consumer = new KafkaConsumer<>(
                settings(Map.of("group.id", "measured-" + began, "group.protocol", "classic", "heartbeat.interval.ms", 500)),
                new ByteArrayDeserializer(),
                new ByteArrayDeserializer());
        final int[] next = new int[publishers * keys];
        final long[] read = new long[shards];
        volatile int assigned;
        /** The records of each shard that it has to go back, or 0. */
        volatile long rewind;

        @Override
        public void onPartitionsAssigned(Collection<TopicPartition> partitions) {
            // Finds the ends now, before the first records come.
            partitions.forEach(consumer::position);
            assigned = partitions.size();
        }

        @Override
        public void onPartitionsRevoked(Collection<TopicPartition> partitions) {
            assigned = 0;
        }

        @Override
        public void run() {
            consumer.subscribe(List.of(topic), this);
            while (!isDrained) {
                var records = consumer.poll(Duration.ofMillis(100));
                long now = now();
                for (var record : records) {
                    add(delays, now - verify(record));
                    read[record.partition()]++;
                }
                delivered.addAndGet(records.count());
                if (rewind > 0) goBack();
            }
            consumer.close();
        }

        void goBack() {
            for (var partition : consumer.assignment()) {
                long back = Math.min(rewind, read[partition.partition()]);
                consumer.seek(partition, consumer.position(partition) - back);
                read[partition.partition()] -= back;
                rewound.addAndGet(back);
            }
            Arrays.fill(next, ANY_NUMBER);
            rewind = 0;
        }

        /** Returns when the record was due. */
        long verify(ConsumerRecord<byte[], byte[]> record) {
            check(record.serializedValueSize() == payload && record.serializedKeySize() == Long.BYTES, record, "the record has another size");
            var value = ByteBuffer.wrap(record.value());
            long due = value.getLong();
            int publisher = value.getInt(), key = value.getInt(), number = value.getInt();
            int index = publisher * keys + key, from = Math.floorMod(key + number, NOISE_OFFSETS);
            boolean isIntact = ByteBuffer.wrap(record.key()).getLong() == key
                    && Arrays.equals(record.value(), HEADER_BYTES, payload, noise, from, from + payload - HEADER_BYTES);
            check(isIntact && index >= 0 && index < next.length, record, "the record is changed");
            check(next[index] == number || next[index] == ANY_NUMBER, record, "a record of its key is lost, doubled or reordered");
            next[index] = number + 1;
            return due;
        }

        void check(boolean holds, ConsumerRecord<?, ?> record, String fault) {
            if (!holds) fail("offset " + record.offset() + " of shard " + record.partition() + ": " + fault);
        }
    }
}
