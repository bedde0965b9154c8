// Works, watches and publishes until it is killed; see steady_test.go.
import io.nats.client.*;
import io.nats.client.api.*;
import java.io.IOException;
import java.time.Duration;

class Steady {
    public static void main(String[] args) throws Exception {
        Connection nc = Nats.connect(Options.builder().servers(args[0].split(",")).noRandomize()
            .maxReconnects(-1).reconnectWait(Duration.ofMillis(50)).build());
        JetStream js = nc.jetStream();
        js.getConsumerContext("JOBS", "java-worker").consume(m -> finish("worker", m));
        js.getConsumerContext("JOBS", "java-bytes")
            .consume(ConsumeOptions.builder().batchBytes(10_000).build(), m -> finish("bytes", m));
        ConsumerContext fetched = js.getConsumerContext("JOBS", "java-fetcher");
        new Thread(() -> fetch(fetched)).start();
        nc.keyValue("STATE").watchAll(new KeyValueWatcher() {
            public void watch(KeyValueEntry entry) { System.out.println("watcher " + entry.getValueAsString()); }
            public void endOfData() {}
        });
        if (System.getenv("PLANNED") != null) {
            js.getStreamContext("JOBS").createOrderedConsumer(new OrderedConsumerConfiguration())
                .consume(m -> System.out.println("ordered " + new String(m.getData())));
        }
        while (true) {
            try {
                js.publish("results", null, PublishOptions.builder().streamTimeout(Duration.ofMillis(500)).build());
                System.out.println("publisher");
            } catch (IOException | JetStreamApiException refused) {
                // The next one is tried.
            }
            Thread.sleep(50);
        }
    }

    static void fetch(ConsumerContext consumer) {
        while (true) {
            try (FetchConsumer batch = consumer.fetchMessages(50)) {
                for (Message m = batch.nextMessage(); m != null; m = batch.nextMessage()) finish("fetcher", m);
            } catch (Exception e) {
                System.out.println("fetch fails: " + e);
            }
        }
    }

    static void finish(String role, Message m) {
        m.ack();
        System.out.println(role + " " + new String(m.getData()));
    }
}
