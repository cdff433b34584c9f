package spring;

import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.DltHandler;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.kafka.annotation.RetryableTopic;

/** An application of Spring with retry topics. Its listener fails at each attempt to handle the value "poison". */
@SpringBootApplication
public class Payments {
    public static void main(String[] arguments) {
        SpringApplication.run(Payments.class, arguments);
    }

    @RetryableTopic(attempts = "25")
    @KafkaListener(topics = "payments", groupId = "payments")
    public void handle(String value) {
        System.out.println("handled: " + value);
        if (value.equals("poison")) {
            throw new IllegalStateException("this payment always fails");
        }
    }

    @DltHandler
    public void giveUp(String value) {
        System.out.println("dead letter: " + value);
    }
}
