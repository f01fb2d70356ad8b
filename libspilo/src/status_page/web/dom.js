// @ts-check
// Builds and updates elements. Strings only ever become text nodes or values of attributes, never markup.

/** @typedef {Node | string | false | undefined} Child */

/**
 * @param {string} name A tag with its classes, such as "p.quiet".
 * @param {Child[]} children
 */
export function html(name, ...children) {
  const [tag, ...classes] = name.split('.');
  const element = document.createElement(tag);
  if (classes.length > 0) element.className = classes.join(' ');
  for (const child of children) if (child) element.append(child);
  return element;
}

/**
 * @param {string} tag
 * @param {Record<string, string | number>} attributes
 * @param {(Node | string)[]} children
 */
export function svg(tag, attributes, ...children) {
  const element = document.createElementNS('http://www.w3.org/2000/svg', tag);
  for (const [name, value] of Object.entries(attributes)) element.setAttribute(name, String(value));
  element.append(...children);
  return element;
}

/**
 * The agents write commands between backticks.
 * @param {string} text
 */
export function withCommands(text) {
  return text.split(/`([^`]+)`/).map((part, i) => (i % 2 === 1 ? html('code', part) : part));
}

/** Each level has its own shape, so that it does not depend on its colour. */
const shapes = {
  ok: ['M12 1a11 11 0 1 0 0 22a11 11 0 0 0 0-22z', 'M7 12.5l3.5 3.5l6.5-7.5'],
  note: ['M5 2h14a3 3 0 0 1 3 3v14a3 3 0 0 1-3 3H5a3 3 0 0 1-3-3V5a3 3 0 0 1 3-3z', 'M12 7v.1M12 11.5v6'],
  warning: ['M12 1l12 21.5H0z', 'M12 9v5.5M12 18.5v.1'],
  critical: ['M7.5 1h9L23 7.5v9L16.5 23h-9L1 16.5v-9z', 'M8 8l8 8M16 8l-8 8'],
};

/** @param {import('./overview').Level} level */
export function icon(level) {
  const [outline, mark] = shapes[level];
  const attributes = {class: `icon ${level}`, viewBox: '0 0 24 24', role: 'img', 'aria-label': level};
  return svg('svg', attributes, svg('path', {d: outline}), svg('path', {class: 'mark', d: mark}));
}

/**
 * Changes only the nodes that differ, so that a selected command stays selected.
 * @param {Node} parent
 * @param {Node[]} children
 */
function updateChildren(parent, children) {
  children.forEach((next, i) => {
    const shown = parent.childNodes[i];
    if (!shown) parent.appendChild(next);
    else if (shown instanceof Element && next instanceof Element && shown.tagName === next.tagName) {
      for (const name of shown.getAttributeNames()) if (!next.hasAttribute(name)) shown.removeAttribute(name);
      for (const {name, value} of next.attributes) if (shown.getAttribute(name) !== value) shown.setAttribute(name, value);
      updateChildren(shown, [...next.childNodes]);
    } else if (!shown.isEqualNode(next)) shown.replaceWith(next);
  });
  while (parent.childNodes.length > children.length) parent.lastChild?.remove();
}

/**
 * Makes `children` the content of the element with this id.
 * @param {string} id
 * @param {Child[]} children
 */
export function show(id, ...children) {
  const element = document.getElementById(id);
  if (element) updateChildren(element, [...html('div', ...children).childNodes]);
}
