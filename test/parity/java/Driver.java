import io.etcd.jetcd.ByteSequence;
import io.etcd.jetcd.Client;
import io.etcd.jetcd.Watch;
import io.etcd.jetcd.options.GetOption;
import io.etcd.jetcd.options.WatchOption;
import io.etcd.jetcd.support.Observers;
import java.io.BufferedReader;
import java.io.InputStreamReader;
import java.util.HashMap;
import java.util.Map;
import java.util.concurrent.CompletableFuture;
import java.util.concurrent.TimeUnit;

/** The driver of jetcd for `make parity`. test/e2e/soak/parity_clients.py defines the protocol. */
public final class Driver {
    private static final Map<String, Client> SESSIONS = new HashMap<>();

    private static ByteSequence bytes(String text) {
        return ByteSequence.from(text.getBytes());
    }

    private static void print(String id, String text) {
        System.out.println(id + " " + text.replace('\n', ' '));
    }

    /** jetcd reports an error also when it resumes the watch. */
    private static void watch(String id, Client client, String key, long start) {
        var option = WatchOption.builder().withRevision(start).withCreateNotify(true).build();
        client.getWatchClient().watch(bytes(key), option, Watch.listener(response -> {
            if (response.getEvents().isEmpty()) {
                print(id, response.isCreatedNotify() ? "created" : "empty");
            }
            response.getEvents().forEach(event -> print(id, "event " + event.getKeyValue().getVersion()));
        }, error -> print(id, "warning " + error), () -> print(id, "error closed")));
    }

    private static CompletableFuture<Long> run(String[] words) {
        Client client = SESSIONS.get(words[2]);
        switch (words[1]) {
        case "open":
            var builder = Client.builder().endpoints(words[3].split(","));
            if (!words[4].equals("-")) {
                builder.user(bytes("root")).password(bytes(words[4]));
            }
            SESSIONS.put(words[2], builder.build());
            return CompletableFuture.completedFuture(0L);
        case "put":
            return client.getKVClient().put(bytes(words[3]), bytes("v".repeat(Integer.parseInt(words[4])))).thenApply(response -> 0L);
        case "get":
            var option = GetOption.builder().withSerializable(words[4].equals("serializable")).build();
            return client.getKVClient().get(bytes(words[3]), option).thenApply(response -> response.getKvs().get(0).getVersion());
        default:
            return client.getLeaseClient().grant(Long.parseLong(words[3])).thenApply(lease -> {
                client.getLeaseClient().keepAlive(lease.getID(), Observers.observer(renewal -> { }));
                return lease.getID();
            });
        }
    }

    public static void main(String[] arguments) {
        new BufferedReader(new InputStreamReader(System.in)).lines().map(line -> line.split(" ")).forEach(words -> {
            if (words[1].equals("watch")) {
                watch(words[0], SESSIONS.get(words[2]), words[3], Long.parseLong(words[4]));
            } else {
                run(words).orTimeout(Long.parseLong(arguments[0]), TimeUnit.SECONDS)
                    .whenComplete((value, error) -> print(words[0], error == null ? "ok " + value : "error " + error));
            }
        });
        System.exit(0);
    }
}
