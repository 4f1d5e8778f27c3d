/* Reads the status line and the tiles of every tab, and checks them against a cluster whose contents are known. */
import assert from 'node:assert/strict';
import path from 'node:path';
import process from 'node:process';
import { nodes, redis, redisLines, until } from './browser.mjs';

const MESSAGES = 60;
const LOCKS = 12;

/** Stores locks, messages and a key. With KEYSPACE=sharded, every node leads a group that holds some. */
export async function fill() {
  const numbers = (length) => Array.from({ length }, (_, number) => number);
  await redisLines(nodes[0], numbers(LOCKS).map((number) => `LOCK.ACQUIRE {lock-${number}} EXCLUSIVE OWNER alice TTL 3600000`));
  await redisLines(nodes[0], numbers(MESSAGES).map((number) => `QUEUE.PUBLISH mail letter KEY key-${number}`));
  await redis(nodes[0], 'SET', 'price', '10');
  await redis(nodes[0], 'GET', 'price');
}

/** Returns what the open tab shows. It reads the page in one step, so that all values come from the same redraw. */
const read = (page) =>
  page.evaluate(() => {
    const all = (selector, root = document) => [...root.querySelectorAll(selector)];
    const pairs = (selector, name, value) => Object.fromEntries(all(selector).map((one) => [one.querySelector(name).textContent, one.querySelector(value).textContent]));
    const table = (label) => all(`[aria-label="${label}"] tbody tr`).map((row) => all('td', row).map((cell) => cell.textContent));
    return {
      tab: document.querySelector('#panel').dataset.tab,
      title: document.title,
      status: document.querySelector('#status').textContent,
      green: all('#status .good, #panel .figure.good').length > 0,
      text: document.querySelector('#panel').textContent,
      figures: pairs('#panel .figures > div', 'dt', 'dd'),
      stats: pairs('#panel .panel.stat', 'h3', '.figure'),
      bands: all('#panel .bands span').map((band) => band.textContent),
      dangers: all('#panel button.danger').length,
      boxes: all('#panel svg.ring .node').map((box) => box.classList[1]),
      nodes: table('Nodes'),
      topics: table('Topics'),
      groups: table('Groups'),
      caches: table('Cached copies by node'),
    };
  });

/** Opens a tab and waits until `check` accepts what it shows. With SYNAXIS_SCREENSHOTS it also saves a picture there. */
async function expectTab(page, situation, tab, check) {
  await page.locator(`#tab-${tab}`).click();
  let failure;
  const accepted = async () => {
    const shown = await read(page);
    try {
      assert.equal(shown.tab, tab);
      check(shown);
      return true;
    } catch (error) {
      failure = `${error.stack}\n${JSON.stringify(shown)}`;
      return false;
    }
  };
  await until(tab, accepted).catch(() => assert.fail(`${situation}, tab ${tab}: ${failure}`));
  if (process.env.SYNAXIS_SCREENSHOTS) {
    await page.screenshot({ path: path.join(process.env.SYNAXIS_SCREENSHOTS, `${situation.replaceAll(' ', '-')}-${tab}.png`) });
  }
}

const allMatch = (values, pattern) => values.forEach((value) => assert.match(value, pattern));

/** The checks of the data tabs when the node in use reaches the leaders of all groups. */
const COMPLETE = {
  cluster({ figures, groups }) {
    assert.deepEqual([figures['locks held'], figures['messages and jobs waiting']], [String(LOCKS), String(MESSAGES)]);
    allMatch(groups.map(([, leader]) => leader), /^n\d$/);
  },
  locks: ({ figures, dangers }) => assert.deepEqual([figures, dangers], [{ held: String(LOCKS), waiting: '0' }, LOCKS]),
  queues({ figures, topics, dangers }) {
    assert.deepEqual([figures, dangers], [{ topics: '1', 'messages waiting': String(MESSAGES), 'in flight': '0', 'dead letters': '0' }, 0]);
    assert.deepEqual(topics[0].slice(0, 3), ['mail', String(MESSAGES), '-']);
  },
  charts: ({ stats }) => assert.equal(stats['Groups without a leader'], '0'),
};

/** The checks when it reaches some leaders: counts are lower bounds, and totals from metrics are partial. */
const PARTIAL = {
  cluster({ figures, groups }) {
    assert.match(figures['locks held'], /^at least [1-9]/);
    assert.match(figures['messages and jobs waiting'], /^at least [1-9]/);
    assert(groups.some((row) => row.slice(1).every((cell) => cell === 'unknown')));
  },
  locks: ({ figures }) => assert.match(`${figures.held}, ${figures.waiting}`, /^at least [1-9]\d*, unknown$/),
  queues({ figures, text, dangers }) {
    const { 'messages waiting': waiting, ...others } = figures;
    assert.deepEqual([others, dangers], [{ topics: 'at least 1', 'in flight': 'unknown', 'dead letters': 'unknown' }, 0]);
    assert.match(waiting, /^at least [1-9]/);
    assert.doesNotMatch(text, /No queues of BullMQ/);
    assert.match(text, /mailat least [1-9]\d*(unknown){7}/);
  },
  charts({ stats }) {
    assert(Object.keys(stats).length > 0);
    allMatch(Object.values(stats), /^unknown$|^(?!0 |0\/s).* partial$/);
  },
};

/** The checks when it reaches no leader, or no node answers. */
const NOTHING = {
  cluster({ figures, groups }) {
    assert.deepEqual([figures['locks held'], figures['messages and jobs waiting']], ['unknown', 'unknown']);
    allMatch(Object.values(figures), /^unknown$| partial$/);
    allMatch(groups.flatMap((row) => row.slice(1)), /^unknown$/);
  },
  locks({ text, dangers }) {
    assert.match(text, /Locks are unavailable|The state of the locks is unknown/);
    assert.equal(dangers, 0);
  },
  queues({ figures, text, dangers }) {
    assert.match(text, /mail(unknown){8}|The state of the queues is unknown/);
    allMatch(Object.values(figures), /^unknown$|^at least 1$/);
    assert.equal(dangers, 0);
  },
  charts: PARTIAL.charts,
};

const DATA = { complete: COMPLETE, partial: PARTIAL, nothing: NOTHING };
const BOXES = { up: 'up', 'not ready': 'impaired', unreachable: 'impaired', down: 'down', unknown: 'unknown' };

/** Checks the tiles of the Charts tab's dashboards other than the overview, and returns to the overview. */
async function expectOtherDashboards(page, situation, healthy, data) {
  const buttons = await page.getByRole('group', { name: 'Dashboard' }).getByRole('button').all();
  for (const button of buttons.slice(1)) {
    await button.click();
    await until('the dashboard to open', async () => (await button.getAttribute('aria-pressed')) === 'true');
    const board = await button.innerText();
    await expectTab(page, `${situation} ${board}`, 'charts', (shown) => {
      assert(healthy || !shown.green);
      if (data !== 'complete') {
        PARTIAL.charts(shown);
      } else if (board === 'Consensus') {
        assert.match(shown.stats['Largest replication lag'], healthy ? /^\d+$/ : /^unknown$| partial$/);
      } else if (board === 'Locks') {
        assert.equal(shown.stats.Held, String(LOCKS));
      }
    });
  }
  await buttons[0].click();
}

/**
 * Checks the status line and all tabs. `status` must match the status line, `states` has the expected state of each
 * node, and `data` is 'complete', 'partial' or 'nothing'.
 */
export async function expectTiles(page, situation, { healthy = false, status, states, data }) {
  const reports = states.map((state) => state === 'up' || state === 'not ready');
  const boxes = states.map((state) => BOXES[state]);
  const checks = {
    cluster(shown) {
      assert.deepEqual(shown.boxes, boxes);
      if (data === 'complete') {
        assert.match(shown.figures['requests per second'], reports.includes(false) ? /^[\d.]+ partial$/ : /^[\d.]+$/);
      }
      shown.nodes.forEach(([, state, ...facts], place) => {
        assert(state.startsWith(states[place]), state);
        assert.match(facts.slice(0, 4).join('|'), reports[place] ? /^\d+\.\d+\.\d+(\|[\d.]+K? \w*B){3}$/ : /^unknown(\|unknown){3}$/);
      });
    },
    locks() {},
    queues() {},
    cache({ figures, caches, text }) {
      if (!reports.includes(true)) {
        assert.match(text, /The state of the cache is unknown/);
        return;
      }
      assert.deepEqual(caches.filter(([, ratio]) => ratio === 'unknown').map(([name]) => name), nodes.filter((_, place) => !reports[place]).map(({ name }) => name));
      const { keys, 'memory on the fullest node': memory, ...others } = figures;
      assert.match(keys, data === 'complete' ? /^1$/ : /^unknown$|^at least 1$/);
      assert.match(memory, reports.includes(false) ? /B of .*B partial$/ : /B of .*B$/);
      allMatch(Object.values(others), reports.includes(false) ? /^unknown$|^at least [1-9]|% partial$/ : /^[\d.]+%?$/);
    },
    protocol(shown) {
      assert.deepEqual(shown.boxes, boxes);
      assert(healthy || !shown.text.includes('No events yet'));
    },
    charts({ text, stats, bands }) {
      assert.equal(text.includes('Healthy'), healthy);
      if (data === 'complete') {
        allMatch([stats.Requests, stats['Failed requests']], reports.includes(false) ? /^[\d.]+\/s partial$/ : /^[\d.]+\/s$/);
        assert.equal(text.includes('Some nodes are not reporting'), reports.includes(false));
      }
      assert(states.every((state) => state === 'up') || stats['Nodes not ready'] !== '0');
      assert.deepEqual(bands, nodes.map(({ name }, place) => `${name} ${{ up: 'ready', 'not ready': 'not ready', down: 'not ready' }[states[place]] ?? 'unknown'}`));
    },
  };
  for (const [tab, check] of Object.entries(checks)) {
    await expectTab(page, situation, tab, (shown) => {
      assert.match(shown.status, status);
      assert.deepEqual([shown.green, shown.title.startsWith('(!)')], [healthy, !healthy]);
      check(shown);
      DATA[data][tab]?.(shown);
    });
  }
  await expectOtherDashboards(page, situation, healthy, data);
}

/** Checks that every tab shows a healthy cluster with all its data. */
export const expectHealthy = (page) =>
  expectTiles(page, 'healthy', { healthy: true, status: /^3 of 3 nodes up, (\d+) of \1 groups have a leader, largest lag \d+Using/, states: ['up', 'up', 'up'], data: 'complete' });
