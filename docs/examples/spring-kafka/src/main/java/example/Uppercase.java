package example;

import java.util.Locale;
import org.springframework.boot.SpringApplication;
import org.springframework.boot.autoconfigure.SpringBootApplication;
import org.springframework.kafka.annotation.KafkaListener;
import org.springframework.messaging.handler.annotation.SendTo;

/** Copies orders in upper case. Each output and its input offset commit in one transaction. */
@SpringBootApplication
public class Uppercase {
  @KafkaListener(topics = "orders", groupId = "spring-kafka")
  @SendTo("orders-spring-kafka")
  public String process(String order) {
    return order.toUpperCase(Locale.ROOT);
  }

  public static void main(String[] args) {
    SpringApplication.run(Uppercase.class, "--spring.kafka.bootstrap-servers=" + args[0]);
  }
}
