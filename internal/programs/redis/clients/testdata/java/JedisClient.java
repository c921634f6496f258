// Exercises Jedis in Sentinel mode, with sessions in database 0 and a cache in database 1.
// clients_test.go describes the protocol of this program.

import java.io.FileInputStream;
import java.security.KeyStore;
import java.security.cert.CertificateFactory;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.HashSet;
import java.util.List;
import java.util.Map;
import java.util.Objects;
import java.util.concurrent.FutureTask;
import java.util.stream.Collectors;
import javax.net.ssl.SSLContext;
import javax.net.ssl.TrustManagerFactory;
import redis.clients.jedis.DefaultJedisClientConfig;
import redis.clients.jedis.HostAndPort;
import redis.clients.jedis.Jedis;
import redis.clients.jedis.JedisSentinelPool;
import redis.clients.jedis.exceptions.JedisException;
import redis.clients.jedis.params.ScanParams;
import redis.clients.jedis.params.SetParams;

public class JedisClient {
    static void expect(String what, Object got, Object want) {
        if (!Objects.equals(got, want)) {
            throw new AssertionError(what + ": got " + got + ", want " + want);
        }
    }

    static SSLContext trusting(String caFile) throws Exception {
        var roots = KeyStore.getInstance(KeyStore.getDefaultType());
        roots.load(null);
        try (var in = new FileInputStream(caFile)) {
            roots.setCertificateEntry("ca", CertificateFactory.getInstance("X.509").generateCertificate(in));
        }
        var trust = TrustManagerFactory.getInstance(TrustManagerFactory.getDefaultAlgorithm());
        trust.init(roots);
        var context = SSLContext.getInstance("TLS");
        context.init(null, trust.getTrustManagers(), null);
        return context;
    }

    static DefaultJedisClientConfig.Builder connection() throws Exception {
        var config = DefaultJedisClientConfig.builder().timeoutMillis(60_000);
        if (!System.getenv("CA_FILE").isEmpty()) {
            config.ssl(true).sslSocketFactory(trusting(System.getenv("CA_FILE")).getSocketFactory());
        }
        return config;
    }

    static JedisSentinelPool pool(int database) throws Exception {
        var master = connection().database(database);
        if (!System.getenv("TOKEN").isEmpty()) {
            master.password(System.getenv("TOKEN"));
        }
        var sentinels = Arrays.stream(System.getenv("SENTINELS").split(",")).map(HostAndPort::from).collect(Collectors.toSet());
        return new JedisSentinelPool("mymaster", sentinels, master.build(), connection().build());
    }

    static void checkLock(Jedis jedis) {
        var lease = SetParams.setParams().nx().ex(3600);
        expect("lock", jedis.set("lock", "mine", lease), "OK");
        expect("second holder", jedis.set("lock", "theirs", lease), null);
        var release = jedis.scriptLoad("return redis.call('get', KEYS[1]) == ARGV[1] and redis.call('del', KEYS[1]) or 0");
        expect("release by another", jedis.evalsha(release, 1, "lock", "theirs"), 0L);
        expect("release", jedis.evalsha(release, 1, "lock", "mine"), 1L);
    }

    static void checkDatabases(Jedis sessions, Jedis cache) {
        sessions.watch("session");
        var login = sessions.multi();
        login.hset("session", Map.of("user", "ada"));
        login.expire("session", 3600);
        expect("transaction", login.exec(), List.of(1L, 1L));

        var written = new HashSet<String>();
        try (var pipeline = cache.pipelined()) {
            for (int i = 0; i < 50; i++) {
                pipeline.setex("page:" + i, 3600, "html");
                written.add("page:" + i);
            }
        }
        var scanned = new HashSet<String>();
        var cursor = ScanParams.SCAN_POINTER_START;
        do {
            var page = cache.scan(cursor);
            scanned.addAll(page.getResult());
            cursor = page.getCursor();
        } while (!cursor.equals(ScanParams.SCAN_POINTER_START));
        expect("scan", scanned, written);

        cache.flushDB();
        expect("flushed cache", cache.dbSize(), 0L);
        expect("session", sessions.hgetAll("session"), Map.of("user", "ada"));
    }

    static List<String> writeUntilInputEnds(JedisSentinelPool pool) throws InterruptedException {
        var input = new FutureTask<>(System.in::readAllBytes);
        new Thread(input).start();
        var acknowledged = new ArrayList<String>();
        for (int i = 0; !input.isDone(); i++) {
            var key = "item:" + i;
            try (var jedis = pool.getResource()) {
                jedis.set(key, key);
                acknowledged.add(key);
                System.out.println("ack");
            } catch (JedisException duringFailover) {
                // The pool switches when Sentinel announces the new master.
            }
            Thread.sleep(10);
        }
        return acknowledged;
    }

    public static void main(String[] args) throws Exception {
        try (var sessionPool = pool(0); var cachePool = pool(1)) {
            try (var sessions = sessionPool.getResource(); var cache = cachePool.getResource()) {
                checkLock(cache);
                checkDatabases(sessions, cache);
            }
            var acknowledged = writeUntilInputEnds(cachePool);
            try (var sessions = sessionPool.getResource(); var cache = cachePool.getResource()) {
                for (var key : acknowledged) {
                    expect(key, cache.get(key), key);
                    expect(key + " in database 0", sessions.get(key), null);
                }
            }
            System.out.println("verified " + acknowledged.size());
        }
    }
}
