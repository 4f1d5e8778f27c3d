/* The console and a real worker agree on a job's end, and a topic that is deleted under the worker keeps its options. */
import assert from 'node:assert/strict';
import { execFile, spawn } from 'node:child_process';
import process from 'node:process';
import { fileURLToPath, URL } from 'node:url';
import { promisify } from 'node:util';
import { enter, press } from './browse_helpers.mjs';
import { nodes, open, redis, test, until } from './browser.mjs';

const [one] = nodes;
const env = { ...process.env, SYNAXIS_NODES: `127.0.0.1:${one.resp}`, PYTHONPATH: fileURLToPath(new URL('../../clients/python', import.meta.url)) };
const APP = `
import synaxis
app = synaxis.Tasks()
@app.task(name='divide', retries=0)
def divide(a, b):
    return a // b
`;
const python = async (code) => (await promisify(execFile)('python3', ['-c', APP + code], { env })).stdout.trim();
const { page, errors } = await open(one, { hash: '#queues/tasks' });
const expectCard = (pattern) => page.locator('.messages > li', { hasText: pattern }).waitFor();

async function ends() {
  const id = await python('print(divide.options(delay=3600).enqueue(1, 2).id)');
  await page.reload();
  await enter(page, 'Message ID', id);
  await press(page, `Cancel ${id}`);
  await press(page, 'Cancel job');
  await expectCard(/^divide.*cancelled.*\[1, ?2\]/);
  assert.equal(await python(`print(app.job('${id}').status().state)`), 'cancelled');
  await enter(page, 'Message ID', await python('print(divide.enqueue(84, 2).id)'));
  await expectCard(/^divide.*succeeded.*\[84, ?2\].*Result42$/);
  await enter(page, 'Message ID', await python('print(divide.enqueue(1, 0).id)'));
  await page.locator('.messages summary', { hasText: /^ZeroDivisionError: [^[]*zero$/ }).waitFor();
}

/** The list of delayed jobs and the job's own page both say why it waits. */
async function unknownTask() {
  const id = await python("print(app.remote('multiply').enqueue().id)");
  await enter(page, 'Message ID', id);
  await expectCard(/^multiply.*delayed.*Waits because.*multiply/);
  await page.getByRole('button', { name: /^Delayed/ }).click();
  await page.locator('button[aria-pressed=true]', { hasText: /^Delayed/ }).waitFor();
  await expectCard(/^multiply.*delayed.*Waits because.*multiply/);
}

async function deletion() {
  const info = async () => (await redis(one, 'QUEUE.INFO', 'tasks')).split('\n');
  await redis(one, 'QUEUE.ALTER', 'tasks', 'VISIBILITY', '45000');
  const before = await info();
  await page.reload();
  await press(page, 'Delete tasks');
  await press(page, 'Delete topic');
  await page.getByText('Deleted.').waitFor();
  const after = await until('the worker to bring the topic back', async () => ((lines) => lines.length > 1 && lines)(await info()));
  assert.deepEqual(after.slice(0, after.indexOf('messages')), before.slice(0, before.indexOf('messages')));
}

/** No worker reads this queue, so its schedule creates it again. */
async function deletionUnderSchedule() {
  assert.equal(await python(`
import time
app.queue('ticks').schedule('tick', every=0.1)
app.client.command('QUEUE.DELETE', 'ticks')
while True:
    try:
        info = synaxis._protocol.as_dict(app.client.command('QUEUE.INFO', 'ticks'))
        break
    except synaxis.Error:
        time.sleep(0.02)
print(info['max_deliver'], info['partitions'])`), '0 1');
}

await test(async () => {
  const worker = spawn('python3', ['-c', `${APP}app.work()`], { env, stdio: 'ignore' });
  try {
    await ends();
    await unknownTask();
    await deletion();
    await deletionUnderSchedule();
    assert.deepEqual(errors, []);
  } finally {
    worker.kill('SIGKILL');
  }
});
