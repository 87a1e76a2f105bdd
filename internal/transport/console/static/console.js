// Forms, the theme switch and keyboard shortcuts. The server renders and escapes all content.
"use strict";

const DOUBLE_CLICK_MS = 500;
const root = document.documentElement;

function toggleTheme() {
  const preferred = matchMedia("(prefers-color-scheme: dark)").matches ? "dark" : "light";
  root.dataset.theme = (root.dataset.theme || preferred) === "dark" ? "light" : "dark";
  localStorage.setItem("theme", root.dataset.theme);
}

/** Shows and submits only the fields that belong to the selected mode. */
function applyMode() {
  const mode = document.querySelector("[data-mode]");
  if (!(mode instanceof HTMLSelectElement)) return;
  for (const label of document.querySelectorAll("[data-for]")) {
    const unused = !label.getAttribute("data-for")?.split(" ").includes(mode.value);
    label.toggleAttribute("hidden", unused);
    (label.querySelector("input, textarea") ?? label).toggleAttribute("disabled", unused);
    // Falling back to another option could grant what nobody chose.
    if (unused && label.matches("option:checked")) Object.assign(label.closest("select") ?? {}, { value: "" });
  }
}

/**
 * Colors the names and scalars of a JSON value, using text nodes only.
 * @param {Element} block
 */
function highlight(block) {
  const parts = (block.textContent ?? "").split(/("(?:[^"\\]|\\.)*":?|[\w.+-]+)/);
  block.replaceChildren(...parts.map((text, i) => {
    if (i % 2 === 0) return text;
    const className = text.endsWith(":") ? "json-name" : text.startsWith('"') ? "json-string" : "json-scalar";
    return Object.assign(document.createElement("span"), { className, textContent: text });
  }));
}

function highlightOpenRecords() {
  document.querySelectorAll(":is([open], .source, .job-record) pre.kind-JSON:not(:has(span))").forEach(highlight);
}

/** @param {Event} event */
function selectPage({ target }) {
  if (!(target instanceof HTMLInputElement) || target.id !== "select-all") return;
  for (const box of document.querySelectorAll("[name=selected]")) {
    if (box instanceof HTMLInputElement) box.checked = target.checked;
  }
}

let submittedAt = -Infinity;

/**
 * Drops the second click of a double click. The broker would apply it once too, but the browser would
 * abandon the first response.
 * @param {SubmitEvent} event
 */
function submitOnce(event) {
  if (event.timeStamp - submittedAt < DOUBLE_CLICK_MS) event.preventDefault();
  else submittedAt = event.timeStamp;
}

document.addEventListener("submit", submitOnce);
document.addEventListener("change", selectPage);
document.addEventListener("toggle", highlightOpenRecords, true);
document.addEventListener("change", applyMode);
window.addEventListener("pageshow", applyMode); // going back restores the form's values

document.addEventListener("keydown", (event) => {
  const search = document.querySelector("[type=search]");
  if (event.key === "/" && search instanceof HTMLElement && !document.activeElement?.matches("input, textarea")) {
    event.preventDefault();
    search.focus();
  }
});

document.addEventListener("DOMContentLoaded", () => {
  document.getElementById("theme")?.addEventListener("click", toggleTheme);
  applyMode();
  highlightOpenRecords();
  // A review or an error is the response to a POST. This makes Back and reload request the page instead.
  if (document.querySelector("#error, form[method=post]")) history.replaceState(null, "");
});

root.dataset.theme = localStorage.getItem("theme") ?? "";
