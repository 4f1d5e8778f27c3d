/** The Browser tab: searches the keys of a database, and shows the value of the selected key page by page. */
import { act, changed, on } from './actions.js';
import { h } from './dom.js';
import { bytes, count, figure } from './format.js';
import { KEY_TYPES } from './key_pages.js';
import { readEach, readFacts, readOne, scanPage, ttlText, TYPE_NAMES, unknownText } from './key_reads.js';
import { emptyNote, fields, form, isClusterInDoubt, menuField, Pager, ReadError, table, textField, whileDisconnected } from './pager.js';
import { asArgument, shortValue, valueCell, valueOf } from './values.js';

/** @typedef {import('./values.js').Stored} Stored */
/** @typedef {import('./key_reads.js').KeyFacts} KeyFacts */
/** @typedef {{db: number, pattern: string, type: string, scan: import('./key_reads.js').Scan<Stored>}} ListPosition */
/** @typedef {{db: number, key: Stored, filter: string, type?: string, from: unknown}} ValuePosition */

const DATABASES = Array.from({ length: 16 }, (_, db) => db);
const COUNTS_MS = 10000;

Object.assign(fields, { db: '0', type: '' });

/** The search that is under way: about how many keys it has examined, and whether the user has stopped it. */
let search = { examined: 0, stopped: false };

/** @param {unknown} result */
const isForbidden = (result) => result instanceof ReadError && result.code === 'NOPERM';

/** The number of keys in each database, or null where it is unknown. */
const sizes = new Pager('sizes', async () => {
  const results = await readEach(0, DATABASES.flatMap((db) => (db === 0 ? [['DBSIZE']] : [['SELECT', db], ['DBSIZE']])));
  const forbidden = results.some(isForbidden);
  const counts = DATABASES.map((db) => ((db === 0 || results[2 * db - 1] === 'OK') && typeof results[2 * db] === 'number' ? Number(results[2 * db]) : null));
  const first = counts.findIndex((keys) => keys !== null);
  if (isForbidden(results[0]) && first > 0 && fields.db === '0') {
    fields.db = String(first); // The user may not use database 0.
    queueMicrotask(startSearch);
  }
  return { content: { counts, forbidden }, next: null };
});

/**
 * Finds the next page of keys. A pattern without wildcards is a key's name, which needs no scan.
 * @param {ListPosition} position
 * @param {() => boolean} isWanted
 */
async function findKeys({ db, pattern, type, scan }, isWanted) {
  if (pattern && !/[*?[\\]/.test(pattern)) {
    const found = await readOne(db, ['TYPE', asArgument(pattern)]);
    return { items: found !== 'none' && (!type || type === found) ? [pattern] : [], next: null };
  }
  const progress = (search = { examined: 0, stopped: false });
  const options = [...(pattern ? ['MATCH', asArgument(pattern)] : []), ...(type ? ['TYPE', type] : [])];
  /** @type {(cursor: string, most: number) => Promise<[string, Stored[]]>} */
  const step = async (cursor, most) => {
    const reply = /** @type {[string, Stored[]]} */ (await readOne(db, ['SCAN', cursor, 'COUNT', most, ...options]));
    progress.examined += most;
    changed();
    return reply;
  };
  return scanPage(scan, step, () => isWanted() && !progress.stopped);
}

/** @type {Pager<ListPosition, (KeyFacts & {key: Stored, name: import('./values.js').Value})[]>} */
const list = new Pager('keys', async (position, isWanted) => {
  const { items, next } = await findKeys(position, isWanted);
  const facts = await readFacts(position.db, items);
  const rows = items.map((key, at) => ({ key, name: valueOf(key), ...facts[at] })).sort((a, b) => a.name.text.localeCompare(b.name.text, 'en', { numeric: true }));
  return { content: rows, next: next && { ...position, scan: next } };
});

/** @type {Pager<ValuePosition, {facts: KeyFacts, length: number, render: import('./key_pages.js').ValuePage['render']} | null>} */
const value = new Pager('value', async (position, isWanted) => {
  const { db, key, filter } = position;
  const [facts] = await readFacts(db, [key]);
  if (facts.type instanceof Error) {
    throw facts.type;
  }
  const kind = KEY_TYPES[facts.type];
  if (!kind) {
    return { content: null, next: null };
  }
  if (position.type && position.type !== facts.type) {
    throw new ReadError({ ok: false, status: 0, body: { code: 'WRONGTYPE', error: 'the key has changed its type: select it again' } });
  }
  const length = Number(await readOne(db, [kind.length, asArgument(key)]));
  const { render, next } = await kind.read({ db, key, length, filter, from: position.from, goOn: isWanted });
  return { content: { facts, length, render }, next: next === null ? null : { ...position, type: facts.type, from: next } };
});

/** The type of the selected key, which stays known while another page of its value is read or has failed. */
let selectedType = '';

function startSearch() {
  const db = Number(fields.db);
  if (value.positions[0]?.db !== db) {
    value.close();
  }
  sizes.start(null);
  return list.start({ db, pattern: fields.pattern ?? '', type: fields.type, scan: { cursor: '0', found: [] } });
}

on('search-keys', startSearch);
on('stop-search', () => (search.stopped = true));
on('filter-value', () => value.start({ ...value.positions[0], filter: fields.filter ?? '', type: selectedType }));
on('select-key', async (key) => {
  fields.filter = selectedType = '';
  await value.start({ db: list.positions[0].db, key: /** @type {Stored} */ (key), filter: '', from: null });
  requestAnimationFrame(() => document.getElementById('key-name')?.scrollIntoView({ block: 'nearest' }));
});

/** @param {KeyFacts} facts */
const typeText = ({ type }) => (typeof type === 'string' ? (TYPE_NAMES[type] ?? 'deleted') : unknownText(type));

/** @param {KeyFacts} facts */
const memoryText = ({ memory }) => (typeof memory === 'number' ? bytes(memory) : memory === null ? 'deleted' : unknownText(memory));

function searchForm() {
  const known = isClusterInDoubt() ? undefined : sizes.page?.content.counts;
  const databases = DATABASES.map((db) => /** @type {[string, string]} */ ([String(db), typeof known?.[db] === 'number' ? `${db} (${count(known[db])})` : `${db} (?)`]));
  return form(
    'search-keys',
    'Search',
    menuField('db', 'Database', databases),
    menuField('type', 'Type', [['', 'any'], ...Object.entries(TYPE_NAMES)]),
    textField('pattern', 'Key or pattern', { id: 'search', placeholder: 'user:*' }),
  );
}

function keyList() {
  const { db, pattern, type } = list.positions[0];
  const selected = JSON.stringify(value.positions[0]?.key);
  const nothing = list.page?.next ? 'Nothing was found so far. Next continues the search.' : list.positions.length > 1 ? 'There are no further keys.' : pattern || type ? 'No keys match.' : `Database ${db} has no keys.`;
  return h(
    'section',
    { class: 'keys', 'aria-label': 'Key list' },
    list.buttons('keys'),
    list.body('the keys', (rows) =>
      rows.length === 0
        ? emptyNote(nothing)
        : table(
            'Keys',
            ['Key', 'Type', 'TTL', 'Size'],
            rows.map((row) => [
              h('button', { type: 'button', class: 'select', 'aria-current': JSON.stringify(row.key) === selected && 'true', ...act('select-key', row.key) }, shortValue(row.name)),
              h('span', { class: 'tag' }, typeText(row)),
              ttlText(row.ttl),
              memoryText(row),
            ]),
          ),
    ),
    list.loading && search.examined > 1000 && h('p', { class: 'pager' }, h('button', { type: 'button', class: 'small', ...act('stop-search') }, 'Stop'), h('small', null, `About ${count(search.examined)} keys were searched.`)),
  );
}

function selectedKey() {
  const [position] = value.positions;
  if (!position) {
    return h('p', { class: 'hint' }, list.page?.content.length ? 'Select a key to see its value.' : '');
  }
  const content = value.page?.content;
  selectedType = content ? String(content.facts.type) : selectedType;
  const kind = KEY_TYPES[selectedType];
  const nothing = value.positions.length > 1 ? 'There are no more elements.' : position.filter ? 'Nothing matches.' : 'The value is empty.';
  return h(
    'section',
    { class: 'card selected', 'aria-label': 'Selected key', 'data-key': JSON.stringify(position.key) },
    h('div', { id: 'key-name' }, valueCell(valueOf(position.key))),
    content && h('dl', { class: 'figures', 'data-key': 'facts' }, figure('type', typeText(content.facts)), figure(kind.unit, content.length), figure('TTL', ttlText(content.facts.ttl)), figure('size', memoryText(content.facts))),
    kind && form('filter-value', 'Show', textField('filter', ...kind.filter)),
    value.buttons('elements'),
    value.body('the value', (page) => (page === null ? emptyNote('The key was deleted or has expired.') : (page.render?.() ?? emptyNote(nothing)))),
  );
}

/** Renders the Browser tab, and reads its data when it is first shown. */
export function browser() {
  const waiting = whileDisconnected('the keys');
  if (waiting) {
    return waiting;
  }
  if (list.positions.length === 0) {
    startSearch();
  }
  // An empty list is read again from time to time, so that it does not go on claiming that there are no keys.
  const isEmpty = list.page?.content.length === 0 && !list.page.next && !list.positions[0].pattern && !list.positions[0].type;
  list.keepFresh(isEmpty ? COUNTS_MS : Infinity);
  value.keepFresh();
  sizes.keepFresh(sizes.page?.content.forbidden ? Infinity : COUNTS_MS); // Every refusal is written to the ACL LOG.
  return [searchForm(), h('div', { class: 'split browse' }, keyList(), selectedKey())];
}
