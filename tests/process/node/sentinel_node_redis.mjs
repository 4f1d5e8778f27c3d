// Usage: node sentinel_node_redis.mjs PACKAGE PORT...
// Finds a node through node-redis' Sentinel support, then runs INCR in a loop and prints each reply. This driver also
// subscribes to the sentinel's events about its masters.
const [driver, ...ports] = process.argv.slice(2);
const { createSentinel } = await import(driver);

console.log = console.error; // node-redis 5 logs failed look-ups, and the standard output is for results only.
const client = createSentinel({
  name: 'mymaster',
  sentinelRootNodes: ports.map((port) => ({ host: '127.0.0.1', port: Number(port) })),
  sentinelClientOptions: { disableClientInfo: true, pingInterval: 250, socket: { connectTimeout: 1000, socketTimeout: 1000 } },
  nodeClientOptions: { disableClientInfo: true, pingInterval: 1000, socket: { socketTimeout: 3500 } },
});
client.on('error', () => {});
await client.connect();
for (;;) {
  try {
    process.stdout.write(`${await client.incr(process.env.COUNTER)}\n`);
  } catch (error) {
    console.error(String(error));
  }
  await new Promise((resolve) => { setTimeout(resolve, 20); });
}
