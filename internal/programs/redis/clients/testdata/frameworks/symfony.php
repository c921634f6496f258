<?php
// Exercises Symfony's locks and its tagged cache, with a connection to each of two servers.

require 'Symfony/Component/Cache/autoload.php';
require 'Symfony/Component/Lock/autoload.php';

use Symfony\Component\Cache\Adapter\RedisTagAwareAdapter;
use Symfony\Component\Lock\LockFactory;
use Symfony\Component\Lock\Store\RedisStore;

function expect(string $what, bool $holds): void
{
    if (!$holds) {
        throw new LogicException("failed: $what");
    }
}

function connect(int $server): Redis
{
    $address = explode(',', getenv('SERVERS'))[$server];
    return RedisTagAwareAdapter::createConnection('redis://' . getenv('TOKEN') . "@$address/3");
}

$first = (new LockFactory(new RedisStore(connect(0))))->createLock('invoice');
$second = (new LockFactory(new RedisStore(connect(1))))->createLock('invoice');
expect('one writer', $first->acquire() && !$second->acquire() && !$second->acquireRead());
$first->refresh();
$first->release();
expect('two readers', $first->acquireRead() && $second->acquireRead() && !$first->acquire());
$second->release();
expect('promotion', $first->acquire() && $first->isAcquired());

$writer = new RedisTagAwareAdapter(connect(0), 'shop');
$reader = new RedisTagAwareAdapter(connect(1), 'shop');
$keys = array_map(fn ($i) => "product$i", range(0, 599));
foreach ($writer->getItems($keys) as $key => $item) {
    $writer->saveDeferred($item->set($key)->tag(['all', 'digit' . $key[-1]]));
}
$hits = fn () => count(array_filter([...$reader->getItems($keys)], fn ($item) => $item->isHit()));
expect('save', $writer->commit() && $hits() === 600);
expect('delete', $writer->deleteItem('product1') && $hits() === 599 && connect(0)->sCard("shop:\0tags\0all") === 599);
expect('a small tag', $writer->invalidateTags(['digit7']) && $hits() === 539);
expect('a large tag', $writer->invalidateTags(['all']) && $hits() === 0);
expect('clear', $writer->clear() && connect(1)->keys('*shop*') === []);
echo "verified\n";
