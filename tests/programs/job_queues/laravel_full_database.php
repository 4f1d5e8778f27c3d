<?php
// Runs jobs that store results, add jobs and are released, in a database that fills up. README.md describes the output.
require __DIR__ . '/common.php';
foreach (['Queue', 'Redis', 'Events', 'Bus'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

$manager = new Illuminate\Queue\Capsule\Manager();
$container = $manager->getContainer();
$redis = new Illuminate\Redis\RedisManager($container, 'phpredis', ['default' => ['url' => redis_url()]]);
$container->instance('redis', $redis);
$manager->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default', 'retry_after' => 3600]);
$queue = $manager->getConnection();
for ($number = 0; getenv('ROUND') == 'first' && $number < getenv('JOBS'); $number++) {
    $queue->push('Job', [$number, $number % 3 != 2]);
}

// This loop treats a job as `queue:work --tries=3` does, but ends when a pop is refused.
while ($job = $queue->pop()) {
    [$number, $last_step] = $job->payload()['data'];
    if ($number == 0 && $job->attempts() == 1) {
        echo "holding\n";
        fgets(STDIN);
    }
    try {
        if ($number % 3 == 1 && $job->attempts() == 1) {
            throw new RuntimeException('the first attempt fails');
        } elseif ($last_step) {
            $redis->set("result:$number", str_repeat('x', getenv('RESULT_BYTES')));
            echo "finished $number\n";
        } else {
            $queue->push('Job', [$number, true]);
        }
    } catch (RuntimeException | RedisException) {
        if ($job->attempts() < 3) {
            $job->release();
            continue;
        }
        echo "failed $number\n";
    }
    $job->delete();
}
$reserved = $redis->zrange('queues:default:reserved', 0, -1);
foreach ($reserved as $payload) {
    echo 'stranded ', json_decode($payload)->data[0], "\n";
}
echo $queue->size() == count($reserved) ? "idle\n" : '';
