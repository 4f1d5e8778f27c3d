// Runs schedules until they are removed. Arguments: the library, a node, the topic, the options as JSON, and the names.
const [library, address, topic, options, ...names] = process.argv.slice(2);

async function main() {
  const client = await require(library).connect(address, { timeout: 60_000 });
  const schedules = [];
  for (const name of names) schedules.push(await client.queue(topic).schedule(name, JSON.parse(options)));
  console.log('running');
  await Promise.all(schedules.map((schedule) => schedule.done));
  await client.close();
}

void main();
