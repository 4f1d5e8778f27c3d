<?php
// Laravel's Redis queue with its default options. The argument is `produce` or `work`.
require __DIR__ . '/common.php';
foreach (['Queue', 'Redis', 'Events', 'Bus'] as $component) {
    require_once "Illuminate/$component/autoload.php";
}

use Illuminate\Queue\Capsule\Manager;
use Illuminate\Queue\Jobs\RedisJob;
use Illuminate\Redis\RedisManager;

class Report
{
    public function fire(RedisJob $job, $data): void
    {
        echo "ran {$data['number']}\n";
        $job->delete();
    }
}

// Laravel 8 ignores the user name in a URL, but passes this pair on to AUTH.
$url = parse_url(redis_url());
$server = ['url' => preg_replace('~//.*@~', '//', redis_url()), 'password' => [$url['user'], $url['pass']]];

$manager = new Manager();
$container = $manager->getContainer();
$container->instance('redis', new RedisManager($container, 'phpredis', ['default' => $server]));
$manager->addConnection(['driver' => 'redis', 'connection' => 'default', 'queue' => 'default']);
$queue = $manager->getConnection();

if ($argv[1] === 'work') {
    while (true) {
        ($job = $queue->pop()) ? $job->fire() : usleep(20000);
    }
}
stream_set_blocking(STDIN, false);
for ($number = 0; fgetc(STDIN) !== false || !feof(STDIN); $number++) {
    $queue->push('Report', ['number' => $number]);
    echo "added $number\n";
    usleep(20000);
}
