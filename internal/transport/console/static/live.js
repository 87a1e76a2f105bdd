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
 * Reloads the live region. A region with a cursor in data-next is a tail, which gains rows instead.
 * @param {HTMLElement} live
 */
async function refresh(live) {
  const fresh = await load(live.dataset.next ?? location.href, "live");
  patchFrom(fresh.ownerDocument, "quorum");
  if (!live.dataset.next) {
    const headingOf = (/** @type {Document} */ page) => page.getElementById("heading")?.textContent;
    if (headingOf(document) !== headingOf(fresh.ownerDocument)) document.getElementById("outcome")?.remove(); // it is out of date
    patchFrom(fresh.ownerDocument, "heading");
    patch(live, fresh);
    return;
  }
  patchFrom(fresh.ownerDocument, "omissions");
  live.dataset.seconds = fresh.dataset.seconds; // 0 while the tail catches up
  live.dataset.next = fresh.dataset.next;
  live.prepend(...fresh.children);
  [...live.children].slice(MAX_TAIL_ROWS).forEach((row) => row.remove());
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
      await refresh(live);
      warning.hidden = true;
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
