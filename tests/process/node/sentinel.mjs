// Usage: node sentinel.mjs PACKAGE PORT...
// Finds a node through ioredis' Sentinel support, then runs INCR in a loop and prints each reply. The options are those
// that docs/sentinel.md recommends.
const [driver, ...ports] = process.argv.slice(2);
const { default: Redis } = await import(driver);

const client = new Redis({
  name: 'mymaster',
  sentinels: ports.map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  failoverDetector: true,
  sentinelCommandTimeout: 500,
  sentinelReconnectStrategy: () => 1000,
  disconnectTimeout: 200,
  socketTimeout: 3500,
});
client.on('error', () => {});
for (;;) {
  try {
    console.log(await client.incr(process.env.COUNTER));
  } catch (error) {
    console.error(String(error));
  }
  await new Promise((resolve) => { setTimeout(resolve, 20); });
}
