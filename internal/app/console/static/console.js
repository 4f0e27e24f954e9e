// The console works without this script. It adds live updates, the theme switch and a keyboard
// shortcut.
"use strict";

/** The number of rows that the live tail of changes keeps. */
const tailRowsMax = 300;

/** How long a refresh may take, in milliseconds. It exceeds the server's request timeout. */
const fetchTimeout = 15000;

/**
 * Makes a node equal to another one. It keeps the nodes that match, so that the focus and scroll
 * positions survive a refresh.
 * @param {ChildNode} old
 * @param {ChildNode} next
 * @returns {void}
 */
function update(old, next) {
  if (old.isEqualNode(next)) return;
  if (!(old instanceof Element && next instanceof Element) || !sameRole(old, next)) {
    old.replaceWith(next);
    return;
  }
  for (const name of old.getAttributeNames()) {
    if (!next.hasAttribute(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value) old.setAttribute(name, value);
  }
  const olds = [...old.childNodes];
  const nexts = [...next.childNodes];
  nexts.forEach((child, i) => (i < olds.length ? update(olds[i], child) : old.append(child)));
  olds.slice(nexts.length).forEach((child) => child.remove());
}

/**
 * Reports whether an element can become another one. A link to another target cannot, because it
 * would keep the focus and the user would then follow a link that they did not choose.
 * @param {Element} old
 * @param {Element} next
 * @returns {boolean}
 */
function sameRole(old, next) {
  return old.tagName === next.tagName && old.getAttribute("href") === next.getAttribute("href");
}

/**
 * Adds the rows of a fetched page to the live tail.
 * @param {HTMLElement} tail
 * @param {HTMLElement} next
 * @returns {void}
 */
function extendTail(tail, next) {
  tail.dataset.next = next.dataset.next;
  tail.prepend(...next.children);
  [...tail.children].slice(tailRowsMax).forEach((row) => row.remove());
}

/**
 * Marks the page as out of date, or as current if reason is empty.
 * @param {string} reason
 * @returns {void}
 */
function markStale(reason) {
  const banner = document.getElementById("stale");
  if (!banner) return;
  const text = reason && `${reason}. The data below is stale. ${document.getElementById("updated")?.textContent ?? ""}`;
  if (banner.textContent !== text) banner.textContent = text; // A screen reader announces each change.
  banner.hidden = !reason;
  document.body.classList.toggle("stale", Boolean(reason));
}

/**
 * Fetches the page again and applies it.
 * @param {HTMLElement} live
 * @returns {Promise<void>}
 */
async function refresh(live) {
  const tail = document.getElementById("tail");
  const response = await fetch(tail?.dataset.next ?? location.href, { signal: AbortSignal.timeout(fetchTimeout) });
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const showsProblem = live.firstElementChild?.classList.contains("problem");
  if (response.redirected || (response.ok && showsProblem)) {
    location.reload(); // The login has ended, or the cluster has recovered.
    return;
  }
  const next = page.getElementById("live");
  if (!response.ok || !next) {
    if (!showsProblem) markStale(page.querySelector(".problem h2")?.textContent ?? "This node cannot serve the page");
    return;
  }
  const nextTail = page.getElementById("tail");
  if (tail && nextTail) {
    live.dataset.refresh = next.dataset.refresh;
    extendTail(tail, nextTail);
  } else {
    update(live, next);
  }
  document.getElementById("updated")?.replaceChildren(page.getElementById("updated")?.textContent ?? "");
  markStale("");
}

/**
 * Refreshes the page at the interval that the server asks for, unless the page is hidden or paused
 * or the user is selecting text.
 * @param {HTMLElement} live
 * @returns {Promise<void>}
 */
async function keepCurrent(live) {
  const pause = document.getElementById("pause");
  let paused = false;
  pause?.addEventListener("click", () => {
    paused = !paused;
    pause.setAttribute("aria-pressed", String(paused));
  });
  let delay = 1500;
  while (Number(live.dataset.refresh) > 0) {
    // The delay grows gradually, so that one slow response does not stop the updates for long.
    delay = Math.min(Number(live.dataset.refresh), 3 * delay);
    await new Promise((resolve) => setTimeout(resolve, delay));
    if (paused || document.hidden || getSelection()?.isCollapsed === false) continue;
    await refresh(live).catch(() => markStale("This node does not respond"));
  }
}

/** @returns {void} */
function switchTheme() {
  const root = document.documentElement;
  const dark = root.dataset.theme ? root.dataset.theme === "dark" : matchMedia("(prefers-color-scheme: dark)").matches;
  root.dataset.theme = dark ? "light" : "dark";
  localStorage.setItem("theme", root.dataset.theme);
}

/**
 * Moves the focus to the search field when the user presses "/".
 * @param {KeyboardEvent} event
 * @returns {void}
 */
function focusSearch(event) {
  const field = document.querySelector("[role=search] input");
  if (event.key === "/" && field instanceof HTMLElement && !(event.target instanceof HTMLInputElement)) {
    event.preventDefault();
    field.focus();
  }
}

document.addEventListener("keydown", focusSearch);
document.addEventListener("DOMContentLoaded", () => {
  document.getElementById("theme")?.addEventListener("click", switchTheme);
  const live = document.getElementById("live");
  if (live) void keepCurrent(live);
});

// This runs before the first paint. It comes last, because it throws if storage is blocked.
document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
