// Builds elements, and updates the page in place. Strings only ever become text nodes, never markup.

/** @typedef {Node | string | false | null | undefined} Child */
/** @typedef {Record<string, string | number | false | null | undefined>} Attributes */

const SVG_TAGS = new Set(["svg", "rect", "title"]);

/**
 * Creates an element. Attributes and children that are false or missing are left out.
 * @param {string} tag
 * @param {Attributes} attributes
 * @param {Child[]} children
 * @returns {Element}
 */
export function h(tag, attributes = {}, ...children) {
  const element = SVG_TAGS.has(tag)
    ? document.createElementNS("http://www.w3.org/2000/svg", tag)
    : document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (value !== false && value != null) element.setAttribute(name, String(value));
  }
  element.append(...toNodes(children));
  return element;
}

/**
 * @param {string} id
 * @returns {HTMLElement}
 */
export function byId(id) {
  const element = document.getElementById(id);
  if (!element) throw new Error(`index.html has no element with the id ${id}`);
  return element;
}

/**
 * Makes `children` the content of `parent`. It reuses the nodes that are there, so that the focus, selected text and
 * the scroll position survive. An element with `data-key` is reused only for the same key.
 * @param {HTMLElement} parent
 * @param {Child[]} children
 */
export function update(parent, ...children) {
  const focused = document.activeElement;
  const position = focused ? rowLinks(parent).findIndex((link) => link === focused) : -1;
  const hadFocus = parent.contains(focused);
  updateChildren(parent, toNodes(children));
  if (!hadFocus || document.activeElement === focused) return;
  // The element has moved, or it is gone and its neighbor takes over.
  const links = rowLinks(parent);
  const next = focused?.isConnected ? focused : (links[Math.min(position, links.length - 1)] ?? parent);
  if (next instanceof HTMLElement) next.focus({ preventScroll: true });
}

/**
 * Returns the links between which the arrow keys move.
 * @param {Element} parent
 * @returns {HTMLAnchorElement[]}
 */
export function rowLinks(parent) {
  return [...parent.querySelectorAll("a")].filter((link) => link.classList.contains("row-link"));
}

/**
 * @param {Child[]} children
 * @returns {Node[]}
 */
function toNodes(children) {
  return children.flatMap((child) => (child ? [typeof child === "string" ? new Text(child) : child] : []));
}

/**
 * @param {Node} node
 * @returns {string}
 */
function identity(node) {
  return `${node.nodeName} ${(node instanceof Element && node.getAttribute("data-key")) || ""}`;
}

/**
 * @param {Node} parent
 * @param {Node[]} wanted
 */
function updateChildren(parent, wanted) {
  /** @type {Map<string, ChildNode[]>} */
  const unused = new Map();
  for (const node of parent.childNodes) unused.set(identity(node), [...(unused.get(identity(node)) ?? []), node]);
  const nodes = wanted.map((node) => {
    const old = unused.get(identity(node))?.shift();
    if (old) updateNode(old, node);
    return old ?? node;
  });
  for (const node of [...unused.values()].flat()) node.remove();
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next) next = next.nextSibling;
    else parent.insertBefore(node, next);
  }
}

/**
 * @param {Node} old
 * @param {Node} wanted
 */
function updateNode(old, wanted) {
  if (old.isEqualNode(wanted)) return;
  if (!(old instanceof Element && wanted instanceof Element)) {
    old.nodeValue = wanted.nodeValue;
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!wanted.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of wanted.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  updateChildren(old, [...wanted.childNodes]);
}
