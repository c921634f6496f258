<?php
// Exercises phpredis, with PHP's sessions in database 0 and a cache in database 1, as Laravel has them.
// clients_test.go describes the protocol of this program.

function expect(string $what, mixed $got, mixed $want): void
{
    if ($got !== $want) {
        throw new LogicException("$what: got " . json_encode($got) . ', want ' . json_encode($want));
    }
}

// Returns the host, with its scheme, and the port. phpredis leaves failover to the application.
function master(): array
{
    $scheme = getenv('CA_FILE') ? 'tls' : 'tcp';
    foreach (explode(',', getenv('SENTINELS')) as $address) {
        [$host, $port] = explode(':', $address);
        try {
            $sentinel = version_compare(phpversion('redis'), '6', '<')
                ? new RedisSentinel("$scheme://$host", (int) $port)
                : new RedisSentinel(['host' => "$scheme://$host", 'port' => (int) $port]);
            $master = $sentinel->getMasterAddrByName('mymaster');
        } catch (RedisException) {
            continue;
        }
        if ($master) {
            return ["$scheme://$master[0]", (int) $master[1]];
        }
    }
    throw new RedisException('no Sentinel names a master');
}

function connect(int $database): Redis
{
    $redis = new Redis();
    $redis->connect(...master());
    if (getenv('TOKEN')) {
        $redis->auth(getenv('TOKEN'));
    }
    $redis->select($database); // applications ignore the result
    return $redis;
}

// Handles a request of one user, and returns how many the session has seen.
function visit(): int
{
    [$host, $port] = master();
    session_id('ada');
    session_start([
        'save_handler' => 'redis',
        'save_path' => "$host:$port?" . http_build_query(['database' => 0, 'auth' => getenv('TOKEN') ?: null]),
        'use_cookies' => false,
        'cache_limiter' => '',
    ]);
    $visits = ($_SESSION['visits'] ?? 0) + 1;
    $_SESSION['visits'] = $visits;
    session_write_close();
    return $visits;
}

function checkFeatures(Redis $cache): void
{
    expect('new session', visit(), 1);
    expect('rate limiter', $cache->multi()->incr('limit')->expire('limit', 3600)->exec(), [1, true]);
    expect('lock', $cache->set('lock', 'mine', ['nx', 'ex' => 3600]), true);
    expect('second holder', $cache->set('lock', 'theirs', ['nx', 'ex' => 3600]), false);
    expect('script', $cache->eval("return redis.call('getdel', KEYS[1])", ['lock'], 1), 'mine');
    expect('pipeline', $cache->pipeline()->hSet('page', 'body', "\x00\xff")->hGetAll('page')->exec(), [1, ['body' => "\x00\xff"]]);

    $keys = [];
    $cursor = null;
    do {
        array_push($keys, ...$cache->scan($cursor, '*', 1) ?: []);
    } while ($cursor);
    expect('scan', $keys, ['limit', 'page']);

    expect('flush', $cache->flushDB(), true);
    expect('flushed cache', $cache->dbSize(), 0);
    expect('session after the flush', visit(), 2);
}

putenv('SSL_CERT_FILE=' . getenv('CA_FILE'));
ini_set('redis.session.locking_enabled', '1');
checkFeatures(connect(1));

$acknowledged = [];
stream_set_blocking(STDIN, false);
for ($i = 0; fgetc(STDIN) !== false || !feof(STDIN); $i++) {
    try {
        $cache ??= connect(1);
        if ($cache->set("item:$i", "item:$i")) {
            $acknowledged[] = "item:$i";
            fwrite(STDOUT, "ack\n"); // after echo, PHP would refuse to start a session
        }
    } catch (RedisException) {
        $cache = null;
    }
    usleep(10_000);
}
expect('items', connect(1)->mGet($acknowledged), $acknowledged);
expect('items in database 0', connect(0)->exists($acknowledged), 0);
expect('session after the failover', visit(), 3);
echo 'verified ', count($acknowledged), "\n";
