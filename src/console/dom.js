/**
 * Creates DOM elements and updates them in place. User data enters the page only as text nodes and attribute values,
 * never as markup.
 */

const SVG = 'http://www.w3.org/2000/svg';

/**
 * Creates an element in the namespace `space` ('' for HTML). Attributes that are null, undefined or false are omitted.
 * @param {string} space
 * @param {string} tag
 * @param {import('./types').Attributes | null} attributes
 * @param {import('./types').Child[]} children
 */
function make(space, tag, attributes, children) {
  const element = space ? document.createElementNS(space, tag) : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes ?? {})) {
    if (value !== null && value !== undefined && value !== false) {
      element.setAttribute(name, value === true ? '' : String(value));
    }
  }
  append(element, children);
  return element;
}

/**
 * Appends children, flattening arrays and skipping null, undefined and false.
 * @param {Element} parent
 * @param {import('./types').Child[]} children
 */
function append(parent, children) {
  for (const child of children) {
    if (Array.isArray(child)) {
      append(parent, child);
    } else if (child !== null && child !== undefined && child !== false) {
      parent.append(child instanceof Node ? child : String(child));
    }
  }
}

/**
 * Creates an HTML element, for example h('p', {class: 'hint'}, 'text', child).
 * @param {string} tag
 * @param {import('./types').Attributes | null} [attributes]
 * @param {import('./types').Child[]} children
 * @returns {HTMLElement}
 */
export function h(tag, attributes, ...children) {
  return /** @type {HTMLElement} */ (make('', tag, attributes ?? null, children));
}

/**
 * Creates an SVG element. The arguments are the same as for h().
 * @param {string} tag
 * @param {import('./types').Attributes | null} [attributes]
 * @param {import('./types').Child[]} children
 * @returns {SVGElement}
 */
export function s(tag, attributes, ...children) {
  return /** @type {SVGElement} */ (make(SVG, tag, attributes ?? null, children));
}

/** @param {Node} node */
const keyOf = (node) => (node instanceof Element ? node.getAttribute('data-key') : null);

/**
 * Returns true for the `open` attribute of a <details> element. The user controls it, so updates must not change it.
 * @param {Element} element
 * @param {string} name
 */
const isOpen = (element, name) => name === 'open' && element instanceof HTMLDetailsElement;

/**
 * Makes the attributes of `old` equal to those of `fresh`.
 * @param {Element} old
 * @param {Element} fresh
 */
function morphAttributes(old, fresh) {
  for (const { name } of [...old.attributes]) {
    if (!fresh.hasAttribute(name) && !isOpen(old, name)) {
      old.removeAttribute(name);
    }
  }
  for (const { name, value } of fresh.attributes) {
    if (old.getAttribute(name) !== value && !isOpen(old, name)) {
      old.setAttribute(name, value);
    }
  }
}

/**
 * Copies a form field's value, because a field stops following its `value` attribute once the user has edited it. The
 * focused field is left unchanged.
 * @param {Element} old
 * @param {Element} fresh
 */
function morphValue(old, fresh) {
  const isField = (old instanceof HTMLInputElement && fresh instanceof HTMLInputElement) || (old instanceof HTMLSelectElement && fresh instanceof HTMLSelectElement);
  if (isField && old !== document.activeElement && old.value !== fresh.value) {
    old.value = fresh.value;
  }
}

/**
 * Updates `old` in place to match `fresh`, so that focus, selection, open <details> and typed text survive. Children
 * are matched by `data-key` if they have one, and otherwise by position. The contents of an element with `data-keep`
 * are left unchanged.
 * @param {Node} old
 * @param {Node} fresh
 * @returns {Node} the node that is in the document afterwards
 */
export function morph(old, fresh) {
  if (old.nodeName !== fresh.nodeName) {
    /** @type {ChildNode} */ (old).replaceWith(fresh);
    return fresh;
  }
  if (old instanceof Element && fresh instanceof Element) {
    morphAttributes(old, fresh);
    if (!old.hasAttribute('data-keep')) {
      refill(old, [...fresh.childNodes]);
    }
    morphValue(old, fresh);
  } else if (old.nodeValue !== fresh.nodeValue) {
    old.nodeValue = fresh.nodeValue;
  }
  return old;
}

/**
 * Makes the children of `parent` match `wanted`, reusing the existing nodes where possible.
 * @param {Element} parent
 * @param {Node[]} wanted
 */
export function refill(parent, wanted) {
  /** @type {Map<string, Node>} */
  const keyed = new Map();
  for (const child of parent.childNodes) {
    const key = keyOf(child);
    if (key !== null) {
      keyed.set(key, child);
    }
  }
  wanted.forEach((child, place) => {
    const there = parent.childNodes[place] ?? null;
    const key = keyOf(child);
    const found = key !== null ? keyed.get(key) : there && keyOf(there) === null ? there : undefined;
    if (!found) {
      parent.insertBefore(child, there);
      return;
    }
    if (found !== there) {
      parent.insertBefore(found, there);
    }
    if (found !== child) {
      morph(found, child);
    }
  });
  while (parent.childNodes.length > wanted.length) {
    parent.lastChild?.remove();
  }
}
