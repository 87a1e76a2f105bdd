// A page's own code. It prints the number of words that it shows, and at the job's end its text.

import assert from "node:assert/strict";

export const jobId = String(process.env.JOB_ID);
let shown = "";
setInterval(() => {}, 3600_000); // a page stays open after its script has ended

export async function fetchToken() {
  const response = await fetch(`${process.env.BACKEND}/${jobId}`, { method: "POST" });
  if (!response.ok) throw new Error(`no feed token: ${response.status}`);
  return response.text();
}

/**
 * @param {string} text
 * @param {string | undefined} end
 */
export function show(text, end) {
  if (end) {
    assert.equal(text, shown, "the result differs from the streamed text");
    console.log(`end ${end}: ${text}.`);
    return;
  }
  assert.ok(text.startsWith(shown), "shown text has changed");
  shown = text;
  console.log("words", text.split(" ").length - 1);
}
