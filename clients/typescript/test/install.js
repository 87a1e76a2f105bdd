// Installs the package outside the checkout, in each way that the README shows. It needs Git.

import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { cpSync, mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { basename, join } from "node:path";
import { after, test } from "node:test";
import { fileURLToPath, pathToFileURL } from "node:url";

const ROOT = fileURLToPath(new URL("../../..", import.meta.url));
const PACKAGE = "clients/typescript";
const dir = mkdtempSync(join(tmpdir(), "skeinmq-install-"));
after(() => rmSync(dir, { recursive: true }));

/**
 * @param {string} cwd
 * @param {string} command
 * @param {string[]} args
 */
function run(cwd, command, ...args) {
  return execFileSync(command, args, { cwd, encoding: "utf8", stdio: "pipe" });
}

/** Returns a repository with the working tree's sources, and nothing built. */
function cloneSources() {
  const clone = mkdtempSync(join(dir, "clone-"));
  const filter = (/** @type {string} */ path) => !["dist", "node_modules"].includes(basename(path));
  for (const path of [".gitignore", "go.mod", "package.json", PACKAGE]) {
    cpSync(join(ROOT, path), join(clone, path), { recursive: true, filter });
  }
  run(clone, "git", "init");
  run(clone, "git", "add", ".");
  run(clone, "git", "-c", "user.name=test", "-c", "user.email=test@example.com", "commit", "-m", "sources");
  return clone;
}

/** @param {string} directory */
function manifest(directory) {
  return JSON.parse(readFileSync(join(directory, "package.json"), "utf8"));
}

const { version } = manifest(join(ROOT, PACKAGE));

/** @type {Record<string, (clone: string) => string>} */
const sources = {
  "a path": (clone) => join(clone, PACKAGE),
  "a Git URL": (clone) => `git+${pathToFileURL(clone)}`,
  "an archive": (clone) => {
    run(clone, "npm", "pack", `./${PACKAGE}`);
    return join(clone, `skeinmq-${version}.tgz`);
  },
};

for (const [name, locate] of Object.entries(sources)) {
  test(`the package installs from ${name}`, () => {
    const project = mkdtempSync(join(dir, "project-"));
    writeFileSync(join(project, "package.json"), "{}");
    run(project, "npm", "install", "--no-audit", "--no-fund", locate(cloneSources()));

    const installed = join(project, "node_modules", "skeinmq");
    const { exports, types, version: installedVersion } = manifest(installed);
    assert.equal(installedVersion, version);
    assert.match(readFileSync(join(installed, types), "utf8"), /export \{ Client \}/);
    assert.ok(!readdirSync(installed).includes("go.mod"));
    const browserBuild = pathToFileURL(join(installed, exports["."].default));
    for (const load of ['require("skeinmq")', 'import("skeinmq")', `import("${browserBuild}")`]) {
      const program = `Promise.resolve(${load}).then(({ testJob }) => console.log(testJob("ok").value))`;
      assert.equal(run(project, process.execPath, "-e", program), "ok\n");
    }
  });
}
