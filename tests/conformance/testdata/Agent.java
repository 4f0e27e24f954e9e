// The agent of the Java library; see ../doc.go. A request without a lease uses the client's session with its TTL.

import com.google.gson.Gson;
import java.security.cert.Certificate;
import kahuna.*;

record Request(int id, String op, int on, String name, String value, int count, long ttl, long waitMillis, boolean shared, int permits,
        int lease, int fence, List<String> addrs, String user, String password, int db, String ca, String key) {}

record Client(Kahuna kahuna, Map<Long, Session> sessions) {}

record Mirrored(Mirror mirror, List<String> states) {}

final Gson json = new com.google.gson.GsonBuilder()
        .setFieldNamingStrategy(field -> field.getName().equals("waitMillis") ? "wait" : field.getName()).create();
final Map<Integer, Object> objects = new ConcurrentHashMap<>();
final Map<Integer, Thread> running = new ConcurrentHashMap<>();

void main() throws IOException {
    var input = new BufferedReader(new InputStreamReader(System.in, StandardCharsets.UTF_8));
    for (String line = input.readLine(); line != null; line = input.readLine()) {
        Request r = json.fromJson(line, Request.class);
        Thread thread = (r.id % 2 == 0 ? Thread.ofVirtual() : Thread.ofPlatform().daemon()).unstarted(() -> respond(r));
        running.put(r.id, thread);
        thread.start();
    }
}

void respond(Request r) {
    Map<String, Object> response;
    try {
        response = Map.of("id", r.id, "value", String.valueOf(execute(r)));
    } catch (Exception e) {
        response = Map.of("id", r.id, "error", kind(r, e), "message", e.toString());
    }
    running.remove(r.id);
    System.out.println(json.toJson(response));
}

String kind(Request r, Exception error) {
    return switch (error) {
        case UnavailableException _ -> "unavailable";
        case UncertainException _ -> "uncertain";
        case ServerException _ -> "server";
        case LostException _ -> r.fence == 0 ? "lost" : "condition";
        case NoSuchElementException _ -> "held";
        case InterruptedException _ -> "cancelled";
        default -> "unknown";
    };
}

Object execute(Request r) throws Exception {
    Object on = objects.get(r.on);
    Kahuna kahuna = on instanceof Client client ? client.kahuna : null;
    switch (r.op) {
        case "connect" -> keep(r, new Client(connect(r), new HashMap<>()));
        case "close" -> kahuna.close();
        case "cancel" -> running.get(r.on).interrupt();
        case "release" -> ((AutoCloseable) on).close();
        case "ended" -> awaitLoss(on);
        case "mirror" -> mirror(r, kahuna);
        default -> {
            return evaluate(r, on, kahuna);
        }
    }
    return "";
}

Object evaluate(Request r, Object on, Kahuna kahuna) throws InterruptedException {
    return switch (r.op) {
        case "lock" -> keep(r, lock(r, session(r))).token();
        case "lease" -> keep(r, kahuna.session(Duration.ofMillis(r.ttl))).id();
        case "campaign" -> keep(r, session(r).campaign(r.name, r.value)).token();
        case "valid" -> on instanceof Hold hold ? hold.isValid() : ((Session) on).isValid();
        case "get" -> kahuna.get(r.name).map(Entry::value).orElse("");
        case "set" -> set(r, kahuna);
        case "next" -> kahuna.next(r.name);
        case "reserve" -> ((List<?>) kahuna.call("SEQNEXT", r.name, "COUNT", "" + r.count)).stream().map(String::valueOf).collect(Collectors.joining(" "));
        case "mirrored" -> ((Mirrored) on).mirror.age().toMillis() + 1 + "\n" + String.join("\n", ((Mirrored) on).states);
        default -> throw new UnsupportedOperationException(r.op);
    };
}

<T> T keep(Request r, T object) {
    objects.put(r.id, object);
    return object;
}

Session session(Request r) {
    if (r.lease != 0) return (Session) objects.get(r.lease);
    var client = (Client) objects.get(r.on);
    synchronized (client) {
        return client.sessions.compute(r.ttl, (ttl, old) -> old != null && old.isValid() ? old : client.kahuna.session(Duration.ofMillis(ttl)));
    }
}

Hold lock(Request r, Session session) throws InterruptedException {
    boolean forever = r.waitMillis < 0;
    Duration wait = Duration.ofMillis(r.waitMillis);
    if (r.shared) return forever ? session.lockShared(r.name) : session.tryLockShared(r.name, wait).orElseThrow();
    if (r.permits > 0) return forever ? session.acquirePermit(r.name, r.permits) : session.tryAcquirePermit(r.name, r.permits, wait).orElseThrow();
    return forever ? session.lock(r.name) : session.tryLock(r.name, wait).orElseThrow();
}

Object set(Request r, Kahuna kahuna) {
    if (r.fence != 0) return ((Hold) objects.get(r.fence)).set(r.name, r.value);
    if (r.lease == 0) return kahuna.set(r.name, r.value);
    session(r).register(r.name, r.value);
    return "";
}

/** Waits for the callback, and then gets the exception from a call that needs the object. */
void awaitLoss(Object on) throws InterruptedException {
    var lost = new CountDownLatch(1);
    if (on instanceof Hold hold) {
        hold.onLost(lost::countDown);
        lost.await();
        hold.delete("");
    } else if (on instanceof Session session) {
        session.onLost(lost::countDown);
        lost.await();
        session.lock("");
    }
}

void mirror(Request r, Kahuna kahuna) {
    var states = new CopyOnWriteArrayList<String>();
    keep(r, new Mirrored(kahuna.mirror(r.name, mirror -> states.add(mirror.entries().entrySet().stream()
            .map(entry -> entry.toString().substring(r.name.length())).collect(Collectors.joining(" ")))), states));
}

Kahuna connect(Request r) {
    var builder = Kahuna.builder().database(r.db);
    if (!r.user.isEmpty()) builder.user(r.user).password(r.password);
    if (!r.ca.isEmpty()) builder.tls(() -> readTls(r.ca, r.key));
    return builder.connect(r.addrs.toArray(String[]::new));
}

SSLContext readTls(String certificateFile, String keyFile) {
    try (InputStream pem = Files.newInputStream(Path.of(certificateFile))) {
        Certificate certificate = CertificateFactory.getInstance("X.509").generateCertificate(pem);
        var store = KeyStore.getInstance("JKS");
        store.load(null, null);
        store.setCertificateEntry("ca", certificate);
        if (!keyFile.isEmpty()) {
            byte[] key = Base64.getMimeDecoder().decode(Files.readString(Path.of(keyFile)).replaceAll("-----.*-----", ""));
            store.setKeyEntry("key", KeyFactory.getInstance("EC").generatePrivate(new PKCS8EncodedKeySpec(key)), new char[0], new Certificate[] {certificate});
        }
        var keys = KeyManagerFactory.getInstance("SunX509");
        keys.init(store, new char[0]);
        var trust = TrustManagerFactory.getInstance("PKIX");
        trust.init(store);
        var context = SSLContext.getInstance("TLS");
        context.init(keys.getKeyManagers(), trust.getTrustManagers(), null);
        return context;
    } catch (IOException | GeneralSecurityException e) {
        throw new IllegalStateException(e);
    }
}
