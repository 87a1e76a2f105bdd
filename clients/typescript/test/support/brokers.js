// Broker processes on loopback addresses.

import { spawn } from "node:child_process";
import { randomInt } from "node:crypto";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { mkdtempSync, rmSync } from "node:fs";
import { createServer } from "node:net";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";

const PORTS = ["CLIENT", "PRODUCER", "CONSUMER", "METRICS", "PRODUCER_BINARY", "GOSSIP", "GOSSIP_DATA"];
const READY_TIMEOUT_MS = 120_000;

/** The brokers of a cluster need an address each. By default, macOS has only one. */
export const HOSTS = process.platform === "linux" ? ["127.0.0.1", "127.0.0.2", "127.0.0.3"] : ["127.0.0.1"];

/**
 * Returns a port that is free on all HOSTS, below the range that outgoing connections use. The UDP port of the same
 * number stays bound until this process ends, which keeps away other callers and Go's testport.Reserve.
 */
export async function freePort() {
  for (;;) {
    const port = randomInt(20_000, 32_000);
    const lock = createSocket("udp4").unref();
    try {
      await once(lock.bind(port, "127.0.0.1"), "listening");
      for (const host of HOSTS) {
        const server = createServer().listen(port, host);
        await once(server, "listening");
        server.close();
      }
      return port;
    } catch (error) {
      lock.close();
      const { code } = /** @type {NodeJS.ErrnoException} */ (error);
      if (code !== "EADDRINUSE") throw error;
    }
  }
}

/** Returns a setting for each port of a broker. */
export async function portSettings() {
  const ports = new Set();
  while (ports.size < PORTS.length) ports.add(await freePort());
  return Object.fromEntries([...ports].map((port, i) => [`SKEIN_${PORTS[i]}_PORT`, String(port)]));
}

/** A process of SKEIN_TEST_BINARY with an empty data directory. */
export class Broker {
  log = "";
  #dir = mkdtempSync(join(tmpdir(), "skein-broker-"));
  #readyURL;
  #child;
  #closed;

  /** @param {Record<string, string>} settings They include those of portSettings. */
  constructor(settings, hosts = HOSTS.slice(0, 1), ordinal = 0) {
    const scheme = settings.SKEIN_TLS_CERT_FILE ? "https" : "http";
    this.url = `${scheme}://${hosts[ordinal]}:${settings.SKEIN_CLIENT_PORT}`;
    this.#readyURL = `http://${hosts[ordinal]}:${settings.SKEIN_METRICS_PORT}/healthz/ready`;
    const flags = [`--brokers=${hosts}`, `--ordinal=${ordinal}`, `--bind=${hosts[ordinal]}`, `--data-dir=${this.#dir}`];
    const binary = String(process.env.SKEIN_TEST_BINARY);
    this.#child = spawn(binary, ["serve", ...flags], { env: settings, stdio: ["ignore", "ignore", "pipe"] });
    this.#child.stderr.on("data", (text) => (this.log += text));
    this.#closed = once(this.#child, "close");
  }

  async ready() {
    const deadline = Date.now() + READY_TIMEOUT_MS;
    while (this.#child.exitCode === null && Date.now() < deadline) {
      const response = await fetch(this.#readyURL).catch(() => undefined);
      if (response?.ok) return;
      await sleep(100);
    }
    throw new Error(`the broker did not become ready:\n${this.log}`);
  }

  async destroy() {
    this.#child.kill("SIGKILL");
    await this.#closed;
    rmSync(this.#dir, { recursive: true, force: true });
  }
}
