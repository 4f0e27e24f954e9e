package kahuna;

import static kahuna.Request.Effect.HARMLESS;
import static kahuna.Request.Effect.IDEMPOTENT;

import java.util.List;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import java.util.function.Consumer;
import java.util.function.Supplier;

/** The keys that a session wants on its lease, and those that it has withdrawn but that may still be there. */
final class LeaseKeys {
    private final long lease;
    private final Supplier<Request> requests;
    /** The command that restores each wanted key. */
    final Map<String, List<?>> wanted = new ConcurrentHashMap<>();
    /** A value identifies one withdrawal. A writer removes its key from here before it writes. */
    final Map<String, Object> withdrawn = new ConcurrentHashMap<>();

    LeaseKeys(long lease, Supplier<Request> requests) {
        this.lease = lease;
        this.requests = requests;
    }

    /** Returns the function that repairs the keys, given those in a listing of the lease that begins after this call. */
    Consumer<Set<String>> prepareRepair() {
        Map<String, List<?>> wantedBefore = Map.copyOf(wanted);
        Map<String, Object> withdrawnBefore = Map.copyOf(withdrawn);
        return listed -> {
            withdrawnBefore.forEach((key, withdrawal) -> {
                if (listed.contains(key)) delete(key);
                withdrawn.remove(key, withdrawal);
            });
            wantedBefore.forEach((key, restore) -> {
                if (listed.contains(key) || wanted.get(key) != restore) return;
                try {
                    requests.get().send(HARMLESS, restore);
                } finally { // The write may have followed a deletion.
                    if (!wanted.containsKey(key)) withdrawn.put(key, new Object());
                }
            });
        };
    }

    /** Deletes a withdrawn key if it is on the lease. A version that was read while the key was withdrawn is no later writer's. */
    void delete(String key) {
        Reply version = requests.get().send(HARMLESS, "KGET", key, "META");
        boolean unwanted = version.field("lease").number() == lease && withdrawn.containsKey(key) && !wanted.containsKey(key);
        if (unwanted) requests.get().send(IDEMPOTENT, "KDEL", key, "IFTS", version.field("timestamp").number());
    }
}
