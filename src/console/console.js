/**
 * The console's entry point. The page is driven by one event stream, and each tab is a function from the latest views
 * (the JSON documents that the node sends) to DOM elements.
 */
import { listen } from './actions.js';
import { cache } from './cache.js';
import { charts } from './charts.js';
import { cluster } from './cluster.js';
import { h, refill } from './dom.js';
import { remember } from './history.js';
import { addShortcuts, listenToKeys } from './keys.js';
import { begin, link, onChange, views } from './live.js';
import { locks, noteDeadlock } from './locks.js';
import { queues } from './queues.js';
import { takeEvents } from './reel.js';
import './scenes.js';
import { forgetSearch, listenToSearch } from './search.js';
import { liftOff } from './stage.js';
import { status } from './status.js';
import { listenToArrows, openTab, TABS, tabs } from './tabs.js';
import { theatre } from './theatre.js';
import './theme.js';
import { listenToTryIt, openTryIt, tryIt } from './try_it.js';

/**
 * The function that renders each tab.
 * @type {Record<import('./tabs.js').Tab, (now: import('./types').Views, width: number) => Node[]>}
 */
const SHOWS = { cluster, locks, queues, cache, protocol: theatre, charts };

/** @param {string} id */
const place = (id) => /** @type {HTMLElement} */ (document.getElementById(id));

const NARROWEST = 280; // minimum drawing width; a window can briefly report none while it is resized

const NEWS_MS = 150;

let asked = false;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let soon;

/** Schedules a redraw. The browser runs it at most once per frame, and not at all while the page is hidden. */
function refresh() {
  if (!asked) {
    asked = true;
    requestAnimationFrame(() => {
      asked = false;
      draw();
    });
  }
}

/** Schedules a redraw for new data from the node, at most every NEWS_MS: a busy cluster sends updates constantly. */
function refreshSoon() {
  soon ??= setTimeout(() => {
    soon = undefined;
    refresh();
  }, NEWS_MS);
}

/** Redraws the status line, the tab bar and the open tab. */
function draw() {
  const tab = openTab();
  const panel = place('panel');
  refill(place('status'), status());
  refill(place('tabs'), tabs({ locks: views.locks?.waiting, queues: views.queues?.topics.reduce((all, { groups }) => all + groups.reduce((sum, { dead }) => sum + dead, 0), 0) }));
  panel.setAttribute('aria-labelledby', `tab-${tab}`);
  document.body.classList.toggle('stale', link.now === 'stale');
  document.title = `${views.cluster?.ok === false ? '(!) ' : ''}${TABS[tab]} - Synaxis`;
  if (panel.dataset.tab !== tab) {
    panel.replaceChildren();
    panel.dataset.tab = tab;
    forgetSearch();
    const button = place(`tab-${tab}`);
    button.scrollIntoView({ block: 'nearest', inline: 'nearest' });
    if (document.activeElement?.matches('[role=tab]')) {
      button.focus();
    }
  }
  refill(panel, [h('h2', { class: 'unseen' }, TABS[tab]), ...SHOWS[tab](views, Math.max(NARROWEST, panel.clientWidth))]);
  liftOff(panel);
}

onChange((view) => {
  if (view === 'metrics' && views.metrics) {
    remember(views.metrics);
  } else if (view === 'protocol' && views.protocol) {
    views.protocol.events.filter(({ what }) => what === 'deadlock').forEach(noteDeadlock);
    takeEvents(views.protocol);
  } else if (view === 'cluster' && !place('try').hidden && !place('try').contains(document.activeElement)) {
    tryIt();
  }
  refreshSoon();
});

listen(refresh);
listenToTryIt(refresh);
listenToSearch(refresh);
listenToArrows(place('tabs'));
listenToKeys(openTab);
addShortcuts(Object.entries(TABS).map(([name, title], number) => ({ keys: [String(number + 1)], text: title, run: () => (location.hash = name) })));
addEventListener('hashchange', refresh);
addEventListener('resize', refresh);
place('console').hidden = false;
if (location.hash === '#try') {
  openTryIt(true); // another node's console links here to open the try-it box
}
draw();
begin();
