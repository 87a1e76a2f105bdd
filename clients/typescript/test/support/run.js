// Runs the tests against a cluster with TLS and ACLs. The arguments are those of node --test.
// It needs openssl, and Go unless SKEIN_TEST_BINARY names a broker.

import assert from "node:assert/strict";
import { execFileSync, spawn } from "node:child_process";
import { randomUUID } from "node:crypto";
import { once } from "node:events";
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { request } from "node:https";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { text } from "node:stream/consumers";
import { Broker, HOSTS, portSettings } from "./brokers.js";

const dir = mkdtempSync(join(tmpdir(), "skeinmq-test-"));
const certFile = join(dir, "tls.crt");
const keyFile = join(dir, "tls.key");
const adminPassword = randomUUID();

function buildBroker() {
  const binary = join(dir, "broker");
  execFileSync("go", ["-C", "../..", "build", "-o", binary, "./cmd/broker"], { stdio: "inherit" });
  return binary;
}

function securitySettings() {
  const names = ["DNS:peer.skein.internal", ...HOSTS.map((host) => `IP:${host}`)];
  const selfSigned = `req -x509 -newkey rsa:2048 -nodes -subj /CN=broker -addext subjectAltName=${names}`;
  execFileSync("openssl", [...selfSigned.split(" "), "-keyout", keyFile, "-out", certFile], { stdio: "pipe" });
  const passwordFile = join(dir, "password");
  writeFileSync(passwordFile, adminPassword);
  return {
    SKEIN_TLS_CERT_FILE: certFile,
    SKEIN_TLS_KEY_FILE: keyFile,
    SKEIN_PEER_TLS_CERT_FILE: certFile,
    SKEIN_PEER_TLS_KEY_FILE: keyFile,
    SKEIN_PEER_TLS_CA_FILE: certFile,
    SKEIN_AUTH: "required",
    SKEIN_ADMIN_PASSWORD_FILE: passwordFile,
  };
}

/**
 * @param {string} method
 * @param {string} url
 * @param {object} body
 */
async function asAdmin(method, url, body) {
  const outgoing = request(url, { method, ca: readFileSync(certFile), auth: `admin:${adminPassword}` });
  const [response] = await once(outgoing.end(JSON.stringify(body)), "response");
  assert.equal(response.statusCode, 204, await text(response));
}

/** @param {string} url */
async function createUser(url) {
  await asAdmin("PUT", `${url}/v1/users/app`, { password: "pässword" });
  const acls = [
    { principal: "app", resource: "topic", name: "*", operation: "all" },
    { principal: "app", resource: "topic", name: "secret", operation: "all", deny: true },
    { principal: "app", resource: "group", name: "*", operation: "all" },
    { principal: "app", resource: "subject", name: "*", operation: "all" },
  ];
  await asAdmin("POST", `${url}/v1/acls`, { acls });
}

/** @param {string[]} urls */
async function runTests(urls) {
  const args = process.argv.slice(2);
  const isTest = (/** @type {string} */ name) => name.endsWith(".test.js");
  const files = args.some(isTest) ? [] : readdirSync("test").filter(isTest);
  const flags = ["--test", "--test-reporter=spec", "--test-concurrency=4", "--test-timeout=600000"];
  const child = spawn(process.execPath, [...flags, ...args, ...files.map((name) => join("test", name))], {
    env: { ...process.env, SKEIN_URL: urls.join(), NODE_EXTRA_CA_CERTS: certFile },
    stdio: "inherit",
  });
  for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => child.kill());
  const [code] = await once(child, "exit");
  return code ?? 1;
}

/** @type {Broker[]} */
let brokers = [];
try {
  process.env.SKEIN_TEST_BINARY ||= buildBroker();
  const settings = { ...securitySettings(), ...(await portSettings()) };
  brokers = HOSTS.map((_, ordinal) => new Broker(settings, HOSTS, ordinal));
  for (const broker of brokers) await broker.ready();
  await createUser(brokers[0].url);
  process.exitCode = await runTests(brokers.map((broker) => broker.url));
  for (const broker of brokers) assert.doesNotMatch(broker.log, /panic|fatal error|DATA RACE/);
} finally {
  await Promise.all(brokers.map((broker) => broker.destroy()));
  rmSync(dir, { recursive: true });
}
