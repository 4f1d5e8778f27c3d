<?php
// Lets many delayed jobs with the same text of 20 KB fall due at once: php laravel_sizes.php COUNT.
require __DIR__ . '/common.php';
foreach (['Queue', 'Redis', 'Events', 'Bus'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}
ini_set('memory_limit', '1G');
ini_set('default_socket_timeout', '-1');

$manager = new Illuminate\Queue\Capsule\Manager();
$container = $manager->getContainer();
$container->instance('redis', new Illuminate\Redis\RedisManager($container, 'phpredis', ['default' => ['url' => redis_url()]]));
$manager->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 3600]);
$queue = $manager->getConnection();
$redis = $container['redis']->connection()->client();

$readers = range(1, (int) $argv[1]);
$text = str_repeat('newsletter', 2000);
foreach (array_chunk($readers, 50) as $chunk) {
    $redis->pipeline();
    foreach ($chunk as $reader) {
        $queue->later(-60, 'Send', ['reader' => $reader, 'text' => $text]);
    }
    $redis->exec();
}
$redis->echo('prepared');
$first = $queue->pop();
expect($redis->getLastError(), null);

$found = [];
foreach ([$first->getRawBody(), ...$redis->lRange('queues:default', 0, -1)] as $payload) {
    $data = json_decode($payload)->data;
    expect($data->text === $text, true);
    $found[] = $data->reader;
}
sort($found);
expect($found, $readers);
$first->delete();
expect($queue->size(), count($readers) - 1);
echo "done\n";
