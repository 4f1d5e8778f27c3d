/**
 * Dispatches button clicks to named actions. A button has the action's name in `data-do` and its arguments, as JSON, in
 * `data-arg`. One listener on the document serves all buttons, because they are redrawn every second.
 */
import { notify } from './dialogs.js';

/** @type {Map<string, (...args: unknown[]) => unknown>} */
const actions = new Map();
/** @type {() => void} */
let redraw = () => {};

const REACTION_MS = 600; // A user needs about this long to notice that the page has changed.

/** @type {{key: string | null, box: DOMRect, until: number}[]} where the changing buttons are, and recently were */
let places = [];

/**
 * Registers the handler of the action `name`.
 * @param {string} name
 * @param {(...args: unknown[]) => unknown} handler
 */
export const on = (name, handler) => actions.set(name, handler);

/**
 * Returns the attributes that make a button run the action `name` with these arguments.
 * @param {string} name
 * @param {...unknown} args
 */
export const act = (name, ...args) => ({ 'data-do': name, 'data-arg': JSON.stringify(args) });

/**
 * Returns the attributes of a button that changes the cluster. Its key keeps a redraw from giving it another target
 * while it is pressed or focused. A member `seen` of an argument only narrows the target, so it may change.
 * @type {(name: string, ...args: unknown[]) => Record<string, string>}
 */
export const change = (name, ...args) => ({ ...act(name, ...args), 'data-changes': '', 'data-key': JSON.stringify(args, (key, value) => (key === 'seen' ? undefined : value)) });

/** Records where the changing buttons are on the page. Call it after each redraw. */
export function noteButtons() {
  const now = performance.now();
  places = places.map((place) => ({ ...place, until: Math.min(place.until, now + REACTION_MS) })).filter(({ until }) => until > now);
  for (const button of document.querySelectorAll('[data-changes]:not([aria-haspopup])')) {
    const { x, y, width, height } = button.getBoundingClientRect();
    places.push({ key: button.getAttribute('data-key'), box: new DOMRect(x + scrollX, y + scrollY, width, height), until: Infinity });
  }
}

/**
 * Returns true if the button acts without asking, and another was under the pointer a moment ago.
 * @type {(event: MouseEvent, button: Element) => boolean}
 */
const hasReplacedAnother = ({ detail, pageX: x, pageY: y }, button) =>
  detail > 0 && !button.hasAttribute('aria-haspopup') &&
  places.some(({ key, box, until }) => key !== button.getAttribute('data-key') && until > performance.now() && x >= box.left && x <= box.right && y >= box.top && y <= box.bottom);

/**
 * Runs an action, waits for it to finish, and redraws the page.
 * @param {string} name
 * @param {...unknown} args
 */
export async function run(name, ...args) {
  await actions.get(name)?.(...args);
  redraw();
}

/** Redraws the page after a change that no action caused. */
export const changed = () => redraw();

/**
 * Starts dispatching clicks to actions.
 * @param {() => void} refresh redraws the page after each action
 */
export function listen(refresh) {
  redraw = refresh;
  document.addEventListener('click', (event) => {
    const element = event.target instanceof Element ? event.target.closest('button, [data-do]') : null;
    const changes = element?.hasAttribute('data-changes');
    if (event.detail > 1 && (changes || element?.closest('dialog, #recipe'))) {
      event.preventDefault(); // The second half of a double click lands on whatever the first has put there.
    } else if (element && changes && hasReplacedAnother(event, element)) {
      notify('The page changed as you clicked, so nothing was done.', true);
    } else if (element?.hasAttribute('data-do')) {
      places = changes ? places : [];
      run(element.getAttribute('data-do') ?? '', ...JSON.parse(element.getAttribute('data-arg') ?? '[]'));
    }
  });
}
