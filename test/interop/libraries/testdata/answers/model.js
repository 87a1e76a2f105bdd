// The TypeScript worker's model. See answerApp.

import { existsSync } from "node:fs";
import { setTimeout as sleep } from "node:timers/promises";
import { DeadLetter } from "skeinmq";

/**
 * @param {string} question
 * @param {string} text
 * @param {AbortSignal} signal
 */
export async function* generate(question, text, signal) {
  console.log("begin", question);
  try {
    let count = text.split(" ").length - 1;
    while (count < 5 || !existsSync(`${process.env.GATES}/${question}`)) {
      await sleep(200, undefined, { signal });
      count++;
      yield `${count}🧶${process.pid} `;
    }
    if (question === "doomed") throw new DeadLetter("the model refuses");
  } finally {
    console.log("end", question);
  }
}
