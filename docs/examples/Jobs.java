// A worker for the stream JOBS of ../queues.md. Put your code into work. Needs Java 17 and io.nats:jnats.

import static java.nio.charset.StandardCharsets.UTF_8;

import io.nats.client.*;
import io.nats.client.api.ConsumerConfiguration;
import io.nats.client.support.*;
import java.time.Duration;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.*;

public class Jobs {
    static final int AT_ONCE = 4;
    static final ExecutorService workers = Executors.newFixedThreadPool(AT_ONCE);
    static final ScheduledExecutorService timer = Executors.newSingleThreadScheduledExecutor();

    /** A failure that no retry can cure. */
    static class Permanent extends Exception {
        Permanent(String reason) {
            super("permanent: " + reason);
        }
    }

    /** Does one job. Give its calls a timeout: a job that hangs stays with this worker. */
    static void work(byte[] data) throws Exception {
        JsonValue job;
        try {
            job = JsonParser.parse(data);
        } catch (JsonParseException e) {
            throw new Permanent(e.getMessage());
        }
        if (JsonValueUtils.readBoolean(job, "fail")) {
            throw new IllegalStateException("the service is down");
        }
        TimeUnit.SECONDS.sleep(JsonValueUtils.readLong(job, "seconds", 0));
    }

    /** Does a job, keeps it alive, and tells the server how it has ended. */
    static void run(Connection nc, Message job) {
        var progress = timer.scheduleAtFixedRate(job::inProgress, 2, 2, TimeUnit.SECONDS);
        String answer = "+ACK";
        try {
            work(job.getData());
            System.out.println(job.getSubject() + ": done");
        } catch (Throwable e) { // an Error, such as a stack overflow, would end this thread in silence
            String reason = Objects.requireNonNullElse(e.getMessage(), e.toString());
            System.out.println(job.getSubject() + ": failed: " + reason);
            answer = e instanceof Permanent ? "+TERM " + reason : "-NAK {\"reason\": " + new JsonValue(reason).toJson() + "}";
        } finally {
            progress.cancel(false);
        }
        nc.publish(job.getReplyTo(), answer.getBytes(UTF_8)); // job.nak and job.term take no reason
    }

    /** Runs one job after the other. It asks only when it is free, so a stop leaves none behind. */
    static Void takeJobs(Connection nc, ConsumerContext jobs) throws InterruptedException {
        while (!workers.isShutdown()) {
            try {
                Message job = jobs.next(Duration.ofSeconds(2));
                if (job != null) {
                    run(nc, job);
                }
            } catch (Throwable e) {
                System.out.println(e);
                TimeUnit.SECONDS.sleep(1);
            }
        }
        return null;
    }

    /** Lets the running jobs finish after SIGTERM. */
    static void drain(Connection nc) {
        workers.shutdown();
        try {
            workers.awaitTermination(1, TimeUnit.HOURS);
            nc.flush(Duration.ofSeconds(10));
            Runtime.getRuntime().halt(0); // otherwise the status would be that of the signal
        } catch (InterruptedException | TimeoutException e) {
            System.out.println(e);
        }
    }

    /** Creates the consumer if it is missing. One that exists stays as it is. */
    static ConsumerContext consumer(StreamContext stream, ConsumerConfiguration config) throws Exception {
        try {
            return stream.getConsumerContext(config.getDurable());
        } catch (JetStreamApiException e) {
            if (e.getApiErrorCode() != 10014) throw e; // 10014: it does not exist
            return stream.createOrUpdateConsumer(config);
        }
    }

    public static void main(String[] args) throws Exception {
        String name = "worker-" + ProcessHandle.current().pid();
        String servers = System.getenv().getOrDefault("NATS_URL", Options.DEFAULT_URL);
        Connection nc = Nats.connect(Options.builder().server(servers).connectionName(name)
            .maxReconnects(-1).pingInterval(Duration.ofSeconds(5)).build());
        var options = Map.of(
            "weir.worker_in_flight", String.valueOf(AT_ONCE),
            "weir.ack_wait_after_disconnect", "5s",
            "weir.retry_after", "1s,30s,10m",
            "weir.fair_by", "subject:2",
            "weir.dead_letter", "dead.jobs");
        var config = ConsumerConfiguration.builder().durable("workers").filterSubject("jobs.>")
            .ackWait(Duration.ofSeconds(30)).maxDeliver(5).metadata(options).build();
        ConsumerContext jobs;
        try {
            jobs = consumer(nc.getStreamContext("JOBS"), config);
        } catch (Exception e) {
            nc.close(); // its threads would keep the program running
            throw e;
        }
        for (int i = 0; i < AT_ONCE; i++) {
            workers.submit(() -> takeJobs(nc, jobs));
        }
        Runtime.getRuntime().addShutdownHook(new Thread(() -> drain(nc)));
        System.out.println(name + " is ready");
    }
}
