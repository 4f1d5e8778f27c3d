<?php
// Prints the first word of the exception that each kind of write raises in Laravel, or SILENT if it raises none.
// It connects, prints a line, and waits for a line of input, so that the test can break the cluster first.
require __DIR__ . '/common.php';
foreach (['Queue', 'Redis', 'Events', 'Bus'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

$manager = new Illuminate\Queue\Capsule\Manager();
$container = $manager->getContainer();
$redis = new Illuminate\Redis\RedisManager($container, 'phpredis', ['default' => ['url' => redis_url()]]);
$container->instance('redis', $redis);
$manager->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default']);
$queue = $manager->getConnection();
$redis->ping();
echo "connected\n";
fgets(STDIN);

try {
    match ($argv[1]) {
        'push' => $queue->push('Job'),
        'later' => $queue->later(60, 'Job'),
        'bulk' => $queue->bulk(['Job', 'Job']),
        'pipeline' => $redis->pipeline(fn ($pipe) => $pipe->set('a', 1)->incr('b')),
        'transaction' => $redis->transaction(fn ($multi) => $multi->set('a', 1)->incr('b')),
    };
    echo 'SILENT';
} catch (RedisException $error) {
    echo strtok($error->getMessage(), ' ');
}
