package spring;

import java.util.HashMap;
import java.util.Map;
import org.apache.kafka.clients.admin.NewTopic;
import org.springframework.boot.ApplicationArguments;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.EnableAutoConfiguration;
import org.springframework.context.annotation.Bean;
import org.springframework.kafka.core.KafkaAdmin;

/** An application that declares a topic for each argument of the form "NAME PARTITIONS FACTOR SETTING=VALUE ...". */
@EnableAutoConfiguration
public class Declared {
    public static void main(String[] arguments) {
        SpringApplication.run(Declared.class, arguments).close();
    }

    @Bean
    public KafkaAdmin.NewTopics topics(ApplicationArguments arguments) {
        return new KafkaAdmin.NewTopics(arguments.getNonOptionArgs().stream().map(Declared::parse).toArray(NewTopic[]::new));
    }

    private static NewTopic parse(String declaration) {
        String[] words = declaration.split(" ");
        Map<String, String> settings = new HashMap<>();
        for (int at = 3; at < words.length; at++) {
            String[] setting = words[at].split("=", 2);
            settings.put(setting[0], setting[1]);
        }
        return new NewTopic(words[0], Integer.parseInt(words[1]), Short.parseShort(words[2])).configs(settings);
    }
}
