/**
 * Dispatches button clicks to named actions. A button has the action's name in `data-do` and its arguments, as JSON, in
 * `data-arg`. One listener on the document serves all buttons, because they are redrawn every second.
 */

/** @type {Map<string, (...args: unknown[]) => unknown>} */
const actions = new Map();
/** @type {() => void} */
let redraw = () => {};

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
    const element = event.target instanceof Element ? event.target.closest('[data-do]') : null;
    if (element) {
      run(element.getAttribute('data-do') ?? '', ...JSON.parse(element.getAttribute('data-arg') ?? '[]'));
    }
  });
}
