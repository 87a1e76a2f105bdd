// Live updates, the live tail and searches. The server renders and escapes all content.
"use strict";

const MAX_TAIL_ROWS = 1000;
const REQUEST_TIMEOUT_MS = 25_000;
let paused = false;

/**
 * Updates a node in place, so that focus, selection and scroll positions survive.
 * @param {ChildNode} node
 * @param {ChildNode} fresh
 */
function patch(node, fresh) {
  if (node.isEqualNode(fresh)) return;
  if (node.childNodes.length !== fresh.childNodes.length || !node.cloneNode().isEqualNode(fresh.cloneNode())) {
    node.replaceWith(fresh);
    return;
  }
  [...fresh.childNodes].forEach((child, i) => patch(node.childNodes[i], child));
}

/**
 * Loads a page, and throws its error if it lacks the element with the given id.
 * @param {string} url
 * @param {string} id
 * @param {AbortSignal[]} signals
 */
async function load(url, id, ...signals) {
  const response = await fetch(url, { signal: AbortSignal.any([AbortSignal.timeout(REQUEST_TIMEOUT_MS), ...signals]) }).catch(() => {
    throw new Error("The broker does not respond.");
  });
  if (response.redirected) location.reload(); // the session has ended
  const page = new DOMParser().parseFromString(await response.text(), "text/html");
  const element = page.getElementById(id);
  if (!element) throw new Error(page.getElementById("error")?.textContent ?? `status ${response.status}`);
  return element;
}

/** @param {unknown} error */
const messageOf = (error) => (error instanceof Error ? error.message : error);

/**
 * Updates an element from a loaded page, if both pages have it.
 * @param {Document} page
 * @param {string} id
 */
function patchFrom(page, id) {
  const [old, replacement] = [document.getElementById(id), page.getElementById(id)];
  if (old && replacement) patch(old, replacement);
}

/**
 * Updates the heading and the live region of a page's main element.
 * @param {Element} main
 * @param {Element} fresh is another main element, which this takes apart
 */
function patchMain(main, fresh) {
  const headingOf = (/** @type {Element} */ root) => root.querySelector("#heading")?.textContent;
  if (headingOf(main) !== headingOf(fresh)) main.querySelector("#outcome")?.remove(); // it is out of date
  for (const selector of ["#heading", "#live"]) {
    const [old, replacement] = [main.querySelector(selector), fresh.querySelector(selector)];
    if (old && replacement) patch(old, replacement);
  }
}

/** @param {Element} main */
const rowsOf = (main) => [...main.querySelectorAll("#live :is(tr, li):has(a, button)")];

/**
 * Identifies a row by its name, its first link and the object that its form changes.
 * @param {Element} row
 */
function keyOf(row) {
  const fields = [...row.querySelectorAll("[type=hidden]:not([name=form-id])")].map((field) => field.getAttribute("value"));
  return JSON.stringify([row.querySelector("td")?.firstChild?.textContent, row.querySelector("a")?.getAttribute("href"), fields]);
}

/**
 * Reports whether an update would move or rewrite a row that has the pointer or the focus. It tries the
 * update on a copy, which the browser lays out but never paints.
 * @param {Element} main
 * @param {Element} fresh
 */
function disturbsUser(main, fresh) {
  const rows = rowsOf(main);
  const inUse = rows.filter((row) => row.matches(":hover, :focus-within"));
  if (inUse.length === 0) return false;

  const copyOf = (/** @type {Element} */ root) => document.importNode(root, true);
  const topOf = (/** @type {Element} */ row, /** @type {Element} */ root) => row.getBoundingClientRect().top - root.getBoundingClientRect().top;
  const trial = copyOf(main);
  const copies = rowsOf(trial);
  patchMain(trial, copyOf(fresh));
  main.after(trial);
  const stays = inUse.every((row) => {
    // A row that is replaced by an equal one loses the focus, and what was typed.
    const candidates = row.matches(":focus-within") ? [copies[rows.indexOf(row)]] : rowsOf(trial);
    return candidates.some((copy) => copy.isConnected && keyOf(copy) === keyOf(row) && Math.abs(topOf(copy, trial) - topOf(row, main)) < 1);
  });
  trial.remove();
  return !stays;
}

/**
 * Reloads the live region. A region with a cursor in data-next is a tail, which gains rows instead.
 * Returns false if it has held back the update.
 * @param {HTMLElement} live
 */
async function refresh(live) {
  const fresh = await load(live.dataset.next ?? location.href, "live");
  patchFrom(fresh.ownerDocument, "quorum");
  if (!live.dataset.next) {
    const [main, freshMain] = [live.closest("main"), fresh.closest("main")];
    if (!main || !freshMain || disturbsUser(main, freshMain)) return false;
    patchMain(main, freshMain);
    return true;
  }
  patchFrom(fresh.ownerDocument, "omissions");
  live.dataset.seconds = fresh.dataset.seconds; // 0 while the tail catches up
  live.dataset.next = fresh.dataset.next;
  live.prepend(...fresh.children);
  [...live.children].slice(MAX_TAIL_ROWS).forEach((row) => row.remove());
  return true;
}

/** @param {HTMLElement} warning */
async function keepLive(warning) {
  let elapsed = 0;
  for (let live; (live = document.getElementById("live")); ) {
    const delay = Math.max(1000 * Number(live.dataset.seconds), 4 * elapsed); // back off from a busy broker
    await new Promise((resolve) => setTimeout(resolve, delay));
    if (paused || document.hidden) continue;
    const started = performance.now();
    try {
      const isCurrent = await refresh(live);
      warning.textContent = "This page is out of date. It updates when the pointer and the focus have left the row.";
      warning.hidden = isCurrent;
    } catch (error) {
      warning.textContent = `This page is out of date and keeps retrying. ${messageOf(error)}`;
      warning.hidden = false;
    }
    elapsed = performance.now() - started;
  }
}

/**
 * Runs the steps of a search until the server sets no further one. Stopping aborts the request, and
 * with it the broker's reads. The link to continue always has the cursor of the last complete step.
 * @param {HTMLElement} warning
 */
async function runSearch(warning) {
  const stop = new AbortController();
  document.addEventListener("click", ({ target }) => target === document.getElementById("stop") && stop.abort());
  try {
    for (let step; (step = document.getElementById("progress")?.dataset.step); ) {
      const fresh = await load(step, "progress", stop.signal);
      const page = fresh.ownerDocument;
      document.querySelector(".records")?.append(...page.querySelectorAll(".records > *"));
      // An attribute that differs would make patch replace the button under the pointer.
      if (fresh.dataset.step) document.getElementById("progress")?.setAttribute("data-step", fresh.dataset.step);
      for (const id of ["progress", "no-rows", "continue", "omissions"]) patchFrom(page, id);
    }
  } catch (error) {
    document.getElementById("progress")?.removeAttribute("data-step");
    document.getElementById("stop")?.remove();
    document.querySelector("#progress strong")?.replaceChildren("Search stopped.");
    warning.textContent = `The search failed. ${messageOf(error)}`;
    warning.hidden = stop.signal.aborted;
  }
}

document.addEventListener("DOMContentLoaded", () => {
  document.getElementById("pause")?.addEventListener("click", function () {
    paused = !paused;
    this.textContent = paused ? "Resume" : "Pause";
  });
  const warning = document.getElementById("stale");
  if (!warning) return;
  keepLive(warning);
  runSearch(warning);
});
