import { spawn } from "node:child_process";
import { once } from "node:events";
import { text } from "node:stream/consumers";

/**
 * Runs a module in a process of its own, where it can import the package.
 * @param {string} source
 * @param {Record<string, string>} [env]
 */
export async function runProgram(source, env) {
  const child = spawn(process.execPath, ["--input-type=module", "-e", source], {
    cwd: new URL(".", import.meta.url),
    env: { ...process.env, ...env },
    timeout: 120_000,
    killSignal: "SIGKILL",
  });
  const [stdout, stderr] = await Promise.all([text(child.stdout), text(child.stderr), once(child, "exit")]);
  return { stdout, stderr, end: child.signalCode ?? child.exitCode };
}
