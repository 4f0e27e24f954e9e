// The console works without this script. It adds live updates, the theme switch and a keyboard
// shortcut.
"use strict";

/** The number of rows that the live tail of changes keeps. */
const tailRowsMax = 201; // a page of changes and the notice of a gap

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
 * Puts the start of the live tail into the address, so that going back to the page restores its rows.
 * @returns {void}
 */
function rememberTail() {
  const oldest = [...document.querySelectorAll("#tail [data-from]")].at(-1);
  if (oldest) history.replaceState(null, "", oldest.getAttribute("data-from"));
}

/**
 * Marks the page as out of date, or as current if reason is empty.
 * @param {string} reason
 * @param {boolean} [failed] whether to say where to look instead
 * @returns {void}
 */
function markStale(reason, failed = false) {
  const banner = document.getElementById("stale");
  const line = banner?.firstElementChild;
  if (!banner || !line) return;
  const text = reason && `${reason}. The data on this page is stale. ${document.getElementById("updated")?.textContent ?? ""}`;
  if (line.textContent !== text) line.textContent = text; // A screen reader announces each change.
  banner.hidden = !reason;
  document.getElementById("other-nodes")?.toggleAttribute("hidden", !failed);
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
  const next = page.getElementById("live");
  const showsProblem = live.querySelector(":scope > .problem") !== null;
  const refused = next !== null && !response.ok && response.status < 500;
  const recovered = response.ok && showsProblem;
  const loginChanged = response.ok && !page.querySelector(".account")?.isEqualNode(document.querySelector(".account"));
  if (refused || recovered || loginChanged) {
    location.reload();
    return;
  }
  if (!response.ok || !next) {
    if (!showsProblem) markStale(page.querySelector(".problem h2")?.textContent ?? "This node cannot serve the page", true);
    return;
  }
  const nextTail = page.getElementById("tail");
  if (tail && nextTail) {
    live.dataset.refresh = next.dataset.refresh;
    extendTail(tail, nextTail);
  } else {
    update(live, next);
  }
  for (const id of ["updated", "other-nodes"]) {
    document.getElementById(id)?.replaceChildren(...(page.getElementById(id)?.childNodes ?? []));
  }
  markStale("");
}

/**
 * Returns why the page must not be refreshed now, or "".
 * @returns {string}
 */
function pauseReason() {
  if (document.hidden || document.querySelector("#pause[aria-pressed=true]")) return "Updates are paused";
  return getSelection()?.isCollapsed === false ? "Updates are paused while text is selected" : "";
}

/** @type {(milliseconds: number) => Promise<void>} */
const sleep = (milliseconds) => new Promise((resolve) => setTimeout(resolve, milliseconds));

/**
 * Refreshes the page at the interval that the server asks for.
 * @param {HTMLElement} live
 * @returns {Promise<void>}
 */
async function keepCurrent(live) {
  const pause = document.getElementById("pause");
  pause?.addEventListener("click", () => pause.setAttribute("aria-pressed", String(pause.ariaPressed !== "true")));
  let delay = 1500;
  while (Number(live.dataset.refresh) > 0) {
    // The delay grows gradually, so that one slow response does not stop the updates for long.
    delay = Math.min(Number(live.dataset.refresh), 3 * delay);
    await sleep(delay);
    while (pauseReason()) {
      markStale(pauseReason());
      await sleep(200);
    }
    // The request can outlast many intervals, so the page is marked when the third update is due.
    const overdue = setTimeout(() => markStale("This node has not responded yet", true), 2 * delay);
    await refresh(live).catch(() => markStale("This node does not respond", true));
    clearTimeout(overdue);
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
document.addEventListener("click", rememberTail);
document.addEventListener("DOMContentLoaded", () => {
  document.getElementById("theme")?.addEventListener("click", switchTheme);
  const live = document.getElementById("live");
  if (live) void keepCurrent(live);
});

// This runs before the first paint. It comes last, because it throws if storage is blocked.
document.documentElement.dataset.theme = localStorage.getItem("theme") ?? "";
