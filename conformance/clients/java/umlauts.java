// Reads headers into which the server has put text that is not ASCII.
import static java.nio.charset.StandardCharsets.UTF_8;

import io.nats.client.*;
import io.nats.client.api.*;
import java.net.URLDecoder;
import java.time.Duration;
import java.util.Map;

class Umlauts {
    static final Duration PATIENCE = Duration.ofSeconds(20);

    public static void main(String[] args) throws Exception {
        try (Connection nc = Nats.connect(Options.builder().servers(args[0].split(",")).supportUTF8Subjects().build())) {
            JetStreamManagement jsm = nc.jetStreamManagement(JetStreamOptions.builder().requestTimeout(PATIENCE).build());
            Subscription copies = nc.subscribe("copy.>");
            jsm.addStream(StreamConfiguration.builder().name("LETTERS").subjects("letters").build());
            jsm.addStream(StreamConfiguration.builder().name("JOBS").subjects("jobs.>")
                .republish(new Republish("jobs.>", "copy.>", false)).build());
            jsm.addOrUpdateConsumer("LETTERS", ConsumerConfiguration.builder().durable("all").build());
            jsm.addOrUpdateConsumer("JOBS", ConsumerConfiguration.builder().durable("all")
                .metadata(Map.of("weir.dead_letter", "letters")).build());
            jsm.jetStream().publish("jobs.küche", null);
            show(copies.nextMessage(PATIENCE), "Nats-Subject");
            nc.publish(nc.getConsumerContext("JOBS", "all").next(PATIENCE).getReplyTo(), "+TERM Müller + 5%".getBytes(UTF_8));
            Message letter = nc.getConsumerContext("LETTERS", "all").next(PATIENCE);
            show(letter, "Weir-Dead-Subject");
            show(letter, "Weir-Dead-Reason");
        }
    }

    static void show(Message m, String name) {
        System.out.writeBytes((name + ": " + URLDecoder.decode(m.getHeaders().getFirst(name), UTF_8) + "\n").getBytes(UTF_8));
    }
}
