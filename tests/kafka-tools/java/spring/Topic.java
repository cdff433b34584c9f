package spring;

import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.beans.factory.annotation.Value;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.config.TopicBuilder;

/** An application that only declares its topic. KafkaAdmin creates that at the start, or adds the missing partitions. */
@EnableAutoConfiguration
public class Topic {
    public static void main(String[] arguments) {
        SpringApplication.run(Topic.class, arguments).close();
    }

    @Bean
    public NewTopic payments(@Value("${partitions}") int partitions) {
        return TopicBuilder.name("payments").partitions(partitions).build();
    }
}
