/** Offers a link to a job when its ID is typed or pasted into a search field, on any tab. */
import { changed } from './actions.js';
import { h } from './dom.js';
import { views } from './event_stream.js';
import { nameOf } from './format.js';
import { Pager } from './pager.js';
import { inDatabase, readTopic, topicLink, topicOfId } from './topic_names.js';

/**
 * An ID does not name its database, and a key such as user:1:2 looks like one, so this looks for the job's topic.
 * @type {Pager<string, import('./types').Name[]>}
 */
const topics = new Pager('job-search', async (id) => {
  const names = (views.databases?.databases.map(({ db }) => db) ?? [...Array(16).keys()]).map((db) => inDatabase(db, topicOfId(id)));
  const found = await Promise.all(names.map((topic) => readTopic('/state', topic, { id }).then(() => [topic], () => [])));
  return { content: found.flat(), next: null };
});

document.addEventListener('input', ({ target }) => {
  if (target instanceof HTMLInputElement && target.id === 'search') {
    topics.close();
    if (topicOfId(target.value.trim())) {
      topics.start(target.value.trim());
    }
    changed();
  }
});

document.addEventListener('keydown', ({ key, target }) => {
  const [topic] = topics.page?.content ?? [];
  if (key === 'Enter' && topic && target instanceof HTMLInputElement && target.id === 'search') {
    location.hash = topicLink(topic, topics.positions[0]);
  }
});

addEventListener('hashchange', () => topics.close());

/** Renders a link for each database that has the topic of the ID. */
export const jobLinks = () =>
  (topics.page?.content ?? []).map((topic) => h('p', null, h('a', { href: topicLink(topic, topics.positions[0]) }, 'Open the job ', nameOf(topics.positions[0]), topic !== topicOfId(topics.positions[0]) && [' of ', nameOf(topic)])));
