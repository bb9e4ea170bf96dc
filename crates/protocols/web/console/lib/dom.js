// Draws descriptions of elements into the document. A redraw changes only what differs, so focus, selection, scroll
// positions and typed text survive it. Strings become text nodes and attribute values, never markup.

import { printable } from "./format.js";

const SVG = "http://www.w3.org/2000/svg";
const TEXT_ATTRIBUTES = new Set(["title", "aria-label"]);

/** @type {WeakMap<Node, Tag>} What each element was last drawn from. */
const drawn = new WeakMap();
/** @type {(() => void) | undefined} */
let draw;
let isScheduled = false;

/**
 * Describes an element.
 * @param {string} selector A name with optional classes, such as `td.number`.
 * @param {Record<string, unknown> | null} [props]
 * @param {Child[]} children
 * @returns {Tag}
 */
export function h(selector, props, ...children) {
  const [name, ...classes] = selector.split(".");
  const all = [...classes, props?.class].filter(Boolean).join(" ");
  return { name, props: { ...props, class: all || null }, children: flatten(children) };
}

/**
 * An absent child becomes empty text, so that its siblings keep their positions.
 * @param {Child} child
 * @returns {(Tag | string)[]}
 */
function flatten(child) {
  if (Array.isArray(child)) return child.flatMap(flatten);
  if (child === false || child === null || child === undefined) return [""];
  return [typeof child === "number" ? String(child) : child];
}

/** @param {Event} event */
function dispatch(event) {
  const listener = drawn.get(/** @type {Node} */ (event.currentTarget))?.props[`on${event.type}`];
  if (typeof listener === "function") listener(event);
  redraw();
}

/**
 * @param {Element} element
 * @param {Tag} tag
 */
function update(element, tag) {
  const before = drawn.get(element)?.props ?? {};
  drawn.set(element, tag);
  render(element, tag.children);
  for (const name of Object.keys({ ...before, ...tag.props })) {
    const value = tag.props[name];
    if (value === before[name] || name === "key") continue;
    if (name.startsWith("on")) {
      element.addEventListener(name.slice(2), dispatch);
    } else if ((name === "value" && tag.name !== "progress") || name === "checked") {
      if (Reflect.get(element, name) !== value) Reflect.set(element, name, value);
    } else if (value === false || value === null || value === undefined) {
      element.removeAttribute(name);
    } else {
      const text = value === true ? "" : String(value);
      element.setAttribute(name, TEXT_ATTRIBUTES.has(name) ? printable(text) : text);
    }
  }
}

/**
 * Gives each child an identity: its key, or else its position among the children of its kind.
 * @param {(Tag | string)[]} children
 */
function identities(children) {
  /** @type {Map<string, number>} */
  const counts = new Map();
  return children.map((child) => {
    const kind = typeof child === "string" ? "#text" : `${child.name} ${String(child.props.key ?? "")}`;
    counts.set(kind, (counts.get(kind) ?? 0) + 1);
    return `${counts.get(kind)} ${kind}`;
  });
}

/**
 * Makes the content of an element match a description.
 * @param {Element} parent
 * @param {Child} content
 */
export function render(parent, content) {
  const children = flatten(content);
  const wanted = identities(children);
  const nodes = [...parent.childNodes];
  const existing = new Map(identities(nodes.map((node) => drawn.get(node) ?? "")).map((id, at) => [id, nodes[at]]));
  const kept = new Set(wanted);
  for (const [id, node] of existing) if (!kept.has(id)) node.remove();

  let next = parent.firstChild;
  children.forEach((child, at) => {
    const node = existing.get(wanted[at]) ?? create(parent, child);
    if (node === next) next = node.nextSibling;
    else parent.insertBefore(node, next);
    if (typeof child !== "string") return update(/** @type {Element} */ (node), child);
    const text = printable(child);
    // Selected text keeps its value until it is deselected, so that it can be copied.
    if (node.nodeValue !== text && !(node.nodeValue && isSelected(node))) node.nodeValue = text;
  });
}

/** @param {Node} node */
function isSelected(node) {
  const selection = getSelection();
  return selection !== null && !selection.isCollapsed && selection.containsNode(node, true);
}

/**
 * @param {Element} parent
 * @param {Tag | string} child
 */
function create(parent, child) {
  if (typeof child === "string") return document.createTextNode("");
  const isSvg = child.name === "svg" || parent.namespaceURI === SVG;
  return isSvg ? document.createElementNS(SVG, child.name) : document.createElement(child.name);
}

/**
 * Draws the application now, and again after each event and each call of `redraw`.
 * @param {Element} root
 * @param {() => Child} view
 */
export function mount(root, view) {
  draw = () => render(root, view());
  draw();
  return draw;
}

/** Draws before the next frame, which a hidden tab does not have. */
export function redraw() {
  if (isScheduled) return;
  isScheduled = true;
  requestAnimationFrame(() => {
    isScheduled = false;
    draw?.();
  });
}

/**
 * The control whose listener is running.
 * @param {Event} event
 */
export function control(event) {
  return /** @type {HTMLInputElement} */ (event.currentTarget);
}
