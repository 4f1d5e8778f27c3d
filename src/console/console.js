/**
 * The console's entry point. The page is driven by one event stream, and each tab is a function from the latest views
 * (the JSON documents that the node sends) to DOM elements.
 */
import { listen, noteButtons } from './actions.js';
import { browser } from './key_browser.js';
import { messagePeek } from './message_peek.js';
import { connections } from './connections.js';
import { cache } from './cache.js';
import { charts } from './charts.js';
import { cluster } from './cluster.js';
import { h, refill } from './dom.js';
import { remember } from './chart_history.js';
import { addShortcuts, listenToKeys } from './shortcuts.js';
import { begin, link, onChange, views } from './event_stream.js';
import { isHealthy } from './health.js';
import { jobLinks } from './job_search.js';
import { locks, noteDeadlock } from './locks.js';
import { hasPassword } from './request.js';
import { queues } from './queues.js';
import { receiveEvents } from './event_player.js';
import './demos.js';
import { forgetSearch, listenToSearch } from './search.js';
import { attachMessageLayer } from './protocol_diagram.js';
import { status } from './status.js';
import { listenToArrows, openTab, TABS, tabs } from './tabs.js';
import { protocol } from './protocol.js';
import './theme.js';
import { listenToTryIt, openTryIt, tryIt } from './try_it.js';

/**
 * The function that renders each tab.
 * @type {Record<import('./tabs.js').Tab, (now: import('./types').Views, width: number) => Node[]>}
 */
const RENDERERS = { cluster, locks, queues, cache, protocol, charts, browser, messages: messagePeek, connections };

/** @param {string} id */
const byId = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

const NARROWEST = 280; // minimum drawing width; a window can briefly report none while it is resized

const UPDATE_MS = 150;

let frameRequested = false;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let soon;

/** Schedules a redraw. The browser runs it at most once per frame, and not at all while the page is hidden. */
function refresh() {
  if (!frameRequested) {
    frameRequested = true;
    requestAnimationFrame(() => {
      frameRequested = false;
      draw();
    });
  }
}

/** Schedules a redraw for new data from the node, at most every UPDATE_MS: a busy cluster sends updates constantly. */
function refreshSoon() {
  soon ??= setTimeout(() => {
    soon = undefined;
    refresh();
  }, UPDATE_MS);
}

/** Returns the tabs' badges: the numbers of lock waiters and of dead letters, or '?' where they are not known. */
function badges() {
  const dead = views.queues?.topics.flatMap(({ groups }) => groups).reduce((sum, group) => sum + group.dead, 0);
  const stale = link.now === 'stale';
  return { locks: stale || views.locks?.unseen ? '?' : views.locks?.waiting, queues: stale || views.queues?.unseen ? '?' : dead };
}

/** Redraws the status line, the tab bar and the open tab. */
function draw() {
  const tab = openTab();
  const panel = byId('panel');
  refill(byId('status'), status());
  refill(byId('tabs'), tabs(badges()));
  panel.setAttribute('aria-labelledby', `tab-${tab}`);
  byId('log-out').hidden = !hasPassword();
  document.title = `${link.now === 'stale' || (views.cluster && !isHealthy()) ? '(!) ' : ''}${TABS[tab]} - Synaxis`;
  if (panel.dataset.tab !== tab) {
    panel.replaceChildren();
    panel.dataset.tab = tab;
    forgetSearch();
    const button = byId(`tab-${tab}`);
    button.scrollIntoView({ block: 'nearest', inline: 'nearest' });
    if (document.activeElement?.matches('[role=tab]')) {
      button.focus();
    }
  }
  refill(panel, [h('h2', { class: 'unseen' }, TABS[tab]), ...RENDERERS[tab](views, Math.max(NARROWEST, panel.clientWidth))]);
  refill(byId('found'), jobLinks());
  attachMessageLayer(panel);
  noteButtons();
}

onChange((view) => {
  if (view === 'metrics' && views.metrics) {
    remember(views.metrics);
  } else if (view === 'protocol' && views.protocol) {
    views.protocol.events.filter(({ what }) => what === 'deadlock').forEach(noteDeadlock);
    receiveEvents(views.protocol);
  } else if (view === 'cluster' && !byId('try').hidden && !byId('try').contains(document.activeElement)) {
    tryIt();
  }
  refreshSoon();
});

listen(refresh);
listenToTryIt(refresh);
listenToSearch(refresh);
listenToArrows(byId('tabs'));
listenToKeys(openTab);
addShortcuts(Object.entries(TABS).map(([name, title], number) => ({ keys: [String(number + 1)], text: title, run: () => (location.hash = name) })));
addEventListener('hashchange', refresh);
addEventListener('resize', refresh);
byId('console').hidden = false;
if (location.hash === '#try') {
  openTryIt(true); // another node's console links here to open the try-it box
}
draw();
begin();
