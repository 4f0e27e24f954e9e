<?php
// Checks Symfony Lock. Usage: php symfony_lock.php HOST:PORT

require 'Symfony/Component/Lock/autoload.php';

use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

function expect(bool $want, bool $got, string $what): void
{
    if ($want !== $got) {
        fwrite(STDERR, "$what: got " . var_export($got, true) . "\n");
        exit(1);
    }
}

[$host, $port] = explode(':', $argv[1]);
$name = 'invoice-' . getmypid();
[$writer, $reader, $otherReader] = array_map(function () use ($host, $port, $name) {
    $redis = new Redis();
    $redis->connect($host, (int) $port);
    return (new LockFactory(new RedisStore($redis)))->createLock($name, 120);
}, [1, 2, 3]);

expect(true, $writer->acquire(), 'take a free lock');
expect(false, $reader->acquireRead(), 'read during a write');
$writer->refresh(240);
expect(true, $writer->isAcquired(), 'hold the lock after a refresh');
$writer->release();

expect(true, $reader->acquireRead(), 'read a free lock');
expect(true, $otherReader->acquireRead(), 'share a read lock');
expect(false, $writer->acquire(), 'write during a read');
expect(false, $reader->acquire(), 'promote one of two readers');
$otherReader->release();
expect(true, $reader->acquire(), 'promote the only reader');
