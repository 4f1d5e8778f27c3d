<?php
// Adds jobs, prints "prepared", and waits for the end of its input, by which time the database must be full.
// It then releases each job once, and deletes it when it returns.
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
$queue->bulk(array_fill(0, 10, 'Job'));
echo "prepared\n";
fgets(STDIN);

for ($pops = 0; $job = $queue->pop(); $pops++) {
    $job->attempts() == 1 ? $job->release() : $job->delete();
}
exit($pops == 20 && $queue->size() == 0 ? 0 : 1);
